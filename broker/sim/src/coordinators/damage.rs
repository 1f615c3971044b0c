//! Runs with transactions and damaged files. While the faults last, each record keeps an intact copy, as
//! in [`crate::damage`]. Afterwards all replicas lose the same marker, and one of them is replaced. No
//! record is lost by that, so the checker expects the same outcomes as before.

use std::path::PathBuf;

use chronik_base::ids::TopicPartition;
use chronik_base::io::disk::sim::Damage;
use chronik_base::io::disk::{Disk as _, OpenMode};
use chronik_base::record::batch::BatchHeader;

use super::Workload;
use super::plan::TOPIC;
use crate::damage::wait_until_repaired;
use crate::machine::{DATA_DIR, Machine};
use crate::nemesis::Nemesis;
use crate::scenario::Scenario;
use crate::trace::note;
use crate::wait_for_recovery;

impl Scenario {
    pub(crate) fn with_damaged_transactions(seed: u64) -> Self {
        let mut scenario = Self::with_coordinators(seed);
        // These leave records with fewer copies.
        if scenario.fault_sequence.is_some() {
            let mut seeds = (1..).map(|it: u64| seed ^ (it << 32));
            let has_none = |it: &u64| Self::with_coordinators(*it).fault_sequence.is_none();
            scenario = Self::with_coordinators(seeds.find(has_none).expect("half of them"));
        }
        scenario.add_damage(seed);
        scenario
    }
}

/// A marker in a segment file.
struct StoredMarker {
    header: BatchHeader,
    path: PathBuf,
    /// The position of its end.
    end: u64,
}

fn stored_markers(machine: &Machine, id: TopicPartition) -> Result<Vec<StoredMarker>, String> {
    let (disk, mut markers) = (machine.disk(), Vec::new());
    let folder = PathBuf::from(format!("{DATA_DIR}/wal/{TOPIC}/{}", id.partition));
    for (path, length) in disk.files(&folder) {
        if path.extension().is_none_or(|it| it != "log") {
            continue;
        }
        let (mut bytes, mut end) = (vec![0; length as usize], 0);
        let read = disk.open(&path, OpenMode::Read);
        let read = read.and_then(|file| file.read_exact_at(&mut bytes, 0));
        read.map_err(|why| format!("{} is not repaired: {why}", path.display()))?;
        while let Ok(header) = BatchHeader::read_stored(&bytes[end as usize..]) {
            end += header.size() as u64;
            if header.is_control() {
                let path = path.clone();
                markers.push(StoredMarker { header, path, end });
            }
        }
    }
    Ok(markers)
}

impl Workload {
    /// The faults must have ended, and no transaction may be open.
    pub(super) async fn lose_markers(&self, nemesis: &Nemesis) -> Result<(), String> {
        let cluster = &self.cluster;
        let victim = cluster.random_machine();
        for id in cluster.partitions_of_topic(TOPIC) {
            let markers = stored_markers(victim, id)?;
            // A later commit of the same producer would hide a missing one.
            let Some(marker) = cluster.choose(markers.iter().rev().take(3)) else {
                continue;
            };
            let offset = marker.header.base_offset;
            note!(cluster.env.trace, "{id:?} loses the marker at {offset}");
            for machine in &cluster.machines {
                let markers = stored_markers(machine, id)?;
                for it in markers.iter().filter(|it| it.header.base_offset == offset) {
                    machine.set_damaged();
                    let damaged =
                        (machine.disk()).damage(&it.path, &Damage::FlipBit(it.end * 8 - 1));
                    damaged.map_err(|why| format!("cannot damage {}: {why}", it.path.display()))?;
                }
            }
            self.count("lost markers");
        }
        wait_until_repaired(cluster).await?;
        let has_copies = cluster.newest_image().is_some_and(|image| {
            let mut partitions = image.topics().flat_map(|it| it.indexed());
            partitions.all(|(_, partition)| partition.isr.len() > 1)
        });
        if has_copies {
            victim.wipe();
            victim.restart_in(0);
            self.count("replicas that copy a log without a marker");
        }
        wait_for_recovery(cluster, nemesis).await
    }
}
