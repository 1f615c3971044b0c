//! Commands that concern the whole cluster: producer ids, the operator lease, the cluster
//! version and the feature levels.

use chronik_base::ids::{BrokerEpoch, NodeId, ProducerId};

use super::State;
use crate::metadata::capability::Capability;
use crate::metadata::command::Command;
use crate::metadata::features::FeatureUpdate;
use crate::metadata::mirror::{is_low_producer_id, random_first_producer_id};
use crate::metadata::outcome::{Outcome, Refused};
use crate::metadata::topology::{ClusterVersion, OperatorLease};

/// The number of producer ids that a node gets at a time (KIP-730).
pub const PRODUCER_ID_BLOCK: u32 = 1000;

impl State {
    pub(super) fn allocate_producer_ids(
        &mut self,
        node: NodeId,
        epoch: BrokerEpoch,
        skipped: u32,
    ) -> Result<Outcome, Refused> {
        self.registered(node, epoch)?;
        // A gap among the low ids would make more of them ambiguous (mirroring rule 19).
        let is_low = is_low_producer_id(self.image.next_producer_id);
        let (block, skipped) = (
            i64::from(PRODUCER_ID_BLOCK),
            if is_low { 0 } else { skipped },
        );
        let next = (self.image.next_producer_id.get())
            .checked_add(i64::from(skipped) + block)
            .ok_or(Refused::ProducerIdsExhausted)?;
        self.image.next_producer_id = ProducerId::new(next);
        Ok(Outcome::ProducerIds {
            first: ProducerId::new(next - block),
            count: PRODUCER_ID_BLOCK,
        })
    }

    pub(super) fn reserve_schema_ids(&mut self, highest: i32) -> Outcome {
        self.image.highest_schema_id = self.image.highest_schema_id.max(highest);
        Outcome::Done
    }

    /// The lease's epoch is the command's Raft index, so no two leases ever have the same epoch.
    pub(super) fn acquire_operator_lease(&mut self, holder: String) -> Outcome {
        let epoch = self.image.index;
        self.image.operator = Some(OperatorLease { epoch, holder });
        Outcome::Leased(epoch)
    }

    /// Refuses the command of an operator that was paused while another one acquired the lease.
    pub(super) fn execute_under_lease(
        &mut self,
        epoch: u64,
        command: Command,
    ) -> Result<Outcome, Refused> {
        if self
            .image
            .operator
            .as_ref()
            .is_none_or(|lease| lease.epoch != epoch)
        {
            return Err(Refused::StaleOperatorLease);
        }
        assert!(
            !matches!(command, Command::UnderLease { .. }),
            "decoding refuses a lease within a lease"
        );
        self.execute(command)
    }

    /// The version never goes down. Every registered node must understand the new one.
    pub(super) fn set_cluster_version(
        &mut self,
        version: ClusterVersion,
    ) -> Result<Outcome, Refused> {
        let understood = self.image.nodes_older_than(version).next().is_none();
        if version < self.image.cluster_version || !understood {
            return Err(Refused::UnsupportedClusterVersion);
        }
        let before = std::mem::replace(&mut self.image.cluster_version, version);
        let is_new = |it| !before.supports(it) && version.supports(it);
        if is_new(Capability::DamageReports) {
            self.assume_unclean_elections();
        }
        if is_new(Capability::RandomProducerIds) {
            self.leave_low_producer_ids();
        }
        if is_new(Capability::DefaultReplication) {
            self.image.forget_implied_minimum();
        }
        Ok(Outcome::Done)
    }

    /// Moves the producer ids to a random range, because low ids get no gaps. The seed is the first node's
    /// directory id, so every node computes the same range.
    fn leave_low_producer_ids(&mut self) {
        let random = self
            .image
            .nodes()
            .next()
            .map(|it| it.directory.as_u64_pair().1);
        if let Some(random) = random.filter(|_| self.image.has_given_producer_ids()) {
            self.move_producer_ids(random_first_producer_id(random));
        }
    }

    pub(super) fn update_features(
        &mut self,
        updates: &[FeatureUpdate],
    ) -> Result<Outcome, Refused> {
        for &update in updates {
            self.image.check_feature_update(update)?;
        }
        for update in updates {
            self.image
                .feature_levels
                .insert(update.feature, update.level);
        }
        Ok(Outcome::Done)
    }
}
