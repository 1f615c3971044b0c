//! The schema formats of a schema registry: Avro, Protobuf and JSON Schema. There is no I/O here, so a
//! reference can't reach a URL or a file.
//!
//! - [`Schema`] parses a schema, prints it, and converts records from and to JSON.
//! - [`Forms`] has the texts under which a schema is stored and found.
//! - [`Level`] checks a new version against earlier ones.
//! - [`Framed`] and [`Encoded`] read and write the id that a record carries.
//! - [`guid`] computes the GUID of a stored schema.
//! - [`Decimal`] compares numbers with all their digits.
//! - [`code`], [`setting`], [`Reference`] and [`Metadata`] are the parts of the REST API that the registry and its clients share.
//!
//! All input is taken as hostile. `limits.rs` bounds the time, memory and stack of each call.

mod avro;
mod calendar;
mod compatibility;
mod decimal;
mod error;
mod framing;
mod guid;
mod identity;
mod json;
mod json_schema;
mod limits;
mod meaning;
mod metadata;
mod protobuf;
mod rest;
mod schema;
pub mod setting;
#[cfg(test)]
mod tests;
mod varint;

pub use compatibility::{Direction, Level, Reason, Violation};
pub use decimal::Decimal;
pub use error::{Error, ErrorKind};
pub use framing::{Encoded, Framed, KEY_HEADER, SchemaId, VALUE_HEADER};
pub use guid::{Reference, guid};
pub use identity::{Aliases, Form, Forms, Normalizer};
pub use limits::{MAX_RECORD_BYTES, MAX_REFERENCE_BYTES, MAX_REFERENCES, MAX_SCHEMA_BYTES};
pub use metadata::Metadata;
pub use rest::{code, is_blank, or_default};
pub use schema::{Format, Resolved, Schema};
