//! A type for each kind of id, epoch and offset, so that they cannot be confused.
//!
//! None of them has a `Default`, and none can be made from a number without a check.

use std::fmt;

use uuid::Uuid;

/// A number that is outside the range of its type.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("{value} is not a valid {kind}")]
pub struct InvalidId {
    kind: &'static str,
    value: i64,
}

macro_rules! number {
    ($(#[$doc:meta])* $name:ident, $int:ty, $kind:literal) => {
        $(#[$doc])*
        #[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
        pub struct $name($int);

        impl $name {
            pub const FIRST: Self = Self(0);

            /// Wraps a constant. Use `try_from` for values that are not known at compile time,
            /// because this panics if `value` is negative.
            pub const fn new(value: $int) -> Self {
                assert!(value >= 0, concat!("a ", $kind, " is never negative"));
                Self(value)
            }

            /// The number itself, for protocols and files.
            pub const fn get(self) -> $int {
                self.0
            }

            /// The next value.
            #[must_use]
            pub const fn next(self) -> Self {
                Self(self.0 + 1)
            }
        }

        impl TryFrom<$int> for $name {
            type Error = InvalidId;

            fn try_from(value: $int) -> Result<Self, InvalidId> {
                if value < 0 {
                    return Err(InvalidId { kind: $kind, value: i64::from(value) });
                }
                Ok(Self(value))
            }
        }

        impl fmt::Display for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                self.0.fmt(f)
            }
        }
    };
}

number!(
    /// The id of a broker in its cluster. It is always configured, never generated.
    NodeId,
    i32,
    "node id"
);
number!(
    /// Identifies one registration of a node. It grows each time the node registers.
    BrokerEpoch,
    i64,
    "broker epoch"
);
number!(
    /// Identifies one term of a partition's leader (KIP-101). It grows with each election.
    LeaderEpoch,
    i32,
    "leader epoch"
);
number!(
    /// The version of a partition's registration. It grows with each change of the leader, the ISR
    /// or the replicas.
    PartitionEpoch,
    i32,
    "partition epoch"
);
number!(
    /// The number of a partition within its topic.
    PartitionIndex,
    i32,
    "partition index"
);
number!(
    /// The position of a record in its partition.
    Offset,
    i64,
    "offset"
);
number!(
    /// The id of an idempotent or transactional producer (KIP-98).
    ProducerId,
    i64,
    "producer id"
);
number!(
    /// Identifies one instance of the producer that uses a producer id (KIP-98).
    ProducerEpoch,
    i16,
    "producer epoch"
);

impl Offset {
    /// The offset that is `records` after this one.
    #[must_use]
    pub const fn plus(self, records: u64) -> Self {
        Self(self.0 + records as i64)
    }

    /// The number of records from `earlier` (inclusive) to this offset (exclusive). 0 if `earlier`
    /// is greater.
    pub const fn since(self, earlier: Self) -> u64 {
        if self.0 > earlier.0 {
            (self.0 - earlier.0) as u64
        } else {
            0
        }
    }
}

/// The id of a topic. If a topic is deleted and created again, it gets another id (KIP-516).
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct TopicId(Uuid);

impl TopicId {
    /// Reads the id from its bytes in the protocol. `None` for the zero id, which Kafka reserves.
    pub fn from_bytes(bytes: [u8; 16]) -> Option<Self> {
        let id = Uuid::from_bytes(bytes);
        (!id.is_nil()).then_some(Self(id))
    }

    /// The id's bytes in the protocol.
    pub fn to_bytes(self) -> [u8; 16] {
        self.0.into_bytes()
    }

    /// Wraps a UUID. `None` for the zero id, which Kafka reserves.
    pub fn from_uuid(id: Uuid) -> Option<Self> {
        (!id.is_nil()).then_some(Self(id))
    }

    /// The id of a new topic. A random UUID is not zero, because its version bits are set.
    pub fn random() -> Self {
        Self(Uuid::new_v4())
    }

    /// The id as a UUID, for files and messages that people read.
    pub fn uuid(self) -> Uuid {
        self.0
    }
}

impl fmt::Debug for TopicId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

impl fmt::Display for TopicId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

/// The id of a partition. It does not depend on the topic's name.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct TopicPartition {
    pub topic: TopicId,
    pub partition: PartitionIndex,
}

impl fmt::Display for TopicPartition {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}-{}", self.topic, self.partition)
    }
}
