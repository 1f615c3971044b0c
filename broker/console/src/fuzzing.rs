//! Feeds any bytes to the code that reads what people and producers have written.

use bytes::Bytes;
use chronik_base::record::{BatchBuilder, Compression};
use maud::Html;

use crate::components::text;
use crate::pages::record::{Payload, preview};
use crate::params::Params;
use crate::search::{Cursor, Filter, examine};

/// The first line is the query of a search. The rest is a JSON body, a record's value, and the
/// response to a Fetch. Nothing may panic, and no markup may come of it.
pub fn page_input(data: &[u8]) {
    let mut parts = data.splitn(2, |byte| *byte == b'\n');
    let (query, content) = (
        parts.next().unwrap_or_default(),
        parts.next().unwrap_or_default(),
    );

    let mut params = Params::default();
    // Errors are expected. What was read before one is still used below.
    let _ = (params.add_query(query), params.add_json(content));
    let _ = (
        params.number::<i64>("at"),
        params.time("at"),
        params.pairs("headers"),
    );
    if let Ok(cursor) = params.text("cursor").parse::<Cursor>() {
        assert_eq!(cursor.to_string().parse(), Ok(cursor));
    }

    let filter = || Filter::from_params(&params).unwrap_or(Filter::All);
    let mut batch = BatchBuilder::new(Compression::None);
    batch.push(0, None, Some(content), std::iter::empty());
    let content = Bytes::copy_from_slice(content);
    examine(batch.build(), filter());
    examine(content.clone(), filter());

    let lossy = String::from_utf8_lossy(&content);
    let markups = [
        preview(Some(&Payload::new(&content, content.len())), ""),
        text::lossless(&content),
        text::hex_dump(&content),
        text::indented_json(&lossy),
        text::name(&lossy),
    ];
    markups.into_iter().for_each(check_elements);
}

fn check_elements(markup: Html) {
    for tag in markup.into_string().split('<').skip(1) {
        assert!(
            tag.starts_with("span class=") || tag.starts_with("/span>"),
            "<{tag}"
        );
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    proptest! {
        #[test]
        fn no_input_ends_the_node_or_becomes_markup(
            query in "(match=(regex|field)&)?(cursor=[-_019]{0,9}&)?(at=[-0-9dhT:]{0,20}&)?q=([(){}*a.=%0-9<>!~\"'\\[\\]ü]| AND | or |key|headers){0,9}",
            content in prop_oneof![any::<Vec<u8>>(), "[{}\\[\\]\":,<>a\\\\ü\0]{0,300}".prop_map(String::into_bytes)],
        ) {
            super::page_input(&[query.as_bytes(), b"\n", &content].concat());
        }
    }
}
