//! Topics that got fewer replicas than they should have, because the cluster had too few nodes, get the
//! others when nodes join. That concerns restored topics, and those with the default number of replicas.

use chronik_base::ids::{NodeId, TopicId};

use super::State;
use crate::metadata::capability::Capability;
use crate::metadata::command::{Move, NewTopic};
use crate::metadata::outcome::{Outcome, Refused};
use crate::metadata::replication::DEFAULT_REPLICAS;

impl State {
    pub(super) fn create_narrow_topic(&mut self, new: NewTopic) -> Result<Outcome, Refused> {
        let id = new.id;
        self.create_topic(new)?;
        self.image.narrow_topics.insert(id, DEFAULT_REPLICAS as u32);
        // A node may have registered since the proposer read the image.
        self.widen_topic(id, DEFAULT_REPLICAS);
        Ok(Outcome::Done)
    }

    pub(super) fn widen_topics(&mut self) {
        for (topic, wanted) in self.image.narrow_topics.clone() {
            self.widen_topic(topic, wanted as usize);
        }
    }

    /// A move to fewer replicas is a choice, which later nodes must not undo.
    pub(super) fn keep_chosen_width(&mut self, topic: TopicId) {
        if self.image.supports(Capability::DefaultReplication) {
            self.image.narrow_topics.remove(&topic);
        }
    }

    /// Begins reassignments towards `wanted` replicas, as far as there are nodes. There is little to
    /// choose: such a topic is on all other nodes already.
    fn widen_topic(&mut self, topic: TopicId, wanted: usize) {
        let nodes: Vec<NodeId> = self.image.nodes_for_replicas().map(|it| it.id).collect();
        for wider in self.wider_targets(topic, wanted, &nodes) {
            self.begin_reassignment(wider)
                .expect("the partition exists, and its target has distinct, registered nodes");
        }
        if nodes.len() >= wanted {
            self.image.narrow_topics.remove(&topic);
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
