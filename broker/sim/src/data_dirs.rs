//! Nodes with several data directories, each on a disk of its own. Replicas move between them, and
//! the further ones fail, hang, fill up, go missing and are replaced.

use std::path::Path;
use std::sync::Arc;

use chronik_base::io::clock::Clock;
use chronik_base::io::disk::create_dir_durably;
use chronik_base::io::disk::sim::{SimDisk, Speed};
use rand::rngs::SmallRng;
use rand::{RngExt as _, SeedableRng as _};

use super::machine::Machine;
use super::nemesis::Nemesis;
use super::scenario::{Fault, Scenario};
use super::trace::note;

pub(super) fn further_path(at: usize) -> String {
    format!("/data-{}", at + 1)
}

impl Scenario {
    /// Gives a third of the runs several data directories.
    pub(super) fn draw_data_dirs(&mut self, seed: u64) {
        if SmallRng::seed_from_u64(seed ^ 0x0d12_5a2e).random_ratio(1, 3) {
            self.add_data_dirs(seed);
        }
    }

    pub(super) fn add_data_dirs(&mut self, seed: u64) {
        let mut rng = SmallRng::seed_from_u64(seed ^ 0x0d12_0add);
        self.further_dirs = rng.random_range(1..=2);
        if self.faults.is_empty() {
            return;
        }
        self.faults.extend([Fault::MoveReplica; 3]);
        self.faults.extend([Fault::FurtherDir; 2]);
        // It takes the place of the one wipe that such a run can bear.
        if self.faults.contains(&Fault::Wipe) {
            self.faults.extend([Fault::ReplaceDir; 2]);
        }
    }
}

struct FurtherDisk {
    disk: SimDisk,
    is_mounted: bool,
    had_fault: bool,
}

/// The disks of a machine's further data directories.
pub(super) struct FurtherDisks {
    disks: Vec<FurtherDisk>,
    clock: Arc<dyn Clock>,
}

impl FurtherDisks {
    pub(super) fn new(count: usize, clock: Arc<dyn Clock>) -> Self {
        let disk = |_| FurtherDisk {
            disk: SimDisk::new().with_clock(Some(clock.clone())),
            is_mounted: true,
            had_fault: false,
        };
        Self {
            disks: (0..count).map(disk).collect(),
            clock,
        }
    }

    /// What a new process sees.
    pub(super) fn mounted(&self) -> Vec<SimDisk> {
        let disk = |it: &FurtherDisk| {
            if it.is_mounted {
                it.disk.clone()
            } else {
                SimDisk::new()
            }
        };
        self.disks.iter().map(disk).collect()
    }

    /// After the end of a process. A disk that has failed works again, without what was not synced.
    pub(super) fn reset(&mut self, power_loss: bool, rng: &mut SmallRng) {
        for FurtherDisk { disk, .. } in &mut self.disks {
            *disk = if power_loss || disk.has_crashed() {
                disk.crash(rng.random())
            } else {
                disk.kill()
            };
        }
    }

    /// Without its metadata a node can't tell a missing disk from a new one, so all are mounted.
    pub(super) fn on_wipe(&mut self, rng: &mut SmallRng) {
        self.end_faults();
        for at in 0..self.disks.len() {
            if rng.random_bool(0.3) {
                self.replace(at);
            }
        }
    }

    fn replace(&mut self, at: usize) {
        let disk = SimDisk::new().with_clock(Some(self.clock.clone()));
        create_dir_durably(&disk, Path::new(&further_path(at))).expect("a new disk works");
        (self.disks[at].disk, self.disks[at].is_mounted) = (disk, true);
    }

    pub(super) fn end_faults(&mut self) {
        for further in &mut self.disks {
            further.is_mounted = true;
            further.disk.cancel_crash();
            further.disk.set_capacity(None);
            further.disk.set_speed(Speed::Normal);
        }
    }

    pub(super) fn has_failed(&self) -> bool {
        self.disks.iter().any(|it| it.disk.has_crashed())
    }

    pub(super) fn had_fault(&self, at: usize) -> bool {
        self.disks[at].had_fault
    }
}

