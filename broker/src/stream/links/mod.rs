//! WAL streaming between nodes: a leader sends the records that it appends to its followers, and
//! they acknowledge what they have flushed to disk.
//!
//! Four words are used throughout:
//!
//! - A *link* is one TCP connection from a leader's node to a follower's node. It carries many
//!   partitions.
//! - A *lane* is the purpose of a link. Live lanes carry records as they are appended; a follower
//!   has one or more, and each partition belongs to one. Its catch-up lane carries records that the
//!   follower missed.
//! - A *session* is the replication of one partition over one link. It starts with an agreement on
//!   the offset to continue at.
//! - A *frame* is one message on a link.
//!
//! # The path of a record
//!
//! ```text
//!  leader's node                                            follower's node
//!
//!  partition: append
//!      │
//!      ▼
//!  LiveQueue ──► SessionManager ──► OutboundLink ══ Append ══► InboundLink ──► partition: append
//!      ┊               ▲                        live lane                          │
//!      ┊ full          │                                                           ▼ flush
//!      ┊               └─────────────────────────── Ack ══════════════════════ PendingAcks
//!      ▼
//!  the catch-up lane: the same, but with records read from the log
//! ```
//!
//! 1. The leader's partition appends a batch, and puts it into the live queue of each follower. It
//!    flushes the batch during the next steps.
//! 2. The session manager of the live lane turns it into an `Append` frame for the partition's
//!    session.
//! 3. The follower appends the batch to its own WAL, and acknowledges it after the flush. One `Ack`
//!    covers all partitions that were flushed together.
//! 4. The leader's partition takes the acknowledgement, and may advance its high watermark. A
//!    `Progress` frame brings the new one to the followers.
//!
//! # Slow followers, failures and reassignments
//!
//! - **The follower is slow or was away.** Appends never wait for a link. If the live queue is
//!   full, or too many records are missing, the partition moves to the catch-up lane until the
//!   follower has nearly caught up. Other partitions stay on the live lane.
//! - **The follower rejects a session**, for example because its disk is full. The leader opens a
//!   new one after a delay.
//! - **The network drops packets silently.** Idle links carry heartbeats. A link on which nothing
//!   arrives is closed and established again, see `liveness` and `timeouts`.
//! - **A reassignment adds replicas.** The catch-up lanes fill them. An administrator can limit the
//!   rate, see `sender::throttle`.
//!
//! # Reading order
//!
//! [`frame`] defines the messages, [`codec`] their bytes, and `handshake` who may connect. Then
//! read `sender` for the leader's end and `receiver` for the follower's end. Links only move
//! frames. What a frame means for a partition is decided behind the traits in
//! `stream::replication`.

mod backoff;
pub mod codec;
mod error;
pub mod frame;
mod frame_io;
mod handshake;
mod liveness;
mod metrics;
mod packet_loss;
mod partition_map;
mod receiver;
mod sender;
#[cfg(test)]
mod testing;
#[cfg(test)]
mod tests;
mod timeouts;

pub use handshake::LocalBroker;
pub use metrics::LinkMetrics;
pub use receiver::WalReceiver;
pub use sender::{LiveLaneCount, WalSenderOptions, WalSenders};
pub use timeouts::LinkTimeouts;
