//! What may go wrong at a source, and must not destroy the copy (mirroring rules 7 and 12).

use std::sync::Arc;
use std::time::Duration;

use chronik_base::ids::NodeId;
use chronik_core::metadata::{Command, ElectionKind, PartitionRegistration};

use super::plan::{SCRATCH_TOPIC, STABLE_END_MS, SourceFault};
use super::site::Side;
use super::writers::Writer;
use super::{Run, step, wait_for};
use crate::clock::START_MS;
use crate::fault_sequences::REACTION_TIMEOUT;
use crate::trace::note;

impl Run {
    pub(super) async fn cause_source_fault(
        self: &Arc<Self>,
        fault: SourceFault,
    ) -> Result<(), String> {
        note!(self.trace, "fault at the source: {fault:?}");
        match fault {
            SourceFault::UncleanElection => {
                let is_elected = self.elect_uncleanly().await.is_some();
                self.trace.count("unclean elections", is_elected.into());
                self.nemesis(Side::East).end_faults();
                self.wait_for_agreement(Side::East, |it| it.may_part)
                    .await?;
                self.wait_for_lost_markers().await
            }
            SourceFault::RecreatedTopic => self.delete_topic(true).await,
            SourceFault::DeletedTopic => self.delete_topic(false).await,
            SourceFault::RaisedRetention => self.raise_retention().await,
            SourceFault::LoweredDefault => self.lower_default().await,
            SourceFault::CompactingDefault => self.compact_by_default().await,
            // They follow in the takeover.
            SourceFault::LossAfterFailover | SourceFault::ExpiryAfterFailover => Ok(()),
        }
    }

    /// The only voter's replica falls behind, and is elected when the other node is down.
    async fn elect_uncleanly(&self) -> Option<()> {
        let (cluster, nemesis) = (self.cluster(Side::East), self.nemesis(Side::East));
        let (id, voter, leader) = (self.random_partition(), NodeId::FIRST, NodeId::new(1));
        let wait_until = |condition: fn(&PartitionRegistration) -> bool| {
            nemesis.wait_for_registration(id, REACTION_TIMEOUT, condition)
        };
        nemesis.transfer_leadership(id, leader).await?;
        nemesis.cut_replication(leader, voter);
        wait_until(|now| now.isr.len() == 1).await?;
        self.pause(400).await;
        self.check_partition(id, |partition| {
            partition.allow_losses(Side::East);
            partition.allow_losses(Side::West);
            partition.allow_truncation(Side::East, 0);
            Ok(())
        });
        cluster.machines[1].kill(false);
        cluster.env.net.heal();
        wait_until(|now| now.leader.is_none()).await?;
        let (kind, partitions) = (ElectionKind::Unclean, vec![id]);
        cluster
            .propose(Command::ElectLeaders { kind, partitions })
            .await?;
        wait_until(|now| now.leader.is_some()).await.map(drop)
    }

    /// A transaction whose marker the election has lost stays open until its writer ends another one
    /// in that partition. It would keep a promotion waiting.
    async fn wait_for_lost_markers(&self) -> Result<(), String> {
        let since_ms = START_MS + self.trace.elapsed().as_millis() as i64;
        wait_for(|| {
            let partitions = self.partitions.lock();
            let mut lossy = partitions.iter().filter(|it| it.was_lossy);
            lossy.find_map(|partition| {
                let mut records = partition.at(Side::East).log.records().into_iter();
                let (_, entry, _) = records
                    .find(|(_, it, end)| end.is_none() && it.header.max_timestamp < since_ms)?;
                Some(format!(
                    "{partition}: the transaction of {entry} never ends"
                ))
            })
        })
        .await
    }

    /// The topic fails at the destination and keeps its records. Only a failover makes it writable.
    async fn delete_topic(self: &Arc<Self>, creates_again: bool) -> Result<(), String> {
        let (east, west) = (self.cluster(Side::East), self.cluster(Side::West));
        let id = self.first_partition(SCRATCH_TOPIC);
        wait_for(|| {
            let is_copied = self.with_partition(id, |it| it.has_copied(Side::East, 0));
            (!is_copied).then(|| format!("{SCRATCH_TOPIC} is not copied"))
        })
        .await?;
        self.check_partition(id, |partition| {
            partition.is_deleted = true;
            Ok(())
        });
        let delete = async {
            if creates_again {
                east.recreate_topic(SCRATCH_TOPIC).await;
                Writer::fill(self, self.first_partition(SCRATCH_TOPIC), "new", 8).await;
            } else {
                east.delete_topic(SCRATCH_TOPIC).await;
            }
        };
        step("the topic is not deleted", delete).await?;
        wait_for(|| {
            let image = west.newest_image();
            let failure = image.and_then(|image| image.mirror_topic(id.topic)?.failure);
            (failure.is_none()).then(|| format!("{SCRATCH_TOPIC} does not fail"))
        })
        .await?;
        self.move_clocks().await;
        let stopped = self.source_writers.write().await;
        let timeout = Duration::from_millis(4 * STABLE_END_MS);
        if let Ok(promoted) = self.try_promotion(Side::West, timeout, true).await {
            return Err(format!("a topic has failed, but {promoted:?}"));
        }
        drop(stopped);
        self.count(if creates_again {
            "topics created again"
        } else {
            "topics deleted"
        });
        // The copy may lack records of the old topic, and its takeover writes at their offsets.
        self.check_partition(id, |partition| {
            partition.may_part = true;
            Ok(())
        });
        let fail_over = self.fail_over(Side::West, Some(SCRATCH_TOPIC));
        step("the failover of a failed topic fails", fail_over).await?;
        // Otherwise `reverse` refuses, because the name is taken at the source.
        let exclusion = self.exclude_topic(Side::West, SCRATCH_TOPIC);
        step("the mirror is not altered", exclusion).await
    }
}
