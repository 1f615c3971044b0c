//! What keeps topics from being promoted, in words for users.

use std::fmt;

use chronik_base::ids::{Offset, ProducerId};

use crate::findings::line;
use crate::source_admin::PartitionKey;

/// How many are listed. Those of a refusal are stored in the metadata.
pub(super) const MAX_LISTED: usize = 20;

/// The kinds that a user has to act on come first.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Obstacle {
    /// Waiting does not help.
    Final(String),
    /// A group lacks offsets, and is not mirrored until its members come or go.
    Group(String),
    /// It has been written to at the source since `offset`.
    Writer {
        partition: PartitionKey,
        offset: Offset,
        end: Offset,
        producer: Option<Producer>,
    },
    OpenTransaction {
        partition: PartitionKey,
        offset: Offset,
        producer: Option<Producer>,
    },
    Other(String),
    /// It has not been watched for long enough.
    Settling(PartitionKey),
}

#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Producer {
    pub(super) id: ProducerId,
    pub(super) transactional_id: Option<String>,
}

impl Obstacle {
    pub(super) fn of_partition((topic, index): &PartitionKey, why: impl fmt::Display) -> Self {
        Self::Other(format!("{topic}-{index}: {why}"))
    }

    pub(super) fn is_final(&self) -> bool {
        matches!(self, Self::Final(_))
    }

    /// Whether it would be of no use to stop the source's writers. These kinds come first.
    pub(crate) fn outlasts_fence(&self) -> bool {
        matches!(self, Self::Final(_) | Self::Group(_))
    }
}

impl fmt::Display for Producer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "producer id {}", self.id)?;
        match &self.transactional_id {
            Some(id) => write!(f, " (transactional id {id})"),
            None => Ok(()),
        }
    }
}

impl fmt::Display for Obstacle {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let with = |word: &str, producer: &Option<Producer>| {
            producer
                .as_ref()
                .map_or_default(|it| format!(" {word} {it}"))
        };
        match self {
            Self::Final(text) | Self::Group(text) | Self::Other(text) => f.write_str(text),
            Self::Writer {
                partition: (topic, index),
                offset,
                end,
                producer,
            } => write!(
                f,
                "{topic}-{index} has a live writer at the source: it was written to{} from offset {offset} to {end}; stop or move its producers",
                with("by", producer)
            ),
            Self::OpenTransaction {
                partition: (topic, index),
                offset,
                producer,
            } => write!(
                f,
                "{topic}-{index} has an open transaction{} from offset {offset}; end it at the source, or wait until it times out",
                with("of", producer)
            ),
            Self::Settling((topic, index)) => {
                write!(
                    f,
                    "{topic}-{index}: waiting to see that the source's log end stands still"
                )
            }
        }
    }
}

/// The first of the obstacles as text.
pub(crate) fn listed(obstacles: &[Obstacle]) -> Vec<String> {
    let mut texts: Vec<String> = obstacles.iter().take(MAX_LISTED).map(line).collect();
    if obstacles.len() > MAX_LISTED {
        texts.push(format!("and {} more", obstacles.len() - MAX_LISTED));
    }
    texts
}
