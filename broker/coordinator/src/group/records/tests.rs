//! Apache Kafka 4.4.0 wrote the hexadecimal records here. They must be read, and written back with
//! the same bytes.

use bytes::{BufMut, BytesMut};
use chronik_protocol::flexible::put_uvarint;
use proptest::prelude::*;

use super::*;

fn unhex(text: &str) -> Bytes {
    (0..text.len())
        .step_by(2)
        .map(|i| u8::from_str_radix(&text[i..i + 2], 16).expect("hex"))
        .collect()
}

fn hex(bytes: &[u8]) -> String {
    bytes
        .iter()
        .flat_map(|byte| [byte >> 4, byte & 15])
        .map(|digit| char::from(b"0123456789abcdef"[usize::from(digit)]))
        .collect()
}

/// Parses a record that Kafka wrote, and asserts that it is written back with the same bytes.
fn parse_from_kafka(key: &str, value: Option<&str>) -> CoordinatorRecord {
    let record = CoordinatorRecord::parse(unhex(key), value.map(unhex)).expect("Kafka wrote it");
    assert_eq!(hex(&record.key()), key);
    assert_eq!(record.value().map(|v| hex(&v)).as_deref(), value);
    record
}

#[test]
fn an_empty_group_as_kafka_writes_it() {
    let record = parse_from_kafka(
        "0002000c776436697465336e622d6d34",
        Some("0003000000000000ffffffff000001a205d8ac0200000000"),
    );
    let CoordinatorRecord::Group {
        group,
        value: Some(value),
    } = record
    else {
        panic!("{record:?}")
    };
    assert_eq!(&*group, "wd6ite3nb-m4");
    assert_eq!((&*value.protocol_type, value.generation), ("", 0));
    assert_eq!((value.protocol, value.leader), (None, None));
    assert_eq!(value.state_timestamp_ms, Some(0x01a2_05d8_ac02));
    assert!(value.members.is_empty());
}

#[test]
fn a_stable_group_as_kafka_writes_it() {
    let record = parse_from_kafka(
        "0002000c776436697465336e622d6d34",
        Some(concat!(
            "00030008636f6e73756d657200000001000572616e6765002e776972652d646966662d36643962633461332d333330332d346334302d",
            "616238332d633762643765313564343933000001a205d8b7c000000001002e776972652d646966662d36643962633461332d33333033",
            "2d346334302d616238332d633762643765313564343933ffff0009776972652d64696666000a2f3132372e302e302e31000075300000",
            "75300000001b000100000001000b776436697465336e622d74ffffffff000000000000000861737369676e6564"
        )),
    );
    let CoordinatorRecord::Group {
        value: Some(value), ..
    } = record
    else {
        panic!("{record:?}")
    };
    assert_eq!((&*value.protocol_type, value.generation), ("consumer", 1));
    assert_eq!(value.protocol.as_deref(), Some("range"));
    let member = &value.members[0];
    assert_eq!(value.leader.as_deref(), Some(&*member.member_id));
    assert_eq!(
        (&*member.client_id, &*member.client_host),
        ("wire-diff", "/127.0.0.1")
    );
    assert_eq!(
        (member.rebalance_timeout_ms, member.session_timeout_ms),
        (30000, 30000)
    );
    assert_eq!(&member.assignment[..], b"assigned");
}

#[test]
fn a_committed_offset_as_kafka_writes_it() {
    let key = "0001000c776436697465336e622d6d34000b776436697465336e622d7400000000";
    let record = parse_from_kafka(
        key,
        Some(
            "00040000000000000001ffffffff01000001a205d8b7e0010010a7d2c4a9a1c94a14a82b6e432b321a80",
        ),
    );
    let CoordinatorRecord::Offset {
        group,
        topic,
        partition,
        value: Some(value),
    } = record
    else {
        panic!("{record:?}")
    };
    assert_eq!(
        (&*group, &*topic, partition),
        ("wd6ite3nb-m4", "wd6ite3nb-t", 0)
    );
    assert_eq!(
        (value.offset, value.leader_epoch, &*value.metadata),
        (1, -1, "")
    );
    assert!(value.topic_id.is_some());
    assert!(matches!(
        parse_from_kafka(key, None),
        CoordinatorRecord::Offset { value: None, .. }
    ));
}

