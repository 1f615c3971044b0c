//! Which partition moves next between two nodes.
//!
//! Each pair of nodes has its topics in the order in which they should give partitions. After a move
//! only the ranks of the moved topic change. So planning many moves does not search all topics for
//! each of them.

use std::collections::BTreeMap;

use chronik_base::ids::{NodeId, TopicId};

use super::{FillPlan, MovablePartition};

impl FillPlan<'_> {
    pub(super) fn rank_all_topics(&mut self) {
        let pairs = self
            .movable_from
            .iter()
            .flat_map(|(from, topics)| self.nodes.iter().map(move |to| (*from, *to, topics)));
        let ranked = pairs.map(|(from, to, topics)| {
            let ranked = topics
                .keys()
                .map(|topic| (self.rank(*topic, from, to), *topic));
            ((from, to), ranked.collect())
        });
        self.ranked_topics = ranked.collect();
    }

    /// How many more replicas of a topic `to` has than `from`. The topic with the lowest rank gives
    /// the next partition, because it is spread least evenly over the two.
    pub(super) fn rank(&self, topic: TopicId, from: NodeId, to: NodeId) -> isize {
        let replicas =
            |node| isize::try_from(self.topic_replicas(node, topic)).unwrap_or(isize::MAX);
        replicas(to) - replicas(from)
    }

    /// The best partition to move between two nodes. It belongs to the topic with the lowest rank,
    /// and preferably has not been moved yet.
    pub(super) fn best_partition(&mut self, from: NodeId, to: NodeId) -> Option<usize> {
        loop {
            let (_, topic) = *self.ranked_topics.get(&(from, to))?.first()?;
            #[cfg(test)]
            {
                self.searched_topics += 1;
            }
            let movable = self.movable_partition(topic, from, to);
            if movable.is_some() {
                return movable;
            }
            // Another partition can become movable only by a change, which ranks the topic again.
            self.ranked_topics.get_mut(&(from, to))?.pop_first();
        }
    }

    pub(super) fn movable_partition(
        &self,
        topic: TopicId,
        from: NodeId,
        to: NodeId,
    ) -> Option<usize> {
        let given = self.movable_from.get(&from)?.get(&topic)?;
        let may = |index: &usize| self.may_replace(&self.partitions[*index].target, from, to);
        let unmoved =
            |index: &usize| self.partitions[*index].target == self.partitions[*index].before;
        let given = || given.iter().copied();
        given()
            .filter(unmoved)
            .find(may)
            .or_else(|| given().find(may))
    }

    /// Removes the ranks of a topic that depend on its replicas on `from` or `to`, and returns the
    /// pairs of nodes that had them. To be called before a replica moves between the two.
    pub(super) fn remove_ranks(
        &mut self,
        topic: TopicId,
        from: NodeId,
        to: NodeId,
    ) -> Vec<(NodeId, NodeId)> {
        let has_topic =
            |(_, topics): &(&NodeId, &BTreeMap<TopicId, Vec<usize>>)| topics.contains_key(&topic);
        let sources = self.movable_from.iter().filter(has_topic);
        let to_node = sources.map(|(source, _)| (*source, to));
        let from_node = self.nodes.iter().map(|destination| (from, *destination));
        let mut pairs: Vec<_> = to_node.chain(from_node).collect();
        pairs.retain(|&(from, to)| {
            let rank = self.rank(topic, from, to);
            let topics = self.ranked_topics.get_mut(&(from, to));
            topics.is_some_and(|topics| topics.remove(&(rank, topic)))
        });
        pairs
    }

    /// Ranks a topic between these pairs of nodes.
    pub(super) fn add_ranks(&mut self, topic: TopicId, pairs: Vec<(NodeId, NodeId)>) {
        for (from, to) in pairs {
            let rank = self.rank(topic, from, to);
            let topics = self.ranked_topics.entry((from, to)).or_default();
            topics.insert((rank, topic));
        }
    }

    /// A partition that has changed may now fit where it did not before, so its topic is ranked
    /// there again.
    pub(super) fn rank_again(&mut self, index: usize) {
        let MovablePartition { id, target, .. } = &self.partitions[index];
        let topic = id.topic;
        let can_give = |from: &NodeId| {
            let topics = self.movable_from.get(from);
            let given = topics.and_then(|topics| topics.get(&topic));
            given.is_some_and(|given| given.contains(&index))
        };
        let sources = target.iter().copied().filter(can_give);
        let pairs = sources.flat_map(|from| self.nodes.iter().map(move |to| (from, *to)));
        let able = pairs
            .filter(|(from, to)| self.may_replace(target, *from, *to))
            .collect();
        self.add_ranks(topic, able);
    }
}
