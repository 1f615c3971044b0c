//! Tests of the public API.

mod avro_bytes;
mod avro_defaults;
mod avro_pairs;
mod comparison;
mod dice;
mod hostile;
mod identity;
mod json_events;
mod json_pairs;
mod json_references;
mod json_unevaluated;
mod lenient;
mod line_ends;
mod meanings;
mod message_indexes;
mod protobuf_leniency;
mod protobuf_pairs;
mod records;

use crate::{Error, Format, Framed, Resolved, Schema, SchemaId};

fn try_parse(format: Format, text: &str, references: &[(&str, &str)]) -> Result<Schema, Error> {
    let references = references.iter();
    let references: Resolved = references
        .map(|&(name, text)| (name.into(), text.into()))
        .collect();
    Schema::parse(format, text, &references)
}

#[track_caller]
fn parse_with(format: Format, text: &str, references: &[(&str, &str)]) -> Schema {
    match try_parse(format, text, references) {
        Ok(schema) => schema,
        Err(error) => panic!("{error}\n{text}"),
    }
}

#[track_caller]
fn parse(format: Format, text: &str) -> Schema {
    parse_with(format, text, &[])
}

#[track_caller]
fn proto3(body: &str) -> Schema {
    parse(Format::Protobuf, &format!("syntax = \"proto3\"; {body}"))
}

/// An Avro record with these fields.
fn record(fields: &str) -> String {
    format!(r#"{{"type":"record","name":"R","fields":[{fields}]}}"#)
}

/// The payload of a record, which for Protobuf is of the first message.
fn encode(schema: &Schema, json: &str) -> Result<Vec<u8>, Error> {
    Ok(schema.encode(json, None)?.with_header(SchemaId::Id(1)).1)
}

fn decode(schema: &Schema, payload: &[u8]) -> Result<String, Error> {
    schema.decode(&Framed::parse(Some(&[0, 0, 0, 0, 1, 0]), payload)?)
}

fn reasons(reader: &Schema, writer: &Schema) -> Vec<String> {
    let reasons = reader.incompatibilities(writer);
    reasons.iter().map(ToString::to_string).collect()
}
