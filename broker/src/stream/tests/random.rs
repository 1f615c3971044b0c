//! Random schedules with crashes, power losses, lost connections and replies, delayed images and
//! snapshots, full and wiped disks, retention on single nodes, and changes of
//! `min.insync.replicas`. Acknowledged records are never lost, committed ones never change, and
//! after the faults all replicas become equal.

use std::time::Duration;

use chronik_base::testing::short_or_long;
use proptest::prelude::*;
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};

use super::Cluster;
use crate::metadata::ClusterVersion;
use crate::stream::Acks;

struct RandomRun {
    cluster: Cluster,
    rng: StdRng,
    may_wipe: bool,
}

impl RandomRun {
    fn new(seed: u64) -> Self {
        let mut rng = StdRng::seed_from_u64(seed);
        let min_insync = rng.random_range(1..=2);
        // Before version 4, leaders send records after their own flush.
        let version = if rng.random_ratio(1, 5) {
            ClusterVersion::SECURITY
        } else {
            ClusterVersion::NEWEST
        };
        // Two partitions, so that an image may change only the other one.
        Self {
            cluster: Cluster::at_version(version, 3, min_insync, 2),
            rng,
            may_wipe: min_insync == 2,
        }
    }

    /// With a tiered topic.
    fn tiered(seed: u64) -> Self {
        let mut rng = StdRng::seed_from_u64(seed);
        Self {
            cluster: Cluster::tiered(2, rng.random()),
            rng,
            may_wipe: true,
        }
    }

    /// Like `step`, with uploads and local retention.
    fn tiered_step(&mut self) {
        let member = self.any_member();
        match self.rng.random_range(0..100) {
            0..6 => self.cluster.upload(member),
            6..14 => self.cluster.members[member].apply_retention(),
            14..16 => self.crash_or_restart(member),
            // Replicas have to get far enough for segments to go.
            16..19 => self.cluster.run(2),
            _ => self.step(),
        }
    }

    fn any_member(&mut self) -> usize {
        self.rng.random_range(0..self.cluster.members.len())
    }

    fn chance(&mut self, percent: u32) -> bool {
        self.rng.random_range(0..100) < percent
    }

    fn step(&mut self) {
        match self.rng.random_range(0..100) {
            0..35 => {
                self.cluster.connect();
                let links = self.cluster.links().max(1);
                for _ in 0..self.rng.random_range(1..8) {
                    let which = self.rng.random_range(0..links);
                    self.cluster.step_link(which);
                }
            }
            35..55 => {
                let member = self.any_member();
                let acks = if self.chance(80) {
                    Acks::All
                } else {
                    Acks::Leader
                };
                let records = self.rng.random_range(1..4);
                self.cluster.produce_batch(member, acks, records);
            }
            55..57 => {
                // A disk that is full for one round.
                let member = self.any_member();
                self.cluster.refuse_unflushed(member);
            }
            57..70 => {
                let member = self.any_member();
                self.cluster.flush(member);
            }
            70..79 => {
                let (member, at_most) = (self.any_member(), self.rng.random_range(1..4));
                if self.chance(20) {
                    self.cluster.deliver_snapshot(member, at_most);
                } else {
                    self.cluster.deliver_image(member, at_most);
                }
            }
            79..80 => {
                if self.chance(50) {
                    let (member, kept) = (self.any_member(), self.rng.random_range(0..4));
                    self.cluster.expire(member, kept);
                } else {
                    self.may_wipe = false;
                    let min_insync = self.rng.random_range(1..=2);
                    self.cluster.set_min_insync(min_insync);
                }
            }
            80..86 => {
                self.cluster.now += Duration::from_millis(self.rng.random_range(0..4000));
                self.cluster.tick();
            }
            86..90 => {
                let (which, reply_lost) = (self.rng.random_range(0..8), self.chance(30));
                self.cluster.commit_proposal(which, reply_lost);
            }
            90..92 => {
                let (leader, follower) = (self.any_member(), self.any_member());
                self.cluster.cut(leader, follower);
            }
            92..94 => {
                let member = self.any_member();
                self.cluster.members[member].maintain();
            }
            94..96 => {
                let (member, full) = (self.any_member(), self.chance(30));
                self.cluster.members[member].set_full(full);
            }
            96..98 => {
                let member = self.any_member();
                // The controller considers the node dead, rightly or not.
                self.cluster.fence(member);
            }
            _ => {
                let member = self.any_member();
                self.crash_or_restart(member);
            }
        }
    }

    /// Kills a node, or starts it again if it is down.
    fn crash_or_restart(&mut self, member: usize) {
        if self.cluster.members[member].is_running() {
            let power_loss = self.chance(50).then(|| self.rng.random());
            self.cluster.crash(member, power_loss);
        } else {
            // Losing a second disk at the same time may lose acknowledged records.
            let wiped = self.may_wipe && self.cluster.isr().len() >= 2 && self.chance(30);
            self.may_wipe &= !wiped;
            self.cluster.restart(member, wiped);
        }
    }

    /// Ends all faults: every node runs and is registered.
    fn heal(&mut self) {
        for member in 0..self.cluster.members.len() {
            self.cluster.members[member].set_full(false);
            if self.cluster.members[member].is_running() {
                self.cluster.crash(member, None);
            }
            self.cluster.restart(member, false);
        }
        self.cluster.settle();
    }
}

fn run(seed: u64, steps: usize) {
    let mut run = RandomRun::new(seed);
    for _ in 0..steps {
        run.step();
        run.cluster.check();
    }
    finish(run);
}

fn run_tiered(seed: u64, steps: usize) {
    let mut run = RandomRun::tiered(seed);
    for _ in 0..steps {
        run.tiered_step();
        run.cluster.check();
        run.cluster.check_local_starts();
    }
    finish(run);
}

fn finish(mut run: RandomRun) {
    run.heal();
    let leader = run.cluster.leader().expect("there is a leader");
    let last = run
        .cluster
        .produce(leader, Acks::All)
        .expect("it takes records again");
    run.cluster.settle();
    assert!(run.cluster.acked(last), "{:?}", run.cluster.failure(last));
    run.cluster.check_converged();
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(short_or_long(24, 60)))]

    #[test]
    fn no_schedule_loses_or_changes_what_was_acknowledged(seed: u64, steps in 20..250_usize) {
        run(seed, steps);
    }
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 20, ..ProptestConfig::default() })]

    #[test]
    fn rule_19_no_schedule_loses_records_of_a_tiered_topic(seed: u64, steps in 100..350_usize) {
        run_tiered(seed, steps);
    }
}

/// Runs many more schedules; started by hand: `CHRONIK_SCHEDULES=5000 cargo test --lib
/// many_schedules -- --ignored`.
#[test]
#[ignore = "takes minutes"]
fn many_schedules() {
    let count = std::env::var("CHRONIK_SCHEDULES")
        .ok()
        .and_then(|count| count.parse().ok())
        .unwrap_or(1000);
    let first = std::env::var("CHRONIK_SEED")
        .ok()
        .and_then(|seed| seed.parse().ok())
        .unwrap_or(0_u64);
    for seed in first..first + count {
        println!("seed {seed}");
        run(seed, 50 + (seed % 400) as usize);
        run_tiered(seed, 50 + (seed % 400) as usize);
    }
}
