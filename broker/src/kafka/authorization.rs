//! Asks the authorizer about requests.

/// The decisions that were made for a connection.
#[derive(Debug, Default)]
pub(super) struct DecisionCache {}
