//! The levels of compatibility, and the reasons for which a schema fails them.

use std::fmt;
use std::ptr;
use std::str::FromStr;

use crate::error::{Error, Result, brief, join, write_cause};
use crate::limits::Budget;
use crate::schema::Schema;

/// One comparison gives at most this many reasons.
const MAX_REASONS: usize = 50;

/// Why a reader's schema can't read all records of a writer's.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Reason {
    /// The field, such as `lines[].price`. It is empty if the cause concerns the whole schema.
    pub path: String,
    pub cause: String,
}

impl fmt::Display for Reason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write_cause(f, &self.path, &self.cause)
    }
}

/// The reasons that one part of a schema gives, with paths that begin there.
#[derive(Clone, Debug, Default)]
pub(crate) struct Reasons(pub(crate) Vec<Reason>);

impl Reasons {
    pub(crate) fn of(cause: impl Into<String>) -> Self {
        let mut reasons = Self::default();
        reasons.add("", cause);
        reasons
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(crate) fn add(&mut self, path: &str, cause: impl Into<String>) {
        if self.0.len() < MAX_REASONS {
            let (path, cause) = (join(path, ""), cause.into());
            self.0.push(Reason { path, cause });
        }
    }

    /// Adds the reasons of the part with this name.
    pub(crate) fn nest(&mut self, name: &str, inner: Self, budget: &mut Budget) -> Result<()> {
        for mut reason in inner.0.into_iter().take(MAX_REASONS - self.0.len()) {
            reason.path = join(name, &reason.path);
            budget.spend_bytes(reason.path.len() + reason.cause.len())?;
            self.0.push(reason);
        }
        Ok(())
    }

    /// Only the first reason, which is enough where the same pair of types occurs again.
    pub(crate) fn first(&self) -> Self {
        Self(self.0.first().cloned().into_iter().collect())
    }
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Level {
    None,
    #[default]
    Backward,
    BackwardTransitive,
    Forward,
    ForwardTransitive,
    Full,
    FullTransitive,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Direction {
    /// The new schema is the reader, and an earlier one the writer.
    Backward,
    /// An earlier schema is the reader, and the new one the writer.
    Forward,
}

/// A reason for which a new schema fails a level.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Violation {
    /// The index in the list of earlier versions.
    pub earlier: usize,
    pub direction: Direction,
    pub reason: Reason,
}

impl Level {
    pub const ALL: [Self; 7] = [
        Self::None,
        Self::Backward,
        Self::BackwardTransitive,
        Self::Forward,
        Self::ForwardTransitive,
        Self::Full,
        Self::FullTransitive,
    ];

    /// The name in the REST API.
    pub fn name(self) -> &'static str {
        match self {
            Self::None => "NONE",
            Self::Backward => "BACKWARD",
            Self::BackwardTransitive => "BACKWARD_TRANSITIVE",
            Self::Forward => "FORWARD",
            Self::ForwardTransitive => "FORWARD_TRANSITIVE",
            Self::Full => "FULL",
            Self::FullTransitive => "FULL_TRANSITIVE",
        }
    }

    /// How many of the latest versions [`Self::check`] looks at. The others need not be parsed.
    pub fn versions(self) -> usize {
        match self {
            Self::None => 0,
            Self::Backward | Self::Forward | Self::Full => 1,
            Self::BackwardTransitive | Self::ForwardTransitive | Self::FullTransitive => usize::MAX,
        }
    }

    /// Compares a new schema with the earlier versions, which are listed from the oldest. Returns the
    /// violations against the latest version that has any, so none if the schema is compatible.
    ///
    /// An Avro default that does not fit its type is no violation where the latest version needs it too.
    /// Neither is a change of meaning that the latest version has made already.
    pub fn check(self, new: &Schema, earlier: &[&Schema]) -> Vec<Violation> {
        let directions: &[Direction] = match self {
            Self::None => &[],
            Self::Backward | Self::BackwardTransitive => &[Direction::Backward],
            Self::Forward | Self::ForwardTransitive => &[Direction::Forward],
            Self::Full | Self::FullTransitive => &[Direction::Backward, Direction::Forward],
        };
        let (mut violations, latest) = (Vec::new(), earlier.last());
        for (earlier, &old) in earlier.iter().enumerate().rev().take(self.versions()) {
            for &direction in directions {
                let pair = |later| match direction {
                    Direction::Backward => [later, old],
                    Direction::Forward => [old, later],
                };
                let [reader, writer] = pair(new);
                let mut reasons = reader.incompatibilities(writer);
                if let Some(latest) = latest.filter(|it| !reasons.is_empty() && !ptr::eq(**it, old))
                {
                    reasons = reader.new_incompatibilities(writer, pair(latest));
                }
                violations.extend(reasons.into_iter().map(|reason| Violation {
                    earlier,
                    direction,
                    reason,
                }));
            }
            if !violations.is_empty() {
                break;
            }
        }
        violations
    }
}

impl FromStr for Level {
    type Err = Error;

    fn from_str(name: &str) -> Result<Self> {
        let mut levels = Self::ALL.into_iter();
        let level = levels.find(|level| level.name().eq_ignore_ascii_case(name));
        level.ok_or_else(|| {
            let names = Self::ALL.map(Self::name).join(", ");
            Error::invalid(format!("the level `{}` is none of {names}", brief(name)))
        })
    }
}
