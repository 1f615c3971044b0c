use proptest::collection::vec;
use proptest::option;
use proptest::prelude::*;

use super::*;

fn export(records: &[ConsumerRecord]) -> String {
    let mut text = Vec::new();
    for record in records {
        write_record(&("t".to_owned(), 3), record, &mut text).unwrap();
        text.push(b'\n');
    }
    String::from_utf8(text).unwrap()
}

fn import(text: &[u8]) -> Result<Vec<ImportedRecord>, String> {
    import_from(text)
}

fn import_from(input: impl io::BufRead) -> Result<Vec<ImportedRecord>, String> {
    let mut reader = RecordReader::new(input);
    let records = std::iter::from_fn(|| reader.read().transpose());
    records
        .collect::<Result<_, _>>()
        .map_err(|why| why.to_string())
}

/// Binary data, text, and text that looks like something else.
fn bytes() -> impl Strategy<Value = Bytes> {
    prop_oneof![
        vec(any::<u8>(), 0..40).prop_map(Bytes::from),
        vec(any::<char>(), 0..20).prop_map(|it| Bytes::from(String::from_iter(it))),
        "(|null|base64|AA==|\u{feff}|\u{fffd}|\r\n|\\}\\]|h)".prop_map(Bytes::from),
    ]
}

fn record() -> impl Strategy<Value = ConsumerRecord> {
    let nullable = || option::of(bytes());
    let headers = vec((bytes(), nullable()), 0..5);
    (any::<[i64; 2]>(), nullable(), nullable(), headers).prop_map(
        |([offset, timestamp_ms], key, value, headers)| ConsumerRecord {
            offset,
            timestamp_ms,
            key,
            value,
            headers,
        },
    )
}

