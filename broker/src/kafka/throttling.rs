//! Delays clients that exceed their quotas.

/// The quotas of a connection.
#[derive(Debug, Default)]
pub(super) struct ConnectionThrottle {}
