//! Runs in which synced files are damaged, among the other faults. Each record keeps an intact copy:
//! it is acknowledged by at least two replicas, no disk is wiped, and only one node may damage it.
//!
//! In half of the runs that is the same node for all records, and any of its files may be hit. In the
//! others each node has its own ranges of offsets, so all replicas are damaged in different places.

use std::collections::BTreeMap;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use chronik_base::ids::{Offset, TopicPartition};
use chronik_base::io::disk::sim::{Damage, DiskCopy, SimDisk};
use chronik_base::io::disk::{BLOCK_BYTES, Disk, OpenMode};
use chronik_base::record::batch::BatchHeader;
use chronik_core::log::checkpoint;
use chronik_core::metadata::{Command, MetadataPlane as _};
use rand::rngs::SmallRng;
use rand::{RngExt as _, SeedableRng as _};
use tokio::time::{Instant, sleep};

use super::CONVERGENCE_TIMEOUT;
use super::batches::read_batches;
use super::cluster::{Cluster, read_all};
use super::fault_sequences::FaultSequence;
use super::machine::{DATA_DIR, Machine};
use super::nemesis::Nemesis;
use super::scenario::{Fault, Scenario, TopicPlan};
use super::trace::note;

const SCRUBBER_SETTINGS: [(&str, &str); 2] = [
    ("chronik.scrub.interval.ms", "1000"),
    ("chronik.scrub.bytes.per.second", "104857600"),
];

/// So many offsets in a row may be damaged on the same node.
const OFFSETS_PER_RANGE: i64 = 16;
/// Less than the pause before a node that has stopped is started again.
pub(super) const STOP_POLL_INTERVAL: Duration = Duration::from_millis(100);
/// The ends of the names of the files that can be rebuilt from the segments.
const DERIVED_FILES: [&str; 3] = [".index", ".txnindex", ".snapshot"];
/// Below the data directory. Only the first shows that the second is older than it should be.
pub(super) const METADATA_FILES: [&str; 2] = ["metadata-end", "wal/__meta"];

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum DamagePlan {
    OneNode(i32),
    AllNodes,
    /// This and the next are in [`super::accidents`].
    Leftovers,
    TwoMoments(i32),
}

#[derive(Default)]
pub(super) struct DamageState {
    /// An earlier state of the disk of [`DamagePlan::OneNode`].
    older_copy: Option<DiskCopy>,
    /// The topic ids in that copy, see [`topic_ids`].
    older_topics: BTreeMap<PathBuf, Vec<u8>>,
    /// Whether data directories are being copied.
    pub(super) is_moving: bool,
    /// Whether the faults have ended.
    pub(super) is_over: bool,
}

impl Scenario {
    pub(super) fn with_damage(seed: u64) -> Self {
        let mut scenario = Self::from_seed_v3(seed);
        scenario.draw_replication_options(seed);
        scenario.add_damage(seed);
        scenario
    }

    pub(super) fn add_damage(&mut self, seed: u64) {
        let (mut rng, scenario) = (SmallRng::seed_from_u64(seed ^ 0xda3a_6ed0), self);
        scenario.min_insync = 2;
        scenario.faults.retain(|fault| *fault != Fault::Wipe);
        scenario
            .fault_sequence
            .take_if(|it| *it == FaultSequence::EligibleReplicaWiped);
        let count = 1 + scenario.faults.len() / 2;
        scenario.faults.extend(vec![Fault::Damage; count]);
        scenario.damage = Some(if rng.random_bool(0.5) {
            DamagePlan::OneNode(rng.random_range(0..scenario.nodes))
        } else {
            DamagePlan::AllNodes
        });
    }

    pub(super) fn damage_settings(&self) -> impl Iterator<Item = (&'static str, String)> {
        let is_on = self.damage.is_some();
        let settings = SCRUBBER_SETTINGS.into_iter().filter(move |_| is_on);
        settings.map(|(name, value)| (name, value.to_owned()))
    }
}

