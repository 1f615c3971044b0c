//! Runs in which the controller rebuilds the replicas of each node that is away for a moment, so that rebuilds
//! begin, end and are rolled back among all other faults.

use chronik_base::testing::short_or_long;

use super::cluster::Cluster;
use super::scenario::Scenario;
use super::tests::{assert_holds, number};

const CHECKS_WITH_MOVES: &str = "checks during the moves of a rebuild";

impl Scenario {
    pub(super) fn rebuild_setting(&self) -> Option<(&'static str, String)> {
        let setting = ("chronik.rebuild.after.ms", "200".to_owned());
        self.has_rebuilds.then_some(setting)
    }

    fn with_rebuilds(seed: u64) -> Self {
        Self {
            has_rebuilds: true,
            ..Self::from_seed_v3(seed)
        }
    }
}

impl Cluster {
    pub(super) fn count_rebuilds(&self) {
        if self.env.scenario.has_rebuilds
            && let Some(image) = self.newest_image()
            && image.rebuild().is_some_and(|it| !it.moves.is_empty())
        {
            self.env.trace.count(CHECKS_WITH_MOVES, 1);
        }
    }
}

#[test]
fn rebuilds_lose_no_record_and_come_to_an_end() {
    let count = number("SEEDS").map_or(short_or_long(6, 60), |count| count as usize);
    let seeds = (0..).filter(|seed| Scenario::with_rebuilds(*seed).nodes > 3);
    let results = (seeds.take(count)).map(|seed| assert_holds(seed, Scenario::with_rebuilds));
    let checks: u64 = results.map(|it| it.counts.get(CHECKS_WITH_MOVES)).sum();
    assert!(checks > 0, "no run had a rebuild");
}
