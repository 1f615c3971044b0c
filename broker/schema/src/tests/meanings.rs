//! Changes after which the types still match, but the values mean something else.

use super::{encode, parse, proto3, reasons, record};
use crate::Format::{Avro, Json};
use crate::{Level, Schema};

fn logical(kind: &str, name: &str) -> String {
    format!(r#"{{"type":"{kind}","logicalType":"{name}"}}"#)
}

fn decimal(precision: u32, scale: u32) -> String {
    format!(r#"{{"type":"bytes","logicalType":"decimal","precision":{precision},"scale":{scale}}}"#)
}

fn fixed(properties: &str) -> String {
    format!(r#"{{"type":"fixed","name":"F","size":16,{properties}}}"#)
}

fn connect(kind: &str, name: &str) -> String {
    format!(r#"{{"type":"{kind}","connect.name":"{name}"}}"#)
}

/// A type in each kind of place. `@` stands for it.
const PLACES: [&str; 6] = [
    "@",
    r#"["null",@]"#,
    r#"{"type":"array","items":{"type":"map","values":@}}"#,
    r#"{"type":"record","name":"R","fields":[{"name":"next","type":["null","R"]},{"name":"f","type":@}]}"#,
    r#"[{"type":"record","name":"a.R","fields":[]},{"type":"record","name":"b.R","fields":[{"name":"f","type":@}]}]"#,
    r#"["double",@]"#,
];

fn passes(level: Level, old: &str, new: &str) -> bool {
    let (old, new) = (parse(Avro, old), parse(Avro, new));
    level.check(&new, &[&old]).is_empty()
}

#[test]
fn another_scale_or_unit_fails_each_level_wherever_it_is() {
    let long = |name| logical("long", name);
    let fixed_decimal = |scale| {
        fixed(&format!(
            r#""logicalType":"decimal","precision":9,"scale":{scale}"#
        ))
    };
    let debezium = |name| connect("long", &format!("io.debezium.time.{name}"));
    let changes = [
        [decimal(9, 2), decimal(9, 4)],
        [decimal(5000, 2), decimal(5000, 4)],
        [decimal(9, 2), r#""bytes""#.to_owned()],
        [decimal(9, 2), r#""string""#.to_owned()],
        [decimal(9, 2), logical("bytes", "big-decimal")],
        [fixed_decimal(2), fixed_decimal(0)],
        [fixed_decimal(0), fixed(r#""logicalType":"uuid""#)],
        [long("timestamp-millis"), long("timestamp-micros")],
        [long("timestamp-micros"), long("timestamp-nanos")],
        [long("timestamp-millis"), long("local-timestamp-millis")],
        [long("time-micros"), long("timestamp-micros")],
        [logical("int", "date"), logical("int", "time-millis")],
        [debezium("Timestamp"), debezium("MicroTimestamp")],
        [debezium("MicroTimestamp"), long("timestamp-millis")],
    ];
    for (pair, place) in changes
        .iter()
        .flat_map(|pair| PLACES.map(|place| (pair, place)))
    {
        let [a, b] = pair.each_ref().map(|it| place.replace('@', it));
        for level in Level::ALL {
            let verdicts = [passes(level, &a, &b), passes(level, &b, &a)];
            assert_eq!(verdicts, [level == Level::None; 2], "{level:?} {a} {b}");
        }
    }
}

#[test]
fn a_promotion_or_an_alias_does_not_hide_another_unit() {
    let date = record(&format!(
        r#"{{"name":"day","type":{}}}"#,
        logical("int", "date")
    ));
    let time = logical("long", "timestamp-millis");
    let time = record(&format!(
        r#"{{"name":"at","aliases":["day"],"type":["null",{time}]}}"#
    ));
    assert_eq!(
        reasons(&parse(Avro, &time), &parse(Avro, &date)),
        ["at: the values change their meaning: the reader has timestamp-millis, the writer date"]
    );
    assert!(!passes(
        Level::Backward,
        &logical("int", "time-millis"),
        &logical("long", "time-micros")
    ));
}

#[test]
fn changes_that_keep_each_value_pass() {
    let millis = logical("long", "timestamp-millis");
    for [a, b] in [
        [r#""long""#.to_owned(), millis.clone()],
        [r#""string""#.to_owned(), logical("string", "uuid")],
        [connect("long", "io.debezium.time.Timestamp"), millis],
        [decimal(9, 0), decimal(9, 0).replace(r#","scale":0"#, "")],
    ] {
        assert!(passes(Level::Full, &a, &b), "{a} {b}");
    }
    assert!(passes(Level::Backward, &decimal(9, 2), &decimal(12, 2)));
    assert!(!passes(Level::Backward, &decimal(12, 2), &decimal(9, 2)));
}

/// Otherwise a subject with a transitive level could never get another version.
#[test]
fn a_change_that_is_stored_already_does_not_fail_later_versions() {
    let [first, second, wider, back] = [(9, 2), (9, 4), (12, 4), (9, 2)]
        .map(|(precision, scale)| parse(Avro, &decimal(precision, scale)));
    let check = |new| Level::BackwardTransitive.check(new, &[&first, &second]);
    assert_eq!(check(&wider), []);
    assert_eq!(check(&back).len(), 1);
}

#[test]
fn the_logical_types_of_kafka_connect_count_in_json_schema() {
    let time = |name: &str| format!(r#"{{"type":"integer","title":"io.debezium.time.{name}"}}"#);
    let decimal = |scale: u8| {
        format!(
            r#"{{"type":"number","title":"org.apache.kafka.connect.data.Decimal","connect.parameters":{{"scale":"{scale}"}}}}"#
        )
    };
    let event = |name: &str, at: &str| {
        format!(
            r#"{{"type":"object","required":["k"],"properties":{{"k":{{"const":"{name}"}},"at":{at}}}}}"#
        )
    };
    let events = format!(
        r#"{{"oneOf":[{},{},{}]}}"#,
        event("a", &time("Timestamp")),
        event("b", &time("MicroTimestamp")),
        event("c", "@")
    );
    for place in [
        "@",
        r#"{"properties":{"f":{"oneOf":[{"type":"null"},@]}}}"#,
        r##"{"items":{"$ref":"#/definitions/d"},"definitions":{"d":@}}"##,
        r#"{"additionalProperties":{"anyOf":[{"type":"null"},@]}}"#,
        &events,
    ] {
        for pair in [
            [time("Timestamp"), time("MicroTimestamp")],
            [decimal(2), decimal(4)],
        ] {
            for policy in [|it: Schema| it, Schema::lenient] {
                let [a, b] = pair
                    .each_ref()
                    .map(|it| policy(parse(Json, &place.replace('@', it))));
                assert_eq!(a.incompatibilities(&a), [], "{place}");
                for found in [reasons(&a, &b), reasons(&b, &a)] {
                    assert!(
                        matches!(&found[..], [it] if it.contains("change their meaning")),
                        "{place} {found:?}"
                    );
                }
            }
        }
    }
    let plain = parse(Json, r#"{"type":"integer"}"#);
    assert_eq!(
        Level::Full.check(&parse(Json, &time("Date")), &[&plain]),
        []
    );
}

/// Its values carry their scale and their unit, so only another message could change them.
#[test]
fn protobuf_has_its_units_in_the_types() {
    let with = |name: &str| {
        let file = name.to_lowercase();
        proto3(&format!(
            r#"import "google/protobuf/{file}.proto"; message M {{ google.protobuf.{name} at = 1; }}"#
        ))
    };
    assert_eq!(reasons(&with("Duration"), &with("Timestamp")).len(), 1);
}

#[test]
fn a_number_that_looks_like_a_date_or_another_unit_is_not_encoded() {
    let write = |kind, name, number| encode(&parse(Avro, &logical(kind, name)), number);
    for (kind, name, number, looks_like) in [
        ("int", "date", "20260304", "the digits of a date"),
        ("int", "date", "4032026", "the digits of a date"),
        ("int", "date", "202603", "the digits of a date"),
        ("int", "date", "1772582400", "seconds"),
        ("long", "timestamp-millis", "1772582400", "seconds"),
        (
            "long",
            "timestamp-millis",
            "1772582400000000",
            "microseconds",
        ),
        (
            "long",
            "timestamp-millis",
            "20260304",
            "the digits of a date",
        ),
        (
            "long",
            "timestamp-millis",
            "20260304120000",
            "the digits of a date",
        ),
        ("long", "timestamp-micros", "1772582400000", "milliseconds"),
        ("long", "local-timestamp-nanos", "1772582400", "seconds"),
    ] {
        let error = write(kind, name, number).expect_err(number).to_string();
        assert!(
            error.contains(&format!("{number} looks like {looks_like}")),
            "{error}"
        );
    }
    for (kind, name, number, text) in [
        ("int", "date", "20516", "2026-03-04"),
        ("int", "date", "2932896", "9999-12-31"),
        ("long", "timestamp-millis", "0", "1970-01-01T00:00:00Z"),
        (
            "long",
            "timestamp-millis",
            "1772582400000",
            "2026-03-04T00:00:00Z",
        ),
        (
            "long",
            "timestamp-millis",
            "253402214400000",
            "9999-12-31T00:00:00Z",
        ),
        (
            "long",
            "timestamp-nanos",
            "1772582400000000000",
            "2026-03-04T00:00:00Z",
        ),
    ] {
        let text = encode(&parse(Avro, &logical(kind, name)), &format!("\"{text}\""));
        assert_eq!(write(kind, name, number).unwrap(), text.unwrap());
    }
}