impl Nemesis {
    /// Asks a node to move some of its replicas, each to a random directory.
    pub(super) fn move_replicas(&self) {
        let cluster = &self.cluster;
        let Some(node) = cluster.random_serving_node() else {
            return;
        };
        let logs = &node.broker.logs;
        for (id, _) in cluster
            .partitions()
            .into_iter()
            .filter(|_| cluster.chance(60))
        {
            let path = cluster
                .choose(logs.dirs())
                .expect("a node has a directory")
                .path();
            let is_move = logs.dir_of(&id).is_some_and(|dir| dir.path() != path);
            let outcome = logs.request_move(id, path);
            note!(
                cluster.env.trace,
                "node {} is to move {id} to {path:?}: {outcome:?}",
                node.process.machine
            );
            cluster.env.trace.count(
                "moves between directories",
                u64::from(is_move && outcome.is_ok()),
            );
        }
    }

    /// A machine whose node serves, and so knows its directories, and one of them.
    fn random_further_dir(&self) -> Option<(Arc<Machine>, usize)> {
        let cluster = &self.cluster;
        let machine = &cluster.machines[cluster.random_serving_node()?.process.machine as usize];
        Some((
            machine.clone(),
            cluster.choose(0..cluster.env.scenario.further_dirs)?,
        ))
    }

    pub(super) fn disturb_further_dir(self: &Arc<Self>) {
        let Some((machine, at)) = self.random_further_dir() else {
            return;
        };
        let (cluster, rng) = (&self.cluster, &self.cluster.rng);
        let kind = rng.below(6);
        let what = machine.with_further_disks(|disks| {
            let further = &mut disks.disks[at];
            further.had_fault |= kind > 1;
            match kind {
                0 | 1 => further.disk.set_speed(Speed::Hung),
                2 => further
                    .disk
                    .set_capacity(Some(further.disk.used() + rng.below(20_000))),
                3 => further.is_mounted = false,
                _ => further.disk.crash_at(1 + rng.below(60)),
            }
            [
                "hangs",
                "hangs",
                "is full",
                "goes missing",
                "fails",
                "fails",
            ][kind as usize]
        });
        note!(
            cluster.env.trace,
            "{} of node {} {what}",
            further_path(at),
            machine.id
        );
        cluster.env.trace.count("faults of directories", 1);
        if kind == 3 {
            machine.kill(cluster.chance(50));
            machine.restart_in(rng.below(1_000));
        }
        let max_ms = 3 * cluster.env.scenario.max_outage_ms;
        self.after_random_delay(max_ms, move |_| {
            machine.with_further_disks(FurtherDisks::end_faults);
        });
    }

    pub(super) fn replace_further_dir(&self) {
        let Some((machine, at)) = self.random_further_dir().filter(|_| self.claim_wipe()) else {
            return;
        };
        let cluster = &self.cluster;
        machine.kill(true);
        machine.with_further_disks(|disks| disks.replace(at));
        note!(
            cluster.env.trace,
            "{} of node {} is replaced",
            further_path(at),
            machine.id
        );
        cluster.env.trace.count("replaced directories", 1);
        // Often before the node is fenced, while it is still in the ISRs.
        machine.restart_in(cluster.rng.below(1_000));
    }
}

#[cfg(test)]
mod tests {
    use chronik_base::testing::short_or_long;

    use super::*;
    use crate::tests::assert_holds;

    #[test]
    fn seeds_with_several_data_directories_find_no_bug() {
        let has_dirs = |seed: &u64| {
            Scenario::from_seed(*seed)
                .faults
                .contains(&Fault::ReplaceDir)
        };
        for seed in (0..).filter(has_dirs).take(short_or_long(4, 100)) {
            assert_holds(seed, Scenario::from_seed);
        }
    }

    #[test]
    fn coordinators_bear_several_data_directories() {
        for seed in 0..short_or_long(2, 30) {
            assert_holds(seed, |seed| {
                let mut scenario = Scenario::with_coordinators(seed);
                scenario.add_data_dirs(seed);
                scenario
            });
        }
    }
}
