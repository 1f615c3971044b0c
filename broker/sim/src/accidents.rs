//! Runs in which an administrator moves data directories carelessly, among the other faults.
//!
//! In half of them a directory is copied in two passes that delete nothing, so that it gets leftover
//! files. That may happen to all nodes at once, and must not even cost a read. In the others, the
//! directory of one node mixes the files of two moments, which is damage.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::time::Duration;

use chronik_base::io::disk::Disk;
use chronik_base::io::disk::sim::{Damage, DiskCopy, SimDisk};
use rand::rngs::SmallRng;
use rand::{RngExt as _, SeedableRng as _};
use tokio::time::sleep;

use super::cluster::Cluster;
use super::damage::{
    DamagePlan, METADATA_FILES, STOP_POLL_INTERVAL, is_of_partition, others_have_the_metadata,
    topic_ids,
};
use super::machine::{DATA_DIR, Machine};
use super::nemesis::Nemesis;
use super::scenario::{CleanupPolicy, Scenario};
use super::trace::note;

/// Compaction waits for a checkpoint, which comes every five seconds.
const MAX_MS_BETWEEN_PASSES: u64 = 9_000;
const MIN_FAULT_PERIOD_MS: u64 = 20_000;

impl Scenario {
    pub(super) fn with_accidents(seed: u64) -> Self {
        let mut rng = SmallRng::seed_from_u64(seed ^ 0xacc1_de27);
        let mut scenario = Self::with_damage(seed);
        scenario.damage = Some(if rng.random_bool(0.5) {
            DamagePlan::Leftovers
        } else {
            DamagePlan::TwoMoments(rng.random_range(0..scenario.nodes))
        });
        scenario.fault_period_ms = scenario.fault_period_ms.max(MIN_FAULT_PERIOD_MS);
        // Compaction removes the most files.
        let topic = &mut scenario.topics[0];
        (topic.cleanup, topic.segment_ms) = (CleanupPolicy::Compaction, Some(400));
        scenario
    }

    pub(super) fn has_accidents(&self) -> bool {
        matches!(
            self.damage,
            Some(DamagePlan::Leftovers | DamagePlan::TwoMoments(_))
        )
    }
}

/// A data directory at one moment.
struct Moment {
    copy: DiskCopy,
    files: BTreeSet<PathBuf>,
    topics: BTreeMap<PathBuf, Vec<u8>>,
}

impl Moment {
    fn of(disk: &SimDisk) -> Self {
        let files = disk.files(Path::new(DATA_DIR)).into_iter();
        Self {
            copy: disk.copy(),
            files: files.map(|it| it.0).collect(),
            topics: topic_ids(disk),
        }
    }

    /// Gives the disk the state of this moment for the selected files of both moments. Returns their number.
    fn restore(
        &self,
        cluster: &Cluster,
        (disk, now): (&SimDisk, &Self),
        selects: impl Fn(&Path, bool) -> bool,
    ) -> u64 {
        let mut count = 0;
        let partitions = cluster.partitions().into_iter();
        let ids: BTreeSet<_> = partitions.map(|it| it.0.topic.uuid().to_string()).collect();
        let is_deleted = |json: &Vec<u8>| {
            !ids.iter()
                .any(|id| String::from_utf8_lossy(json).contains(id))
        };
        for path in self.files.union(&now.files) {
            let folder = path.parent().expect("a file is in a directory");
            // A segment does not name its topic, so one of a deleted topic would pass for an older copy.
            let is_of_other_topic = is_of_partition(path)
                && match now.topics.get(folder) {
                    Some(json) => Some(json) != self.topics.get(folder),
                    // That of its successor may be only in the journal so far.
                    None => self.topics.get(folder).is_some_and(is_deleted),
                };
            if is_of_other_topic || !selects(path, now.files.contains(path)) {
                continue;
            }
            let restored = (disk.create_dir_all(folder))
                .and_then(|()| disk.damage(path, &Damage::Restore(self.copy.clone())));
            // The disk may be full, or about to lose power.
            count += u64::from(restored.is_ok());
        }
        count
    }
}

impl Nemesis {
    /// Copies directories while their nodes run, ends the nodes some time later, and copies them again.
    pub(super) async fn move_directories(&self, plan: DamagePlan) {
        // One at a time, or the nodes would hardly run between the passes.
        let was_moving = std::mem::replace(&mut self.damage.lock().is_moving, true);
        if !was_moving {
            self.copy_twice(plan).await;
            self.damage.lock().is_moving = false;
        }
    }

