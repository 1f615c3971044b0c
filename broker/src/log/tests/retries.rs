//! Retries, and batches of another producer with the same id and the same sequences.

use chronik_base::record::TimestampType;
use proptest::prelude::*;

use super::*;
use crate::log::TopicCompression;

/// A key, a value, and the value of a header.
type Contents = [Option<Vec<u8>>; 3];

fn of_producer_7(codec: Compression, timestamp_ms: i64, records: &[Contents]) -> Bytes {
    let mut builder =
        BatchBuilder::new(codec).idempotent(ProducerId::new(7), ProducerEpoch::FIRST, 0);
    for [key, value, header] in records {
        let headers = header.iter().map(|it| (&b"name"[..], Some(&it[..])));
        builder.push(timestamp_ms, key.as_deref(), value.as_deref(), headers);
    }
    builder.build()
}

fn keyed(key: &str, value: &str) -> Contents {
    [Some(key.into()), Some(value.into()), None]
}

fn is_retry(log: &Log, batch: &Bytes) -> bool {
    let original = append(log, batch.clone(), 0).expect("its sequences are known");
    assert!(original.duplicate);
    log.is_retry_of(&original, batch).expect("readable")
}

fn codec() -> impl Strategy<Value = Compression> {
    (0..=4_i16).prop_map(|id| Compression::from_id(id).expect("there are five"))
}

fn contents() -> impl Strategy<Value = Contents> {
    let field = || proptest::option::of(proptest::collection::vec(0..2_u8, 0..3));
    [field(), field(), field()]
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(48))]

    #[test]
    fn mirror_rule_19_only_the_same_records_are_a_retry(
        records in proptest::collection::vec(contents(), 1..4),
        (changed, field, other) in (0..3_usize, 0..3_usize, contents()),
        (first_codec, retry_codec) in (codec(), codec()),
        topic_codec in proptest::option::of(codec()),
        has_append_time: bool,
        is_restarted: bool,
    ) {
        let config = || LogConfig {
            compression: topic_codec.map_or(TopicCompression::Producer, TopicCompression::Always),
            timestamp_type: if has_append_time {
                TimestampType::LogAppendTime
            } else {
                TimestampType::CreateTime
            },
            ..small_segments()
        };
        let mut node = Node::start(SimDisk::new());
        append_flushed(&node, &node.log(config()), batch(&["earlier"]));
        append_flushed(&node, &node.log(config()), of_producer_7(first_codec, START_MS, &records));
        append_flushed(&node, &node.log(config()), batch(&["later"]));
        if is_restarted {
            node = node.restart();
        }
        node.clock.advance(5);
        let log = node.log(config());
        prop_assert!(is_retry(&log, &of_producer_7(first_codec, START_MS, &records)));
        prop_assert!(is_retry(&log, &of_producer_7(retry_codec, START_MS + 5, &records)));

        let mut others = records.clone();
        others[changed % records.len()][field].clone_from(&other[field]);
        let batch = of_producer_7(first_codec, START_MS, &others);
        prop_assert_eq!(is_retry(&log, &batch), others == records);
    }
}

#[test]
fn mirror_rule_19_large_batches_are_compared_too() {
    let node = Node::start(SimDisk::new());
    let log = node.log(LogConfig::default());
    let zeros = vec![0; 5 << 20];
    let ending = |last: &[u8], timestamp_ms| {
        let mut builder = BatchBuilder::new(Compression::Zstd);
        builder.push(START_MS, None, Some(&zeros), std::iter::empty());
        let builder = builder.idempotent(ProducerId::new(7), ProducerEpoch::FIRST, 0);
        builder.record(timestamp_ms, None, Some(last)).build()
    };
    append_flushed(&node, &log, ending(b"a", START_MS));
    assert!(is_retry(&log, &ending(b"a", START_MS + 1)));
    assert!(!is_retry(&log, &ending(b"b", START_MS)));
}

#[test]
fn mirror_rule_19_what_is_left_of_the_original_decides() {
    let node = Node::start(SimDisk::new());
    let log = node.log(LogConfig {
        min_cleanable_dirty_ratio: 0.0,
        ..compacted()
    });
    let sent = |timestamp_ms, value: &str| {
        let records = [keyed("k", "superseded"), keyed("kept", value)];
        of_producer_7(Compression::None, timestamp_ms, &records)
    };
    let supersede = |key: &str| {
        let batch = BatchBuilder::new(Compression::None);
        let batch = batch.record(START_MS, Some(key.as_bytes()), Some(&[b'x'; 1500]));
        let batch = batch.build();
        for _ in 0..3 {
            append_flushed(&node, &log, batch.clone());
        }
        node.clock.advance(10_000);
        node.maintain();
    };
    append_flushed(&node, &log, sent(START_MS, "a"));

    supersede("k");
    assert_eq!(read_all(&log)[0].offset, 1);
    assert!(is_retry(&log, &sent(START_MS + 1, "a")));
    assert!(!is_retry(&log, &sent(START_MS, "b")));

    supersede("kept");
    assert!(read_all(&log)[0].offset > 1);
    assert!(is_retry(&log, &sent(START_MS, "a")));
    assert!(!is_retry(&log, &sent(START_MS + 1, "b")));
}