impl Nemesis {
    /// Damages a disk: while its node runs, or after it or all nodes have ended in some way.
    pub(super) async fn damage_disk(self: Arc<Self>) {
        let cluster = &self.cluster;
        let plan = cluster.env.scenario.damage;
        let machine = match plan.expect("the scenario has this fault") {
            DamagePlan::OneNode(id) => &cluster.machines[id as usize],
            DamagePlan::AllNodes => cluster.random_machine(),
            accident => return self.move_directories(accident).await,
        };
        let ending = match cluster.rng.below(4) {
            0 => &cluster.machines[..],
            1 => std::slice::from_ref(machine),
            _ => &[],
        };
        if cluster.chance(30) {
            for machine in ending {
                machine.stop();
            }
            while !ending.is_empty() && machine.is_running() && !self.damage.lock().is_over {
                sleep(STOP_POLL_INTERVAL).await;
            }
        } else {
            let power_loss = cluster.chance(50);
            for machine in ending {
                machine.kill(power_loss);
                machine.restart_in(cluster.rng.below(cluster.env.scenario.max_outage_ms));
            }
        }
        if self.damage.lock().is_over {
            return;
        }
        let disk = machine.disk();
        let chosen = if plan == Some(DamagePlan::AllNodes) {
            damage_of_own_offsets(cluster, machine, &disk)
        } else if cluster.chance(5) {
            note!(cluster.env.trace, "a sync of node {} will fail", machine.id);
            machine.set_damaged();
            return disk.fail_writeback("/topic-", 1);
        } else {
            self.any_damage(machine, &disk)
        };
        let Some((path, damage)) = chosen else { return };
        machine.set_damaged();
        let outcome = disk.damage(&path, &damage);
        cluster.env.trace.count("damaged files", 1);
        note!(
            cluster.env.trace,
            "node {}: {} gets the damage {damage:?}: {outcome:?}",
            machine.id,
            path.display()
        );
    }

    fn any_damage(&self, machine: &Machine, disk: &SimDisk) -> Option<(PathBuf, Damage)> {
        let cluster = &self.cluster;
        let mut state = self.damage.lock();
        let (older, older_topics) = (state.older_copy.clone(), state.older_topics.clone());
        let topics = topic_ids(disk);
        if older.is_none() || cluster.chance(30) {
            state.older_copy = Some(disk.copy());
            state.older_topics.clone_from(&topics);
        }
        let mut files = disk.files(Path::new(DATA_DIR));
        let can_lose_metadata = others_have_the_metadata(cluster, machine);
        files.retain(|(path, length)| {
            // The copies of the small files are their intact ones.
            let is_spared = path.ends_with("ballast")
                || path.extension().is_some_and(|it| it == "copy")
                || path.starts_with(Path::new(DATA_DIR).join("damaged"))
                || (path.ends_with(METADATA_FILES[0]) && !can_lose_metadata);
            *length > 0 && !is_spared
        });
        let (path, length) = cluster.choose(files)?;
        let folder = path.parent().filter(|_| is_of_partition(&path));
        // After a power loss `metadata-end` may be behind, so the loss of the log's end leaves no trace.
        let keeps_its_end = !can_lose_metadata
            && path.starts_with(Path::new(DATA_DIR).join(METADATA_FILES[1]))
            && path.extension().is_some_and(|it| it == "log");
        // A segment does not name its topic, so one of a deleted topic would pass for an older copy.
        let is_of_same_topic = folder.is_none_or(|it| topics.get(it) == older_topics.get(it));
        Some(match (cluster.rng.below(12), older, folder) {
            // A volume is not replaced under a process.
            (0 | 1, Some(older), _) if !machine.is_running() => {
                if can_lose_metadata {
                    return Some((DATA_DIR.into(), Damage::Restore(older)));
                }
                let (now, [end, log]) = (
                    disk.copy(),
                    METADATA_FILES.map(|it| Path::new(DATA_DIR).join(it)),
                );
                let outcome = (disk.damage(Path::new(DATA_DIR), &Damage::Restore(older)))
                    .and_then(|()| disk.damage(&end, &Damage::Restore(now.clone())));
                note!(
                    cluster.env.trace,
                    "node {} gets an older copy, except of its metadata: {outcome:?}",
                    machine.id
                );
                (log, Damage::Restore(now))
            }
            (2, Some(older), Some(folder)) => (folder.to_owned(), Damage::Restore(older)),
            (3, _, Some(folder)) => (folder.to_owned(), Damage::Delete),
            (5, ..) => (path, Damage::Delete),
            _ if keeps_its_end => (path, Damage::FlipBit(cluster.rng.below(length * 8))),
            (4, Some(older), _) if is_of_same_topic => (path, Damage::Restore(older)),
            (6, ..) => (path, Damage::CutTo(cluster.rng.below(length))),
            _ => (path, damage_within(cluster, 0..length, length)),
        })
    }
}

