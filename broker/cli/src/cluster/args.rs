//! Arguments that several `chronik cluster` commands share.

use clap::Args;

use crate::Failure;
use chronik_server::admin::proto::Partition;

#[derive(Debug, Clone, Copy, Args)]
pub(super) struct NodeArgs {
    /// Id of the node
    #[arg(value_name = "NODE", value_parser = clap::value_parser!(i32).range(0..))]
    pub(super) node: i32,
}

/// A topic or one of its partitions, as an argument: `TOPIC` or `TOPIC:PARTITION`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct PartitionArg {
    pub(super) topic: String,
    pub(super) partition: Option<i32>,
}

impl PartitionArg {
    /// For a command that takes no whole topic.
    pub(super) fn to_partition(&self) -> Result<Partition, Failure> {
        let topic = self.topic.clone();
        match self.partition {
            Some(partition) => Ok(Partition { topic, partition }),
            None => Err(Failure::Usage(format!(
                "{topic}: the partition is missing, as in {topic}:0"
            ))),
        }
    }
}

impl std::fmt::Display for PartitionArg {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self.partition {
            None => f.write_str(&self.topic),
            Some(partition) => write!(f, "{}:{partition}", self.topic),
        }
    }
}

impl std::str::FromStr for PartitionArg {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let (topic, partition) = match text.rsplit_once(':') {
            None => (text, None),
            Some((topic, number)) => {
                let partition = number.parse::<i32>().ok().filter(|number| *number >= 0);
                (
                    topic,
                    Some(partition.ok_or("must be TOPIC or TOPIC:PARTITION")?),
                )
            }
        };
        if topic.is_empty() {
            return Err("must be TOPIC or TOPIC:PARTITION".to_owned());
        }
        Ok(Self {
            topic: topic.to_owned(),
            partition,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_partition_is_written_as_topic_and_number() {
        let parsed = |topic: &str, partition| {
            Ok(PartitionArg {
                topic: topic.to_owned(),
                partition,
            })
        };
        assert_eq!("t".parse(), parsed("t", None));
        assert_eq!("a.b-c:12".parse(), parsed("a.b-c", Some(12)));
        for wrong in ["", ":1", "t:", "t:x", "t:-1"] {
            assert!(wrong.parse::<PartitionArg>().is_err(), "{wrong}");
        }
    }
}
