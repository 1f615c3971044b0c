//! Commands for nodes that are about to stop, either after a signal or with an operator's
//! permission.

use chronik_base::ids::{BrokerEpoch, NodeId};

use super::State;
use crate::metadata::election;
use crate::metadata::outcome::{Outcome, Refused};
use crate::metadata::safety::is_safe_to_stop;
use crate::metadata::topology::StopGrant;

impl State {
    /// Moves the node's partitions to other leaders in the ISR. The node stays in the ISR until it
    /// is fenced. It delays no acknowledgements while it runs.
    pub(super) fn begin_stop(
        &mut self,
        id: NodeId,
        epoch: BrokerEpoch,
    ) -> Result<Outcome, Refused> {
        self.registered(id, epoch)?;
        self.update_node(id, |node| node.stopping = true);
        self.update_partitions(
            |partition| partition.leader == Some(id),
            |image, minimum, partition| {
                election::elect(partition, minimum, |node| image.candidate(node));
            },
        );
        Ok(Outcome::Done)
    }

    /// Only one node has a stop grant at a time, until it registers again or `EndStop` revokes the
    /// grant. If the same node asks again, its time starts again.
    pub(super) fn prepare_stop(
        &mut self,
        id: NodeId,
        epoch: BrokerEpoch,
    ) -> Result<Outcome, Refused> {
        self.registered(id, epoch)?;
        if self.image.stop.is_some_and(|grant| grant.node != id) {
            return Err(Refused::AnotherStop);
        }
        if !is_safe_to_stop(&self.image, id).is_safe() {
            return Err(Refused::UnsafeStop);
        }
        self.image.stop = Some(StopGrant {
            node: id,
            epoch,
            granted_at: self.image.index,
        });
        self.begin_stop(id, epoch)
    }

    pub(super) fn end_stop(
        &mut self,
        id: NodeId,
        epoch: BrokerEpoch,
        as_of: Option<u64>,
    ) -> Result<Outcome, Refused> {
        self.registered(id, epoch)?;
        let newer = |grant: StopGrant| {
            grant.node == id && as_of.is_some_and(|seen| grant.granted_at > seen)
        };
        if self.image.stop.is_some_and(newer) {
            return Err(Refused::NewerGrant);
        }
        self.image.stop = self.image.stop.filter(|grant| grant.node != id);
        self.update_node(id, |node| node.stopping = false);
        Ok(Outcome::Done)
    }
}