/// Any bytes. Most are pieces of records, because random bytes would end at the first one.
fn input() -> impl Strategy<Value = Vec<u8>> {
    let field = "(topic|partition|offset|timestamp|key|value|headers|(key|value)_encoding)";
    let content = r#"(null|-1|0|1e999|9223372036854775808|"(a|base64|/w==|\\ud800)"|\[\["h",null(,\{\})?\]\])"#;
    let records = format!(r#"\{{"value":(null|"/w==")(,\n?"{field}":{content}){{0,2}}\}}"#);
    let records = prop::string::string_regex(&records).unwrap();
    let piece = prop_oneof![
        6 => records.prop_map(String::into_bytes),
        3 => "[\\[\\],{}\":\n\r \u{feff}]".prop_map(String::into_bytes),
        1 => vec(any::<u8>(), 0..20),
        1 => Just([br#"{"value":"#.as_slice(), &[b'['; 300]].concat()),
    ];
    vec(piece, 0..6).prop_map(|pieces| pieces.concat())
}

proptest! {
    #[test]
    fn any_input_is_read_or_refused_with_one_of_its_lines(input in input(), capacity in 1..8_usize) {
        let whole = import(&input);
        // A pipe may deliver it in any pieces.
        let pieces = io::BufReader::with_capacity(capacity, &input[..]);
        prop_assert_eq!(&import_from(pieces), &whole);
        let lines = input.split(|byte| *byte == b'\n').count();
        match whole {
            // Each has its own `value`, so none was made up or left out.
            Ok(records) => {
                let values = input.windows(8).filter(|it| *it == br#""value":"#);
                prop_assert_eq!(records.len(), values.count());
            }
            Err(why) => {
                let names = |line| why.starts_with(&format!("line {line}: "));
                prop_assert!((1..=lines).any(names), "{}", why);
            }
        }
    }

    #[test]
    fn what_is_exported_is_imported(records in vec(record(), 0..12)) {
        let expected = records.iter().cloned().zip(1..).map(|(record, line)| ImportedRecord {
            line,
            topic: Some("t".to_owned()),
            partition: Some(3),
            timestamp_ms: Some(record.timestamp_ms),
            key: record.key,
            value: record.value,
            headers: record.headers,
        });
        prop_assert_eq!(import(export(&records).as_bytes()), Ok(expected.collect()));
    }

    #[test]
    fn a_record_that_is_cut_off_is_never_imported(record in record(), cut: prop::sample::Index) {
        let line = export(&[record]);
        let kept = 1 + cut.index(line.len() - 2);
        prop_assert!(import(&line.as_bytes()[..kept]).is_err());
    }

    #[test]
    fn a_damaged_export_causes_no_panic(record in record(), at: prop::sample::Index, byte: u8) {
        let mut line = export(&[record]).into_bytes();
        *at.get_mut(&mut line) = byte;
        if let Err(why) = import(&line) {
            prop_assert!(why.starts_with("line "), "{}", why);
        }
    }
}

#[test]
fn only_what_is_not_text_is_base64() {
    let bytes = |bytes: &'static [u8]| Bytes::from_static(bytes);
    let record = ConsumerRecord {
        offset: 1,
        timestamp_ms: 2,
        key: None,
        value: Some(bytes(b"\0\0\0\0\x01\x80")),
        headers: vec![
            (bytes(b"h"), None),
            (bytes(b"h"), Some(bytes(b"\xff"))),
            (bytes(b"\xff"), Some(bytes(b""))),
        ],
    };
    let expected = r#"{"topic":"t","partition":3,"offset":1,"timestamp":2,"key":null,
        "value":"AAAAAAGA","value_encoding":"base64","headers":[["h",null],
        ["h","/w==",{"value_encoding":"base64"}],["/w==","",{"name_encoding":"base64"}]]}"#;
    assert_eq!(
        export(&[record]),
        expected.split_whitespace().collect::<String>() + "\n"
    );
}

#[test]
fn records_are_read_in_the_layouts_that_tools_write() {
    for (text, lines) in [
        ("{\"value\":\"a\"}\r\n\r\n{\"value\":null}", [1, 3]),
        (
            "\u{feff}{\"value\":\"a\"}\n\u{feff}{\"value\":null}\n",
            [1, 2],
        ),
        (
            "{\n  \"value\": \"a\"\n}\n{\n  \"value\": null\n}\n",
            [1, 4],
        ),
        ("[\n{\"value\":\"a\"},\n{\"value\":null}\n]\n[]", [2, 3]),
    ] {
        let records = import(text.as_bytes()).unwrap();
        let read: Vec<_> = records.into_iter().map(|it| (it.line, it.value)).collect();
        assert_eq!(read, [(lines[0], Some("a".into())), (lines[1], None)]);
    }
}

#[test]
fn an_error_names_the_line_and_the_cause() {
    let cases: [(&[u8], &str); 20] = [
        (br#"{"key":"k"}"#, r#"has no "value""#),
        (br#"{"id":1}"#, "unknown field `id`"),
        (br#"{"value":"a","value":"b"}"#, "duplicate field `value`"),
        (br#"{"value":{"a":1}}"#, "not an object; put it in quotes"),
        (br#"{"value":"*","value_encoding":"base64"}"#, "not base64"),
        (br#"{"value":"","key_encoding":"hex"}"#, "key_encoding"),
        (br#"{"value":"","timestamp":1.5}"#, "milliseconds"),
        (br#"{"value":"","partition":-1}"#, "-1 is not the number"),
        (br#"{"value":"","headers":{"a":"b"}}"#, "must be an array"),
        (br#"{"value":"","headers":[["a"]]}"#, "header 1: it must"),
        (br#"{"value":"","headers":[["a","",{"x":1}]]}"#, "`x`"),
        (b"{\"value\":\"f\xfcr\"}", "not UTF-8"),
        (b"{\0\"\0", "UTF-16"),
        (b"{\"value\":\"a\"\n{\"value\":\"b\"}", "on line 3"),
        (br#"{"value":"a"#, "ends in the middle"),
        (br#"[{"value":"a"}"#, "before the array's ']'"),
        (br#"{"value":"","partition":NaN}"#, "no NaN"),
        (b"{'value':''}", "only double quotes"),
        (b"// note", "no comments"),
        (b"text", "but found 't'"),
    ];
    for (text, cause) in cases {
        let error = import(&[b"{\"value\":\"\"}\n", text].concat()).unwrap_err();
        assert!(
            error.starts_with("line 2: ") && error.contains(cause),
            "{error}"
        );
    }
}
