//! The JSON of the API. Integers of 64 bits are strings, because JavaScript and `jq` round them.

use std::io::{self, Write};

use axum::http::StatusCode;
use serde::Serialize;
use serde_json::Serializer;
use serde_json::ser::Formatter;

use crate::facts::MissingNode;
use crate::failure::Failure;

struct ExactIntegers;

impl Formatter for ExactIntegers {
    fn write_i64<W: Write + ?Sized>(&mut self, writer: &mut W, value: i64) -> io::Result<()> {
        write!(writer, "\"{value}\"")
    }

    fn write_u64<W: Write + ?Sized>(&mut self, writer: &mut W, value: u64) -> io::Result<()> {
        write!(writer, "\"{value}\"")
    }
}

/// The fields of a view, and the nodes whose part it lacks.
pub(super) fn view(
    view: &impl Serialize,
    missing_nodes: &[MissingNode],
) -> Result<Vec<u8>, Failure> {
    #[derive(Serialize)]
    struct Body<'a, V> {
        #[serde(flatten)]
        view: &'a V,
        missing_nodes: &'a [MissingNode],
    }
    let mut json = Vec::new();
    let mut serializer = Serializer::with_formatter(&mut json, ExactIntegers);
    let written = Body {
        view,
        missing_nodes,
    }
    .serialize(&mut serializer);
    written.map_err(|why| Failure::new(StatusCode::INTERNAL_SERVER_ERROR, why.to_string()))?;
    Ok(json)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_integers_of_64_bits_are_strings() {
        #[derive(Serialize)]
        struct Row {
            partition: i32,
            offset: i64,
            sizes: [u64; 1],
        }
        let row = Row {
            partition: 3,
            offset: i64::MAX,
            sizes: [1],
        };
        assert_eq!(
            String::from_utf8(view(&row, &[]).unwrap()).unwrap(),
            r#"{"partition":3,"offset":"9223372036854775807","sizes":["1"],"missing_nodes":[]}"#
        );
    }
}
