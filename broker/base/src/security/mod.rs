//! Decides who a client is and what it may do. There is no I/O here: time and randomness are passed
//! in. `kafka` applies the decisions to connections, and `metadata` replicates what they depend on.

// Who a client is.
pub mod distinguished_name;
mod groups;
pub mod principal;
pub mod principal_mapper;

// Passwords and tokens.
pub mod jaas;
pub mod jwt;
pub mod sasl;
pub mod scram;

// What a client may do.
pub mod acl;
pub mod audit;
pub mod authorizer;

// How much it may do.
pub mod quota;

pub use groups::{Groups, Identity, TooManyGroups};
pub use principal::Principal;