    async fn copy_twice(&self, plan: DamagePlan) {
        let cluster = &*self.cluster;
        let machines = match plan {
            DamagePlan::TwoMoments(id) => std::slice::from_ref(&cluster.machines[id as usize]),
            _ if cluster.chance(50) => &cluster.machines[..],
            _ => std::slice::from_ref(cluster.random_machine()),
        };
        let first_passes: Vec<_> = machines.iter().map(|it| Moment::of(&it.disk())).collect();
        sleep(Duration::from_millis(
            cluster.rng.below(MAX_MS_BETWEEN_PASSES),
        ))
        .await;
        if self.damage.lock().is_over {
            return;
        }
        let (is_orderly, power_loss) = (cluster.chance(50), cluster.chance(50));
        for machine in machines {
            if is_orderly {
                machine.stop();
            } else {
                machine.kill(power_loss);
                machine.restart_in(cluster.rng.below(cluster.env.scenario.max_outage_ms));
            }
        }
        let mut waiting: Vec<_> = machines.iter().zip(first_passes).collect();
        while !waiting.is_empty() && !self.damage.lock().is_over {
            for (machine, first_pass) in waiting.extract_if(.., |it| !it.0.is_running()) {
                finish_move(cluster, machine, &first_pass, plan);
            }
            sleep(STOP_POLL_INTERVAL).await;
        }
    }
}

fn finish_move(cluster: &Cluster, machine: &Machine, first_pass: &Moment, plan: DamagePlan) {
    let (disk, trace) = (machine.disk(), &cluster.env.trace);
    let now = Moment::of(&disk);
    if plan == DamagePlan::Leftovers {
        // A replica that was removed meanwhile returns as an old copy, which is damage.
        if first_pass
            .topics
            .keys()
            .any(|it| !now.topics.contains_key(it))
        {
            machine.set_damaged();
        }
        let count = first_pass.restore(cluster, (&disk, &now), |_, is_there| !is_there);
        trace.count("leftover files", count);
        return note!(trace, "node {} gets {count} leftover files", machine.id);
    }
    machine.set_damaged();
    let can_lose_metadata = others_have_the_metadata(cluster, machine);
    let percent = [10, 50, 90][cluster.rng.below(3) as usize];
    let count = first_pass.restore(cluster, (&disk, &now), |path, _| {
        let is_in = |name| path.starts_with(Path::new(DATA_DIR).join(name));
        let is_spared = !can_lose_metadata && METADATA_FILES.into_iter().any(is_in);
        !is_spared && cluster.chance(percent)
    });
    trace.count("files of another moment", count);
    note!(
        trace,
        "node {} gets {count} files of an earlier moment",
        machine.id
    );
}

#[cfg(test)]
mod tests {
    use chronik_base::testing::short_or_long;
    use chronik_core::planted_bugs::PlantedBug;

    use crate::scenario::Scenario;
    use crate::tests::{assert_found_by_pinned_seeds, assert_holds};

    const FINDING_SEED: u64 = 14;

    #[test]
    fn the_first_seeds_find_no_bug() {
        let seeds = 0..short_or_long(4, 50);
        let counts: Vec<_> = seeds
            .map(|seed| assert_holds(seed, Scenario::with_accidents).counts)
            .collect();
        for event in ["leftover files", "files of another moment"] {
            assert!(counts.iter().any(|it| it.get(event) > 0), "{event}");
        }
    }

    #[test]
    fn a_node_starts_although_a_snapshot_hides_the_outcome_of_its_first_settings() {
        assert_holds(13, Scenario::with_accidents);
    }

    #[test]
    fn truncated_records_that_return_with_an_old_segment_are_never_served() {
        for seed in [83_400_063, 83_400_385] {
            assert_holds(seed, Scenario::with_accidents);
        }
    }

    #[test]
    fn a_hole_is_repaired_although_a_truncation_removes_the_batches_after_it() {
        assert_holds(83_600_254, Scenario::with_accidents);
    }

    #[test]
    fn a_follower_is_repaired_although_the_leaders_batches_fit_into_none_of_its_old_segments() {
        assert_holds(83_900_028, Scenario::with_accidents);
    }

    #[test]
    fn a_replica_compares_its_log_although_a_second_copy_lacks_the_file_that_demands_it() {
        assert_holds(85_800_312, Scenario::with_accidents);
    }

    #[test]
    fn a_leftover_that_displaces_segments_is_found() {
        let bug = PlantedBug::LeftoverEndsLog;
        assert_found_by_pinned_seeds(&[bug], Scenario::with_accidents, &[FINDING_SEED]);
    }
}
