//! The bytes of the records. Kafka 4.4's classes have encoded the expected values.

use super::*;

fn examples() -> [(Record, &'static [u8], &'static str); 6] {
    let pairs = || KeyValues::from([("k".into(), "v".into())]);
    let group = StreamsGroupMetadata {
        epoch: 2,
        metadata_hash: 9,
        validated_topology_epoch: Some(0),
        assignment_configs: pairs(),
    };
    let member = StreamsMemberMetadata {
        instance_id: Some("i".into()),
        rack_id: None,
        client_id: "c".into(),
        client_host: "h".into(),
        rebalance_timeout_ms: 7,
        topology_epoch: 1,
        process_id: "p".into(),
        endpoint: Some(Endpoint {
            host: "e".into(),
            port: 50_000,
        }),
        client_tags: pairs(),
    };
    let target = TargetMetadata {
        epoch: 2,
        timestamp_ms: 9,
    };
    let current = CurrentTasks {
        epoch: 5,
        previous_epoch: 4,
        state: MemberState::Unrevoked,
        assigned: tasks("0_0 (0_1)"),
        revoking: tasks("0_1"),
        active_since: [(task("0_0"), 3), (task("0_1"), 4)].into(),
    };
    [
        (
            Record::Group(Some(group)),
            b"\0\x11\0\x01g",
            "000000000002000000000000000902000400000000010602026b027600",
        ),
        (
            Record::Member("m".into(), Some(member)),
            b"\0\x13\0\x01g\0\x01m",
            "00000269000263026800000007000000010270010265c3500002026b02760000",
        ),
        (
            Record::TargetMetadata(Some(target)),
            b"\0\x14\0\x01g",
            "0000000000020100080000000000000009",
        ),
        (
            Record::Target("m".into(), Some(tasks("0_0 0_1 (1_2)"))),
            b"\0\x15\0\x01g\0\x01m",
            "0000020230030000000000000001000202310200000002000100",
        ),
        (
            Record::Current("m".into(), Some(current)),
            b"\0\x16\0\x01g\0\x01m",
            "0000000000050000000402020230020000000001000502000000030202300200000001\
             000102023002000000010100050200000004010100",
        ),
        (
            Record::Topology(Some(parse_topology("a <r:3 >s +c join").into())),
            b"\0\x17\0\x01g",
            "0000000000000202300202610102026300000000000001000202730202720000000300\
             0001000202000001020000000000",
        ),
    ]
}

#[test]
fn records_have_the_same_bytes_as_in_kafka() {
    for (record, key, hex) in examples() {
        let value = record.value().expect("no tombstone");
        let digits: Vec<_> = value.iter().map(|byte| format!("{byte:02x}")).collect();
        assert_eq!((&*record.key("g"), &*digits.concat()), (key, hex));
        assert_eq!(decode(key.into(), Some(value)), Ok(record));
    }
}

#[test]
fn a_value_that_ends_within_its_fields_is_an_error() {
    for (record, key, _) in examples() {
        let value = record.value().expect("no tombstone");
        for length in 0..value.len() - 1 {
            assert!(decode(key.into(), Some(value.slice(..length))).is_err());
        }
    }
}
