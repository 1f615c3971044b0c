//! Topics that refuse records without a registered schema.

use chronik_core::log::RequiredSubject;
use chronik_schema::{KEY_HEADER, SchemaId, VALUE_HEADER};
use parking_lot::Mutex;
use rand::rngs::StdRng;
use rand::{RngExt as _, SeedableRng as _};
use uuid::Uuid;

use super::connection::{Connection, NOT_ENOUGH_REPLICAS};
use super::*;
use crate::schema_ids::tests::{FakeRegistry, claim, start_registry};

const INVALID_RECORD: i16 = 87;
const CODECS: [Compression; 5] = [
    Compression::None,
    Compression::Gzip,
    Compression::Snappy,
    Compression::Lz4,
    Compression::Zstd,
];

/// The topic has three partitions, and validates keys and values.
fn validating_broker(compression: TopicCompression) -> (TestBroker, Arc<Mutex<FakeRegistry>>) {
    let broker = TestBroker::start();
    let subject = |name: &str| Some(RequiredSubject::Named(name.into()));
    *broker.node.settings.log.lock() = Arc::new(LogConfig {
        schema_validation: Some(Arc::new(SchemaValidation {
            key: subject("t-key"),
            value: subject("t-value"),
        })),
        compression,
        ..LogConfig::default()
    });
    broker.node.create("t", 3);
    let registry = start_registry(&broker.broker, |it| &it.schema_ids);
    (broker, registry)
}

fn prefix(id: SchemaId) -> Vec<u8> {
    match id {
        SchemaId::Id(id) => [&[0][..], &id.to_be_bytes()].concat(),
        SchemaId::Guid(guid) => [&[1][..], guid.as_bytes()].concat(),
    }
}

fn values(compression: Compression, ids: impl IntoIterator<Item = i32>) -> BatchBuilder {
    let add = |batch: BatchBuilder, id| batch.record(1000, None, Some(&prefix(SchemaId::Id(id))));
    ids.into_iter().fold(BatchBuilder::new(compression), add)
}

fn plain(ids: impl IntoIterator<Item = i32>) -> Bytes {
    values(Compression::None, ids).build()
}

#[tokio::test]
async fn each_refused_record_is_named_with_its_index_and_the_reason() {
    let (broker, registry) = validating_broker(TopicCompression::Producer);
    registry
        .lock()
        .registered
        .extend([claim("t-value", 1), claim("t-key", 2)]);
    let connection = Connection::to(&broker);
    let reasons = async |batch: BatchBuilder| {
        let response = connection
            .responses(vec![(0, batch.build())])
            .await
            .remove(0);
        assert_eq!(response.error_code, INVALID_RECORD);
        let errors = response.record_errors.into_iter();
        errors
            .map(|it| {
                (
                    it.batch_index,
                    it.batch_index_error_message.unwrap().to_string(),
                )
            })
            .collect::<Vec<_>>()
    };
    let (one, guid) = (
        prefix(SchemaId::Id(1)),
        prefix(SchemaId::Guid(Uuid::from_u128(7))),
    );
    let unregistered = values(Compression::None, [1, 2])
        .record(1000, Some(&one), None)
        .record(1000, None, Some(&guid));
    assert_eq!(reasons(unregistered).await, [
        (1, "The value has the schema id 2, which is not registered under the subject t-value".to_owned()),
        (2, "The key has the schema id 1, which is not registered under the subject t-key".to_owned()),
        (3, "The value has the schema GUID 00000000-0000-0000-0000-000000000007, which is not registered under the subject t-value".to_owned()),
    ]);
    let text = values(Compression::None, [1]).record(1000, None, Some(b"{}"));
    let reason = "The value has no schema id, and confluent.value.schema.validation requires one of the subject t-value";
    assert_eq!(reasons(text).await, [(1, reason.to_owned())]);
    assert_eq!(connection.send_all(vec![(0, plain([1]))]).await, [(0, 0)]);
}

/// A key or a value in one of all forms, with its headers, and whether the topic has to accept it.
fn random_part(
    rng: &mut StdRng,
    registered: &[SchemaId],
    is_careless: bool,
) -> (Option<Vec<u8>>, Vec<Vec<u8>>, bool) {
    let good = prefix(registered[rng.random_range(..registered.len())]);
    let bad = match rng.random_range(0..5) {
        0 => Vec::new(),
        1 => good[..good.len() - 1].to_vec(),
        2 => [&[2][..], &good[1..]].concat(),
        3 => prefix(SchemaId::Guid(Uuid::from_u128(rng.random()))),
        _ => prefix(SchemaId::Id(rng.random_range(1000..1100))),
    };
    match rng.random_range(0..if is_careless { 7 } else { 5 }) {
        0 => (None, vec![bad], true),
        1 => (Some(bad), vec![good], true),
        2 => (Some(Vec::new()), vec![bad, good], true),
        3 | 4 => (Some([&good[..], b"payload"].concat()), Vec::new(), true),
        5 => (Some(good.clone()), vec![good, bad], false),
        _ => (Some(bad), Vec::new(), false),
    }
}

