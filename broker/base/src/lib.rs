//! What every part of the broker builds on. Nothing here knows of topics, replicas or requests.
//!
//! - [`deletion`]: counters of what is deleted, by reason
//! - [`ids`]: a type for each id, epoch and offset
//! - [`io`]: disk, network and clock, real or simulated
//! - [`limit`]: limits for the state that clients make a node hold
//! - [`logging`]: the log of the process
//! - [`record`]: Kafka's record batches and their compression
//! - [`security`]: principals, SASL mechanisms, ACLs and quotas, without I/O
//! - [`timeouts`]: the factor of the timeouts between nodes

pub mod deletion;
pub mod ids;
pub mod io;
pub mod limit;
pub mod logging;
pub mod record;
pub mod security;
#[cfg(any(test, feature = "testing"))]
pub mod testing;
pub mod timeouts;