#[test]
fn older_value_versions_are_read() {
    let key = unhex("000000016700017400000002");
    let v0 = unhex("00000000000000000007000131000000000000002a");
    let v2 = unhex("00020000000000000007000131000000000000002a");
    let v3 = unhex("0003000000000000000700000005000131000000000000002a");
    for (value, epoch) in [(v0, -1), (v2, -1), (v3, 5)] {
        let Ok(CoordinatorRecord::Offset {
            value: Some(value), ..
        }) = CoordinatorRecord::parse(key.clone(), Some(value))
        else {
            panic!("not read")
        };
        assert_eq!(
            (value.offset, value.leader_epoch, &*value.metadata),
            (7, epoch, "1")
        );
        assert_eq!(
            (value.commit_timestamp_ms, value.expire_timestamp_ms),
            (42, None)
        );
    }
}

/// Compact strings can be longer than the strings that this node writes. A group with such a string
/// could not be written again.
#[test]
fn a_group_with_a_string_that_is_too_long_is_malformed() {
    for (length, fits) in [(32_767_u32, true), (32_768, false)] {
        let mut value = BytesMut::new();
        value.put_i16(4);
        put_uvarint(&mut value, length + 1);
        value.put_bytes(b'p', length as usize);
        value.put_i32(1);
        // No protocol and no leader.
        value.put_bytes(0, 2);
        value.put_i64(-1);
        // No members and no tagged fields.
        value.put_slice(&[1, 0]);
        let read = CoordinatorRecord::parse(unhex("0002000167"), Some(value.freeze()));
        assert_eq!(read.is_ok(), fits, "{length}");
    }
}

#[test]
fn unknown_versions_are_named() {
    let group = unhex("0002000167");
    assert_eq!(
        CoordinatorRecord::parse(unhex("00630000"), None),
        Err(CoordinatorRecordError::UnknownKey(99))
    );
    assert_eq!(
        CoordinatorRecord::parse(group.clone(), Some(unhex("0009"))),
        Err(CoordinatorRecordError::UnknownValue(9))
    );
    assert_eq!(
        CoordinatorRecord::parse(group, Some(unhex("0003"))),
        Err(CoordinatorRecordError::Malformed("group's value"))
    );
}

fn text() -> impl Strategy<Value = Arc<str>> {
    "[a-zäß-]{0,12}".prop_map(Arc::from)
}

fn blob() -> impl Strategy<Value = Bytes> {
    prop::collection::vec(any::<u8>(), 0..20).prop_map(Bytes::from)
}

prop_compose! {
    fn member()(
        member_id in text(), instance_id in prop::option::of(text()), client_id in text(), client_host in text(),
        rebalance_timeout_ms in any::<i32>(), session_timeout_ms in any::<i32>(), subscription in blob(),
        assignment in blob(),
    ) -> MemberMetadata {
        MemberMetadata {
            member_id, instance_id, client_id, client_host, rebalance_timeout_ms, session_timeout_ms, subscription,
            assignment,
        }
    }
}

fn record() -> impl Strategy<Value = CoordinatorRecord> {
    let offset = (
        text(),
        text(),
        any::<i32>(),
        any::<i64>(),
        0..9i32,
        text(),
        0..i64::MAX,
        prop::option::of(0..9i64),
    )
        .prop_map(
            |(
                group,
                topic,
                partition,
                offset,
                epoch,
                metadata,
                commit_timestamp_ms,
                expire_timestamp_ms,
            )| {
                // A value with its own expiration time is written in version 1, which has neither
                // leader epoch nor topic id.
                let old = expire_timestamp_ms.is_some();
                let value = CommittedOffset {
                    offset,
                    leader_epoch: if old { -1 } else { epoch },
                    metadata,
                    commit_timestamp_ms,
                    expire_timestamp_ms,
                    epochs: None,
                    topic_id: if old {
                        None
                    } else {
                        TopicId::from_bytes([epoch as u8; 16])
                    },
                };
                CoordinatorRecord::Offset {
                    group,
                    topic,
                    partition,
                    value: Some(value),
                }
            },
        );
    let group = (
        text(),
        text(),
        any::<i32>(),
        prop::option::of(text()),
        prop::option::of(text()),
        prop::collection::vec(member(), 0..3),
    )
        .prop_map(
            |(group, protocol_type, generation, protocol, leader, members)| {
                let value = GroupMetadataValue {
                    protocol_type,
                    generation,
                    protocol,
                    leader,
                    state_timestamp_ms: Some(5),
                    members,
                };
                CoordinatorRecord::Group {
                    group,
                    value: Some(value),
                }
            },
        );
    prop_oneof![offset, group]
}