#[tokio::test]
async fn a_batch_is_stored_exactly_if_each_key_and_value_is_null_or_names_a_registered_schema() {
    for (seed, stored_as) in [
        (1, TopicCompression::Producer),
        (2, TopicCompression::Always(Compression::Lz4)),
    ] {
        let rng = &mut StdRng::seed_from_u64(seed);
        let (broker, registry) = validating_broker(stored_as);
        let (connection, mut end) = (Connection::to(&broker), 0);
        let mut registered = [Vec::new(), Vec::new()];
        for round in 0..40 {
            for (ids, subject) in registered.iter_mut().zip(["t-key", "t-value"]) {
                ids.extend([
                    SchemaId::Id(rng.random_range(0..1000)),
                    SchemaId::Guid(Uuid::from_u128(rng.random())),
                ]);
                let claims = ids
                    .iter()
                    .map(|id| (RequiredSubject::Named(subject.into()), *id));
                registry.lock().registered.extend(claims);
            }
            let (mut batch, mut invalid) =
                (BatchBuilder::new(CODECS[round % CODECS.len()]), Vec::new());
            let (count, careless_share) = (rng.random_range(1..200), [0.0, 0.0, 0.02][round % 3]);
            for index in 0..count {
                let [key, value] = registered.each_ref().map(|ids| {
                    let is_careless = rng.random_bool(careless_share);
                    random_part(rng, ids, is_careless)
                });
                let headers = [(KEY_HEADER, &key.1), (VALUE_HEADER, &value.1)];
                let headers = headers.iter().flat_map(|(name, values)| {
                    values.iter().map(|it| (name.as_bytes(), Some(&it[..])))
                });
                batch.push(1000, key.0.as_deref(), value.0.as_deref(), headers);
                invalid.extend((!key.2 || !value.2).then_some(index));
            }
            let response = connection
                .responses(vec![(0, batch.build())])
                .await
                .remove(0);
            let named: Vec<i32> = response
                .record_errors
                .iter()
                .map(|it| it.batch_index)
                .collect();
            if invalid.is_empty() {
                assert_eq!(
                    (response.error_code, response.base_offset),
                    (0, end),
                    "{seed} {round}"
                );
                end += i64::from(count);
            } else {
                assert_eq!(response.error_code, INVALID_RECORD, "{seed} {round}");
                assert!(
                    !named.is_empty() && named.iter().all(|it| invalid.contains(it)),
                    "{seed} {round}: {named:?}"
                );
            }
        }
        let tombstone = BatchBuilder::new(Compression::None).record(1000, None, None);
        assert_eq!(
            connection.send_all(vec![(0, tombstone.build())]).await,
            [(0, end)]
        );
    }
}

#[tokio::test]
async fn batches_that_are_checked_on_another_thread_or_in_several_passes_hide_no_record() {
    let (broker, registry) = validating_broker(TopicCompression::Producer);
    registry
        .lock()
        .registered
        .extend((1..=200).map(|id| claim("t-value", id)));
    let connection = Connection::to(&broker);
    let large = [prefix(SchemaId::Id(1)), vec![7; 1 << 20]].concat();
    let batch = |ids| {
        values(Compression::Zstd, ids)
            .record(1000, None, Some(&large))
            .build()
    };
    let refused = connection
        .responses(vec![(0, batch(1..=201))])
        .await
        .remove(0);
    assert_eq!(
        (refused.error_code, refused.record_errors[0].batch_index),
        (INVALID_RECORD, 200)
    );
    assert_eq!(registry.lock().questions, [64, 64, 64, 9]);
    assert_eq!(
        connection.send_all(vec![(0, batch(1..=200))]).await,
        [(0, 0)]
    );
    assert_eq!(registry.lock().questions.len(), 4);
}

#[tokio::test]
async fn one_verdict_serves_all_partitions_of_a_request_but_no_later_request() {
    let (broker, registry) = validating_broker(TopicCompression::Producer);
    let connection = Connection::to(&broker);
    let batches = || (0..3).map(|index| (index, plain([5]))).collect();
    assert_eq!(
        connection.send_all(batches()).await,
        [(INVALID_RECORD, -1); 3]
    );
    registry.lock().registered.insert(claim("t-value", 5));
    assert_eq!(connection.send_all(batches()).await, [(0, 0); 3]);
    assert_eq!(registry.lock().questions, [1, 1]);
}

#[tokio::test]
async fn without_the_registry_known_ids_pass_and_a_batch_with_another_is_retried_in_its_order() {
    let (broker, registry) = validating_broker(TopicCompression::Producer);
    registry
        .lock()
        .registered
        .extend([claim("t-value", 1), claim("t-value", 2)]);
    let connection = Connection::to(&broker);
    assert_eq!(connection.send_all(vec![(0, plain([1]))]).await, [(0, 0)]);
    registry.lock().is_away = true;
    let responses = connection
        .responses(vec![(1, plain([1, 2])), (0, plain([1]))])
        .await;
    assert_eq!(
        (responses[0].error_code, responses[1].base_offset),
        (NOT_ENOUGH_REPLICAS, 1)
    );
    assert_eq!(
        responses[0].error_message.as_ref().unwrap().as_str(),
        "A record's schema id can't be checked now. It is away"
    );

    // The log does not know this producer, so it can't tell that a batch is missing.
    let send = async |sequence, id| {
        let batch = values(Compression::None, [id]).idempotent(
            ProducerId::new(9),
            ProducerEpoch::FIRST,
            sequence,
        );
        connection.send_all(vec![(2, batch.build())]).await[0]
    };
    for (sequence, id) in [(0, 2), (1, 1), (2, 1)] {
        assert_eq!(send(sequence, id).await, (NOT_ENOUGH_REPLICAS, -1));
    }
    registry.lock().is_away = false;
    for (sequence, id) in [(0, 2), (1, 1), (2, 1)] {
        assert_eq!(send(sequence, id).await, (0, sequence.into()));
    }
}
