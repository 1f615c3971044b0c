//! A node that returns from an old copy of its data directory, or without its journal.
//!
//! It is always the same node, so a topic with several replicas must lose nothing. One with a single
//! replica must lose nothing that was uploaded, and give none of those offsets out again. `history` checks both.

use std::path::Path;

use chronik_base::ids::TopicPartition;
use chronik_base::io::disk::sim::{Damage, DiskCopy, SimDisk};
use tokio::time::sleep;

use super::Workload;
use crate::damage::{STOP_POLL_INTERVAL, accept_losses};
use crate::machine::DATA_DIR;
use crate::scenario::TopicPlan;
use crate::trace::note;

const JOURNAL: &str = "wal/__commit";
/// They are spared, because a voter that forgets entries while another is down breaks Raft.
const METADATA_FILES: [&str; 2] = ["metadata-end", "wal/__meta"];

impl Workload {
    pub(super) async fn lose_ends(&self) -> Option<()> {
        let cluster = &self.cluster;
        let image = cluster.newest_image()?;
        let mut leaders = self
            .data_partitions()
            .into_iter()
            .filter_map(|(id, topic)| {
                let leader = image.partition(&id)?.leader?.get();
                let may_be_damaged = self.damaged_machine.get().is_none_or(|it| *it == leader);
                may_be_damaged.then_some((topic.replicas, id, leader))
            });
        let first = leaders.next()?;
        let (_, id, leader) = leaders.fold(first, Ord::min);
        let machine = &cluster.machines[*self.damaged_machine.get_or_init(|| leader) as usize];
        let copy = machine.disk().copy();
        self.wait_for_upload(id).await;
        self.pause(500).await;

        self.observe();
        machine.kill(cluster.chance(50));
        machine.set_damaged();
        let (what, outcome) = if cluster.chance(60) {
            (
                "old copies of data directories",
                restore_logs(&machine.disk(), copy),
            )
        } else {
            let journal = Path::new(DATA_DIR).join(JOURNAL);
            (
                "lost journals",
                machine.disk().damage(&journal, &Damage::Delete),
            )
        };
        note!(
            cluster.env.trace,
            "node {}: {what}: {outcome:?}",
            machine.id
        );
        self.count(what);
        machine.restart_in(cluster.rng.below(500));
        Some(())
    }

    /// Without its journal, a single replica may have a hole in what it had not uploaded. Its uploads wait
    /// until an administrator accepts that loss.
    pub(super) async fn give_up_lost_records(&self) {
        let has_hole = |(id, topic): (TopicPartition, TopicPlan)| {
            let nodes = self.cluster.serving_nodes();
            let mut replicas = nodes.iter().filter_map(|node| node.partitions.get(&id));
            topic.replicas == 1 && replicas.any(|it| it.log().is_damaged())
        };
        while self.data_partitions().into_iter().any(has_hole) {
            accept_losses(&self.cluster).await;
            sleep(STOP_POLL_INTERVAL).await;
        }
    }
}

/// Replaces all but the metadata with the copy.
fn restore_logs(disk: &SimDisk, copy: DiskCopy) -> std::io::Result<()> {
    let (root, now) = (Path::new(DATA_DIR), disk.copy());
    disk.damage(root, &Damage::Restore(copy))?;
    let restore = |name: &str| disk.damage(&root.join(name), &Damage::Restore(now.clone()));
    METADATA_FILES.into_iter().try_for_each(restore)
}
