//! Gives the topics of a restored cluster their replicas.

use std::sync::Arc;

use chronik_base::ids::{NodeId, PartitionIndex, TopicId, TopicPartition};

use super::State;
use crate::metadata::command::{Move, TopicPlacement};
use crate::metadata::outcome::{Outcome, Refused};
use crate::metadata::remote::LeaderRecovery;
use crate::metadata::topology::Topic;

impl State {
    /// Places all of the topics or none.
    pub(super) fn place_restored_topics(
        &mut self,
        placements: &[TopicPlacement],
    ) -> Result<Outcome, Refused> {
        let topics = placements.iter().map(|it| self.restored_topic(it));
        for topic in topics.collect::<Result<Vec<_>, _>>()? {
            if let Some(unplaced) = self.image.restore.unplaced.remove(&topic.id) {
                let narrowed = &mut self.image.restore.narrowed;
                narrowed.insert(topic.id, unplaced.replication_factor);
                self.insert_topic(topic);
            }
        }
        // A node may have registered since the proposer read the image.
        self.widen_restored_topics();
        Ok(Outcome::Done)
    }

    /// A partition with a remote log begins with its leader alone in the ISR. The others are new.
    fn restored_topic(&self, placement: &TopicPlacement) -> Result<Topic, Refused> {
        let unplaced = self.image.restore.unplaced.get(&placement.topic);
        let unplaced = unplaced.ok_or(Refused::UnknownTopic)?;
        if placement.assignment.len() != unplaced.partitions as usize {
            return Err(Refused::InvalidAssignment);
        }
        let mut partitions = self.initial_registrations(&placement.assignment)?;
        for (index, partition) in (0..).zip(&mut partitions) {
            let id = TopicPartition {
                topic: placement.topic,
                partition: PartitionIndex::new(index),
            };
            let partition = Arc::make_mut(partition);
            partition.leader_epoch = unplaced.leader_epoch;
            if self.image.is_mirror_topic(placement.topic) {
                partition.change_marks(|marks| marks.is_mirror = true);
            }
            if self.image.remote_log(&id).is_some() {
                partition.recovery = Some(LeaderRecovery::Restore);
                partition.isr = partition.leader.into_iter().collect();
            }
        }
        Ok(Topic {
            id: placement.topic,
            name: Arc::clone(&unplaced.name),
            partitions: partitions.into_iter().collect(),
        })
    }

    /// Begins reassignments that bring the topics back to the replication factors of the backup, as
    /// far as there are nodes. There is little to choose: such a topic is on all other nodes already.
    pub(super) fn widen_restored_topics(&mut self) {
        let nodes: Vec<NodeId> = self.image.nodes_for_replicas().map(|it| it.id).collect();
        for (topic, wanted) in self.image.restore.narrowed.clone() {
            for wider in self.wider_targets(topic, wanted as usize, &nodes) {
                self.begin_reassignment(wider)
                    .expect("the partition exists, and its target has distinct, registered nodes");
            }
            if nodes.len() >= wanted as usize {
                self.image.restore.narrowed.remove(&topic);
            }
        }
    }

    fn wider_targets(&self, topic: TopicId, wanted: usize, nodes: &[NodeId]) -> Vec<Move> {
        let topic = self.image.topic_by_id(topic);
        let partitions = topic.into_iter().flat_map(|topic| topic.indexed());
        let moves = partitions.filter_map(|(partition, registration)| {
            let present = registration.target();
            // Replicas stay assigned to a node that was unregistered by force.
            let are_registered = present.iter().all(|&it| self.image.node(it).is_some());
            let added = nodes.iter().filter(|node| !present.contains(node));
            let target: Vec<_> = present.iter().chain(added).take(wanted).copied().collect();
            (are_registered && target.len() > present.len()).then_some(Move {
                partition,
                target,
                partition_epoch: None,
            })
        });
        moves.collect()
    }
}