/// No protocol survives a voter that forgets entries without a trace, if only one other has them.
pub(super) fn others_have_the_metadata(cluster: &Cluster, machine: &Machine) -> bool {
    let newest = cluster.newest_image().map(|image| image.index());
    let mut others = cluster.serving_nodes();
    others.retain(|it| it.process.machine != machine.id && Some(it.raft.image().index()) == newest);
    others.len() + 1 == cluster.machines.len()
}

/// The contents of `partition.json` in each directory that has a readable one.
pub(super) fn topic_ids(disk: &SimDisk) -> BTreeMap<PathBuf, Vec<u8>> {
    let mut files = disk.files(Path::new(DATA_DIR));
    files.retain(|(path, _)| path.ends_with("partition.json"));
    let read = |(path, length): (PathBuf, u64)| {
        let mut bytes = vec![0; length as usize];
        let file = disk.open(&path, OpenMode::Read).ok()?;
        file.read_exact_at(&mut bytes, 0).ok()?;
        Some((path.parent()?.to_owned(), bytes))
    };
    files.into_iter().filter_map(read).collect()
}

pub(super) fn is_of_partition(path: &Path) -> bool {
    let path = path.to_string_lossy();
    path.contains("/wal/") && !path.contains("/wal/__meta") && !path.contains("/wal/__commit")
}

/// Damage to batches that no other node may damage, or to a file that follows from the batches.
fn damage_of_own_offsets(
    cluster: &Cluster,
    machine: &Machine,
    disk: &SimDisk,
) -> Option<(PathBuf, Damage)> {
    let is_derived = cluster.chance(20);
    let ends: &[&str] = if is_derived {
        &DERIVED_FILES
    } else {
        &[".log"]
    };
    let mut files = disk.files(Path::new(DATA_DIR));
    files.retain(|(path, length)| {
        let is_of_kind = ends.iter().any(|end| path.to_string_lossy().ends_with(end));
        *length > 0 && is_of_partition(path) && is_of_kind
    });
    let (path, length) = cluster.choose(files)?;
    if is_derived {
        return Some((path, damage_within(cluster, 0..length, length)));
    }
    let mut bytes = vec![0; length as usize];
    // A file that is unreadable already gets no more damage.
    let file = disk.open(&path, OpenMode::Read).ok()?;
    file.read_exact_at(&mut bytes, 0).ok()?;
    let (mut own, mut at): (Vec<Range<u64>>, u64) = (Vec::new(), 0);
    let (mut checkpointed_bytes, recovery_point) = (0, recovery_point(cluster, disk, &path)?);
    while let Ok(header) = BatchHeader::read_stored(&bytes[at as usize..]) {
        let end = at + header.size() as u64;
        let nodes = i64::from(cluster.env.scenario.nodes);
        if header.base_offset / OFFSETS_PER_RANGE % nodes == i64::from(machine.id) {
            match own.last_mut() {
                Some(last) if last.end == at => last.end = end,
                _ => own.push(at..end),
            }
        }
        at = end;
        if header.end() <= recovery_point {
            checkpointed_bytes = end;
        }
    }
    let bytes = cluster.choose(own)?;
    // The last block may get the batches of other nodes later.
    let damage = match damage_within(cluster, bytes.clone(), u64::MAX) {
        // After a crash this would pass for a torn write, and take the later batches with it.
        Damage::Zero(_) if bytes.end > checkpointed_bytes => Damage::FlipBit(bytes.end * 8 - 1),
        damage => damage,
    };
    Some((path, damage))
}

/// That of the log with this segment, in the checkpoint on the disk.
fn recovery_point(cluster: &Cluster, disk: &SimDisk, segment: &Path) -> Option<Offset> {
    let has_segment = |(id, plan): &(TopicPartition, TopicPlan)| {
        segment.starts_with(format!("{DATA_DIR}/wal/{}/{}", plan.name, id.partition))
    };
    let (id, _) = cluster.partitions().into_iter().find(has_segment)?;
    let checkpoint = checkpoint::load(disk, &Path::new(DATA_DIR).join("log-checkpoint")).ok()??;
    Some(
        checkpoint
            .get(&id)
            .map_or(Offset::FIRST, |it| it.recovery_point),
    )
}