proptest! {
    #[test]
    fn every_record_reads_back_as_written(record in record()) {
        prop_assert_eq!(CoordinatorRecord::parse(record.key(), record.value()), Ok(record));
    }

    #[test]
    fn no_bytes_panic(key in prop::collection::vec(any::<u8>(), 0..40), version in 0..5i16, rest in prop::collection::vec(any::<u8>(), 0..60)) {
        let mut value = version.to_be_bytes().to_vec();
        value.extend(rest);
        for key in [Bytes::from(key), unhex("0002000167"), unhex("000100016700017400000002")] {
            let _ = CoordinatorRecord::parse(key, Some(Bytes::from(value.clone())));
        }
    }
}

const CONSUMER_GROUP_RECORDS: [(&str, &str); 7] = [
    (
        "0003000f776432716c6234302d726567657831",
        "000000000002010008f81a82810f056e5b",
    ),
    (
        "0005000f776432716c6234302d6d6978656431000162",
        "000000000a776972652d646966660b2f3132372e302e302e31020b776432716c6234302d740100007530000100290100007530020672616e67651b000100000001000a776432716c6234302d74ffffffff000000000000",
    ),
    (
        "0006000d776432716c6234302d74776f31",
        "000000000002010008000001a2ab058f09",
    ),
    (
        "0007000d776432716c6234302d74776f31000161",
        "0000025b981ed5274e4bbdbb1f620d566a954a0300000000000000010000",
    ),
    (
        "0008000d776432716c6234302d74776f31000161",
        "0000000000020000000201025b981ed5274e4bbdbb1f620d566a954a02000000000100050200000002025b981ed5274e4bbdbb1f620d566a954a0200000001010005020000000200",
    ),
    (
        "0008000d776432716c6234302d74776f31000162",
        "0000000000030000000002010100",
    ),
    (
        "0010000f776432716c6234302d726567657831000c776432716c6234302d5b745d",
        "0000020b776432716c6234302d740000000000001364000001a2ab05f3fe00",
    ),
];

#[test]
fn a_consumer_group_as_kafka_writes_it() {
    use ConsumerGroupRecord::{Current, Member, Metadata, Regex, Target};
    let records = CONSUMER_GROUP_RECORDS.map(|(key, value)| {
        parse_from_kafka(key, None);
        match parse_from_kafka(key, Some(value)) {
            CoordinatorRecord::Consumer { record, .. } => record,
            other => panic!("{other:?}"),
        }
    });
    let [
        Metadata(Some(group)),
        Member(_, Some(member)),
        ConsumerGroupRecord::TargetMetadata(Some(assigned)),
        Target(_, Some(target)),
        Current(_, Some(revoking)),
        Current(_, Some(waiting)),
        Regex(_, Some(regex)),
    ] = records
    else {
        panic!("other types of records")
    };
    assert_eq!((group.epoch, assigned.epoch), (2, 2));
    assert_eq!(member.topics, regex.topics);
    assert_eq!(member.classic.map(|it| it.session_timeout_ms), Some(30_000));
    let topic = *target.keys().next().expect("one topic");
    assert_eq!(
        (revoking.state, revoking.pending_revocation),
        (MemberState::Unrevoked, [((topic, 1), 2)].into())
    );
    assert_eq!(
        (waiting.epoch, waiting.previous_epoch, waiting.state),
        (3, 0, MemberState::Unreleased)
    );
}
