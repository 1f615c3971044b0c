//! Rule 4: no acknowledged id is given to another schema. A seeded simulation has clients that register and
//! delete at the same time, lost acknowledgements, compactions, failovers, restores of an older log, accepted
//! losses, and ends of the log that vanish without a trace.

use std::collections::BTreeMap;
use std::ops::Range;

use chronik_base::testing::short_or_long;
use chronik_coordinator::runtime::RawRecord;
use futures::future::join_all;
use rand::rngs::StdRng;
use rand::{RngExt as _, SeedableRng as _};
use serde_json::json;

use super::{Leader, avro, record};

/// The mistakes that the simulation must find.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Planted {
    HighestIdIsCompacted,
    RestoreIsNotNoticed,
    GapIsNotNoticed,
    NothingIsReserved,
}

/// The offsets of some adjacent batches, which are often the last ones.
fn batches(log: &[Option<RawRecord>], rng: &mut StdRng) -> Range<usize> {
    let ids = crate::record::Key::Ids.encode();
    let is_boundary = |at: &usize| {
        *at == 0 || *at == log.len() || log[at - 1].as_ref().is_some_and(|it| it.key == ids)
    };
    let boundaries: Vec<usize> = (0..=log.len()).filter(is_boundary).collect();
    let first = rng.random_range(0..boundaries.len());
    let last = (first + rng.random_range(1..4)).min(boundaries.len() - 1);
    boundaries[first]..boundaries[last]
}

async fn simulate(seed: u64, planted: Option<Planted>) -> Result<(), String> {
    let (mut rng, mut leader) = (StdRng::seed_from_u64(seed), Leader::new());
    let mut acknowledged: BTreeMap<i64, String> = BTreeMap::new();
    let mut backup = None;
    // The other seeds stand for a cluster version without reservations.
    let reserves = seed % 2 == 1;
    if reserves && planted != Some(Planted::NothingIsReserved) {
        leader.log.0.lock().highest_reserved_id = Some(0);
    }
    for step in 0..60 {
        let subject = format!("s{}", rng.random_range(0..3));
        match rng.random_range(0..12) {
            0 => {
                if planted == Some(Planted::HighestIdIsCompacted) {
                    let mut log = leader.log.0.lock();
                    // Without a gap, which would give the mistake away.
                    let ids = crate::record::Key::Ids.encode();
                    log.all
                        .retain(|slot| slot.as_ref().is_some_and(|it| it.key != ids));
                    log.committed = log.all.len();
                }
                leader.fail_over();
            }
            1 => leader.log.0.lock().loses_next_ack = true,
            2 => backup = Some(leader.log.0.lock().clone()),
            3 if backup.is_some() => {
                *leader.log.0.lock() = backup.clone().unwrap();
                if planted != Some(Planted::RestoreIsNotNoticed) {
                    (leader.topic.history, leader.topic.may_lack_records) =
                        (format!("restore {step}"), true);
                }
                leader.fail_over();
            }
            4 | 5 => {
                leader.ask(&format!("DELETE /subjects/{subject}")).await;
                leader
                    .ask(&format!("DELETE /subjects/{subject}?permanent=true"))
                    .await;
            }
            6 => {
                let mut log = leader.log.0.lock();
                let lost = batches(&log.all, &mut rng);
                if planted == Some(Planted::GapIsNotNoticed) {
                    log.all.drain(lost);
                } else {
                    log.all[lost].fill(None);
                }
                log.committed = log.all.len();
                drop(log);
                leader.fail_over();
            }
            7 if reserves => {
                let mut log = leader.log.0.lock();
                log.committed = batches(&log.all, &mut rng).start;
                let end = log.committed;
                log.all.truncate(end);
                drop(log);
                leader.fail_over();
            }
            _ => {
                let fields: Vec<String> = (0..3)
                    .map(|_| format!("f{}", rng.random_range(0..30)))
                    .collect();
                let target = format!("POST /subjects/{subject}/versions");
                let answers =
                    join_all(fields.iter().map(|it| leader.send(&target, avro(&[it])))).await;
                for (field, answer) in fields.iter().zip(answers) {
                    let Some(id) = answer["id"].as_i64() else {
                        assert_eq!(answer["error_code"], 50301, "seed {seed}: {answer}");
                        continue;
                    };
                    let text = record(&[field]);
                    let stored = leader.ask(&format!("GET /schemas/ids/{id}")).await;
                    if *acknowledged.entry(id).or_insert(text.clone()) != text
                        || stored != json!({ "schema": text })
                    {
                        return Err(format!(
                            "seed {seed}, step {step}: the id {id} has another schema"
                        ));
                    }
                }
            }
        }
    }
    Ok(())
}

