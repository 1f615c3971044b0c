//! SCRAM (RFC 5802): a login that proves the knowledge of a password, of which the broker stores
//! only salted hashes.

mod credential;
mod users;

pub use self::credential::{ITERATIONS, ScramCredential, ScramMechanism};
pub use self::users::{MockSaltKey, ScramAlteration, ScramUsers};