/// Damage that stays within `bytes`. If they reach `length`, all of their last block may be hit.
fn damage_within(cluster: &Cluster, bytes: Range<u64>, length: u64) -> Damage {
    let at = bytes.start + cluster.rng.below(bytes.end - bytes.start);
    let block = at - at % BLOCK_BYTES..(at - at % BLOCK_BYTES + BLOCK_BYTES).min(length);
    match cluster.rng.below(4) {
        0 => Damage::Zero(block.start.max(bytes.start)..block.end.min(bytes.end)),
        1 if bytes.start <= block.start && block.end <= bytes.end => Damage::Unreadable(block),
        _ => Damage::FlipBit(at * 8 + cluster.rng.below(8)),
    }
}

/// Does what an administrator would. Damage may hit records that no other replica has got yet. If one
/// of the lost ones was committed, the checker reports that.
pub(super) async fn accept_losses(cluster: &Cluster) {
    let Some(image) = cluster.newest_image() else {
        return;
    };
    for (id, _) in cluster.partitions() {
        let Some(partition) = image.partition(&id) else {
            continue;
        };
        // With another leader, the replica will be truncated.
        if partition
            .leader
            .is_some_and(|it| partition.is_unrepairable(it))
        {
            for hole in partition.damaged.iter().flat_map(|it| &it.damage.holes) {
                cluster.checker.record_accepted_loss(id, hole);
            }
            let outcome = cluster
                .propose(Command::AcceptLoss(id, Some(partition.partition_epoch)))
                .await;
            note!(
                cluster.env.trace,
                "the loss in {id:?} is accepted: {outcome:?}"
            );
            cluster.env.trace.count("accepted losses", 1);
        }
    }
}

/// Waits until all replicas can be read completely. From then on a read error is a violation again.
pub(super) async fn wait_until_repaired(cluster: &Cluster) -> Result<(), String> {
    let unreadable = || {
        for node in cluster.serving_nodes() {
            let partitions = cluster.partitions().into_iter();
            for replica in partitions.filter_map(|(id, _)| node.partitions.get(&id)) {
                let offsets = replica.offsets();
                let (from, end) = (offsets.log_start, offsets.high_watermark);
                // The clients of coordinators write other records.
                let problem = if cluster.env.scenario.coordinators.is_some() {
                    let read = read_batches(&replica, from, end);
                    read.err().map(|why| why.to_string())
                } else {
                    read_all(&replica, from, end).err()
                };
                if let Some(why) = problem {
                    let (machine, id) = (node.process.machine, replica.id());
                    return Some(format!("node {machine} cannot read {id:?}: {why}"));
                }
            }
        }
        cluster.convergence_problem()
    };
    let deadline = Instant::now() + CONVERGENCE_TIMEOUT;
    while let Some(problem) = unreadable() {
        if Instant::now() > deadline {
            return Err(format!("damage is not repaired: {problem}"));
        }
        accept_losses(cluster).await;
        sleep(STOP_POLL_INTERVAL).await;
    }
    for machine in &cluster.machines {
        machine.set_repaired();
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use chronik_base::testing::short_or_long;
    use chronik_core::planted_bugs::PlantedBug;

    use crate::scenario::Scenario;
    use crate::tests::{assert_found_by_pinned_seeds, assert_holds};

    const FINDING_SEED: u64 = 114;

    #[test]
    fn rule_22_the_first_seeds_find_no_bug() {
        let seeds = 0..short_or_long(6, 50);
        let counts = seeds.map(|seed| assert_holds(seed, Scenario::with_damage).counts);
        assert!(counts.map(|it| it.get("damaged files")).sum::<u64>() > 0);
    }

    #[test]
    fn no_sync_fails_after_the_repairs() {
        assert_holds(419_752, Scenario::with_damage);
    }

    #[test]
    fn rule_24_a_damaged_leader_that_truncates_its_followers_is_found() {
        let bug = PlantedBug::DamagedLeaderTruncates;
        assert_found_by_pinned_seeds(&[bug], Scenario::with_damage, &[FINDING_SEED]);
        assert_holds(FINDING_SEED, Scenario::with_damage);
    }
}