#[tokio::test]
async fn no_id_is_given_to_another_schema() {
    for seed in 0..short_or_long(16, 2000) {
        simulate(seed, None).await.unwrap();
    }
}

#[tokio::test]
async fn the_simulation_finds_planted_bugs() {
    'bugs: for planted in [
        Planted::HighestIdIsCompacted,
        Planted::RestoreIsNotNoticed,
        Planted::GapIsNotNoticed,
        Planted::NothingIsReserved,
    ] {
        for seed in 0..40 {
            if simulate(seed, Some(planted)).await.is_err() {
                continue 'bugs;
            }
        }
        panic!("{planted:?} is not found");
    }
}

/// Gives up the last `count` batches, which have one version each.
fn lose_last(leader: &mut Leader, count: usize) {
    let mut log = leader.log.0.lock();
    let first = log.all.len() - 2 * count;
    log.all[first..].fill(None);
    drop(log);
    leader.fail_over();
}

#[tokio::test]
async fn ids_jump_once_after_each_loss_of_the_last_records() {
    let mut leader = Leader::new();
    assert_eq!(leader.register("s", avro(&["a"])).await, 1);
    assert_eq!(leader.register("s", avro(&["b"])).await, 2);
    lose_last(&mut leader, 1);
    let first = leader.register("s", avro(&["c"])).await;
    lose_last(&mut leader, 1);
    let second = leader.register("s", avro(&["d"])).await;
    assert!(first > 100_000 && second > 100_000 && first != second);
    // Compaction leaves no gap at the end, even if it removes the last tombstones.
    leader.ask("DELETE /subjects/s").await;
    leader.ask("DELETE /subjects/s?permanent=true").await;
    leader.fail_over();
    assert_eq!(leader.register("s", avro(&["e"])).await, second + 1);
}

#[tokio::test]
async fn a_refused_write_uses_up_no_id() {
    let leader = Leader::new();
    leader.log.0.lock().highest_reserved_id = Some(0);
    leader.log.0.lock().refuses_next_append = true;
    assert_eq!(leader.register("s", avro(&["a"])).await, 50301);
    assert_eq!(leader.register("s", avro(&["a"])).await, 1);
}

#[tokio::test]
async fn a_lost_version_that_a_schema_refers_to_is_not_given_to_another_schema() {
    let mut leader = Leader::new();
    assert_eq!(leader.register("inner", avro(&["a"])).await, 1);
    let outer = json!({
        "schema": r#"{"type":"record","name":"O","fields":[{"name":"r","type":"R"}]}"#,
        "references": [{ "name": "R", "subject": "inner", "version": 1 }],
    });
    assert_eq!(leader.register("outer", outer).await, 2);
    leader.log.0.lock().all[..2].fill(None);
    leader.fail_over();
    assert_eq!(leader.register("inner", avro(&["b"])).await, 3);
    assert_eq!(leader.ask("GET /subjects/inner/versions").await, json!([2]));

    // An import brings the lost version back.
    let import = json!({ "mode": "IMPORT" });
    leader.send("PUT /mode/inner?force=true", import).await;
    let lost = json!({ "schema": record(&["a"]), "id": 1, "version": 1 });
    assert_eq!(leader.register("inner", lost).await, 1);
}
