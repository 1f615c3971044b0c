//! The simulated store has the faults that it is asked for.

use super::*;
use crate::store::sim::Change;

#[tokio::test(start_paused = true)]
async fn a_put_can_take_effect_after_it_has_failed() {
    let sim = SimStore::new(1);
    let max_lateness = Duration::from_hours(1000);
    sim.set_faults(Faults {
        late_rate: 1.0,
        max_lateness,
        ..Faults::default()
    });
    let put = sim.store().put("a", chunks("a")).await;
    assert_eq!(kind(put), ErrorKind::Transient);
    assert_eq!(sim.object("a"), None);
    tokio::time::advance(max_lateness).await;
    assert_eq!(sim.changes(), [Change::Put("a".to_owned())]);
    sim.store().put("b", chunks("b")).await.unwrap_err();
    sim.settle();
    assert_eq!(sim.keys(""), ["a", "b"]);
}

#[tokio::test(start_paused = true)]
async fn reads_are_damaged_but_objects_are_not_and_an_outage_changes_nothing() {
    let sim = SimStore::new(1);
    let store = sim.store();
    store.put("a", chunks("abc")).await.unwrap();
    sim.set_faults(Faults {
        damage_rate: 1.0,
        ..Faults::default()
    });
    assert_ne!(store.get("a", 3).await.unwrap(), "abc");
    assert_eq!(sim.snapshot().store().get("a", 3).await.unwrap(), "abc");
    sim.set_down(true);
    store.delete(&["a".to_owned()]).await.unwrap_err();
    assert_eq!(sim.keys(""), ["a"]);
}

#[tokio::test(start_paused = true)]
async fn a_seed_repeats_its_faults() {
    let run = async |seed| {
        let sim = SimStore::new(seed);
        sim.set_faults(Faults {
            max_delay: Duration::from_secs(1),
            error_rate: 0.2,
            lost_reply_rate: 0.2,
            late_rate: 0.2,
            max_lateness: Duration::from_secs(5),
            ..Faults::default()
        });
        let mut results = Vec::new();
        for key in 0..50 {
            results.push(sim.store().put(&key.to_string(), chunks("a")).await);
        }
        (results, sim.changes())
    };
    assert_eq!(run(1).await, run(1).await);
    assert_ne!(run(1).await, run(2).await);
}
