use proptest::prelude::*;

use super::*;

fn offsets(entries: &[(&str, i32, i64)]) -> Offsets {
    let entries = entries.iter();
    entries.map(|it| ((it.0.to_owned(), it.1), it.2)).collect()
}

#[test]
fn offsets_are_read_as_kafka_and_spreadsheets_write_them() {
    for text in [
        "t,0,5\nu,1,70",
        "t,0,5\r\n\r\nu,1,70\r\n,,\r\n",
        "t,0,5\ru,1,70\r",
        "\"t\",\"0\",5.0,\n u , 1 , 70 \n",
        "sep=;\nt;0;5\nu;1;70\n",
        "# before the release\nt\t0\t5\nu\t1\t70\n",
        "g,t,0,5\n\"other,group\",t,0,9\ng,u,1,70\n",
        "Offsets\n\nNEW-OFFSET;Topic;Partition;note\n5;t;0\n70;u;1;a, b, c\n",
    ] {
        let expected = offsets(&[("t", 0, 5), ("u", 1, 70)]);
        assert_eq!(parse_offsets_csv(text, "g"), Ok(expected), "{text:?}");
    }
    let named_like_a_header = parse_offsets_csv("#g,partition,0,5", "#g");
    assert_eq!(named_like_a_header, Ok(offsets(&[("partition", 0, 5)])));
}

#[test]
fn a_doubtful_row_is_refused_with_its_line() {
    for (text, why) in [
        ("", "it has no offsets; each row must be"),
        ("t,0", "line 1: a row must be TOPIC,PARTITION,OFFSET"),
        ("t,0,5\n\n\nt,0,6", "line 4: t-0 has an offset already"),
        ("t,0,5\rt,1,1,234", "line 2: it must have 3 fields"),
        ("t,0,5\nt,1,", "line 2: it must have 3 fields"),
        ("t,,5", "line 1: the partition is missing"),
        ("t;0;1.000", "line 1: the offset must be a whole number"),
        ("t,0,1.2E+11", "line 1: the offset must be a whole number"),
        ("t,0,-1", "line 1: the offset must be a whole number"),
        ("t,0,1,234", "it has no offsets for group g"),
        ("topic,partition,lag", "line 1: the header has no column"),
        (
            "topic,partition,offset,new_offset",
            "line 1: the header has two",
        ),
    ] {
        let error = parse_offsets_csv(text, "g").expect_err(text).to_string();
        assert!(error.starts_with(why), "{text:?}: {error}");
    }
}

#[test]
fn a_deletion_is_read_as_kafkas_tool_reads_it() {
    let file = |entries: &str| parse_deletion_json(&format!(r#"{{"partitions":[{entries}]}}"#));
    let entry = |offset| format!(r#"{{"topic":"t","partition":0,"offset":{offset}}}"#);
    assert_eq!(file(&entry(-1)), Ok(offsets(&[("t", 0, -1)])));
    for (parsed, why) in [
        (file(""), "is empty"),
        (file(r#"{"offset":"5"}"#), "expected a whole number"),
        (file(&entry(-2)), "or -1 for its end"),
        (file(&[entry(1), entry(2)].join(",")), "t-0 is named twice"),
        (file(r#"{"topic":"t","partition":0}"#), "field `offset`"),
        (
            parse_deletion_json(r#"{"version":2,"partitions":[]}"#),
            "version is 2",
        ),
    ] {
        let error = parsed.expect_err(why).to_string();
        assert!(error.contains(why), "{error}");
    }
}

proptest! {
    #[test]
    fn what_is_exported_is_read_again(
        exported in prop::collection::btree_map(
            ("[a-zA-Z0-9._-]{1,9}|partition", 0..i32::MAX),
            0..i64::MAX,
            1..6,
        ),
    ) {
        let resets = exported.iter().map(|((topic, partition), to)| OffsetReset {
            topic: topic.clone(),
            partition: *partition,
            from: None,
            to: *to,
            beyond: None,
            after_last_record: false,
        });
        let text = format_offsets_csv(&resets.collect::<Vec<_>>());
        prop_assert_eq!(parse_offsets_csv(&text, "g"), Ok(exported));
    }

    #[test]
    fn any_text_is_read_or_refused(text in "([,;\t\"#\r\n é0-9]|topic|partition|offset){0,30}") {
        prop_assert!(!parse_offsets_csv(&text, "g").is_ok_and(|offsets| offsets.is_empty()));
    }
}
