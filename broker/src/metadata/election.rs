//! Elects partition leaders, and maintains the ISR and the eligible leader replicas (ELR). This
//! implements the rules 1, 8, 10, 11 and 14 in `docs/internals/replication.md` (see also KIP-966).
//!
//! Each function changes one registration. The caller increments `partition_epoch`.

use chronik_base::ids::{BrokerEpoch, NodeId};

use super::degradation::MIN_COPIES;
use super::outcome::Refused;
use super::remote::LeaderRecovery;
use super::topology::PartitionRegistration;

/// A node that is not fenced, as a candidate for elections.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Candidate {
    /// The node's broker epoch.
    pub epoch: BrokerEpoch,
    /// Whether the node is about to stop. It is elected only if no other replica can lead.
    pub stopping: bool,
    /// Whether the node is degraded. It is elected only before a stopping node.
    pub is_degraded: bool,
    /// Whether some clients can't reach the node yet. It is elected only before those two.
    pub awaits_addresses: bool,
}

impl Candidate {
    /// The rank of a node against which nothing speaks.
    const BEST_RANK: [bool; 3] = [false; 3];

    /// Lower is better. Each part is false in the cluster versions that lack it, so all releases agree.
    fn rank(self) -> [bool; 3] {
        [self.stopping, self.is_degraded, self.awaits_addresses]
    }
}

/// The registration of a new partition. All replicas that are alive are in the ISR, and the first
/// of those with the best rank leads. `None` if no replica is alive.
pub(super) fn initial_registration(
    replicas: &[NodeId],
    alive: impl Fn(NodeId) -> Option<Candidate>,
) -> Option<PartitionRegistration> {
    let isr: Vec<NodeId> = replicas
        .iter()
        .copied()
        .filter(|&replica| alive(replica).is_some())
        .collect();
    let rank = |replica: &NodeId| alive(*replica).map(Candidate::rank);
    let leader = isr.iter().copied().min_by_key(rank)?;
    Some(PartitionRegistration {
        replicas: replicas.to_vec(),
        isr,
        elr: Vec::new(),
        offline: Vec::new(),
        leader: Some(leader),
        leader_broker_epoch: alive(leader).map(|candidate| candidate.epoch),
        leader_epoch: chronik_base::ids::LeaderEpoch::FIRST,
        partition_epoch: chronik_base::ids::PartitionEpoch::FIRST,
        last_leader: Some(leader),
        lost_leader: None,
        reassignment: None,
        recovery: None,
        mirror: None,
        damaged: Vec::new(),
        unclean_epoch: None,
    })
}

/// Chooses the next leader: the first replica in the ISR that is alive, or else in the ELR. If both
/// are empty, the last leader may lead again, provided that it still has its data directory.
/// Otherwise there is no leader, unless the partition is being restored: then any replica will do.
///
/// A replica with holes, or a node that is stopping, is degraded or awaits addresses is elected only if there is no
/// better candidate. Among such nodes of the same rank, the current leader stays.
fn next_leader(
    partition: &PartitionRegistration,
    alive: impl Fn(NodeId) -> Option<Candidate>,
) -> Option<(NodeId, BrokerEpoch)> {
    let candidate = |eligible: &[NodeId]| {
        partition
            .replicas
            .iter()
            .filter(|replica| eligible.contains(replica) && !partition.offline.contains(replica))
            .filter_map(|&replica| alive(replica).map(|candidate| (replica, candidate)))
            .min_by_key(|(replica, candidate)| {
                let rank = candidate.rank();
                let is_needless_change =
                    rank != Candidate::BEST_RANK && partition.leader != Some(*replica);
                (partition.has_holes(*replica), rank, is_needless_change)
            })
    };
    let elected = candidate(&partition.isr)
        .or_else(|| candidate(&partition.elr))
        .or_else(|| {
            let nobody_eligible = partition.isr.is_empty() && partition.elr.is_empty();
            candidate(partition.last_leader.as_slice()).filter(|_| nobody_eligible)
        })
        .or_else(|| {
            let is_restoring = partition.recovery == Some(LeaderRecovery::Restore);
            candidate(&partition.replicas).filter(|_| is_restoring)
        });
    elected.map(|(leader, candidate)| (leader, candidate.epoch))
}

/// Elects a leader, see [`next_leader`].
///
/// `minimum` is how many in-sync replicas acks=all needs. Nothing changes if the same node is
/// elected in the same registration, or if there was no leader and there still is no candidate.
pub(super) fn elect(
    partition: &mut PartitionRegistration,
    minimum: usize,
    alive: impl Fn(NodeId) -> Option<Candidate>,
) {
    let elected = next_leader(partition, alive);
    if elected == partition.leader.zip(partition.leader_broker_epoch) {
        return;
    }
    lead(partition, elected);
    clear_elr_if_unneeded(partition, minimum);
}

/// Whether an election would replace the partition's leader.
pub(super) fn would_change_leader(
    partition: &PartitionRegistration,
    alive: impl Fn(NodeId) -> Option<Candidate>,
) -> bool {
    next_leader(partition, alive).is_some_and(|(next, _)| partition.leader != Some(next))
}

/// Whether the preferred replica may take over from the leader: it is neither about to stop nor
/// degraded, and no fewer clients reach it.
pub(super) fn may_take_over(preferred: Candidate, leader: Option<Candidate>) -> bool {
    !preferred.stopping
        && !preferred.is_degraded
        && (!preferred.awaits_addresses || leader.is_none_or(|it| it.awaits_addresses))
}

/// Elects the first replica, if it is alive, in sync and [may take over](may_take_over) (KIP-460).
pub(super) fn elect_preferred(
    partition: &mut PartitionRegistration,
    minimum: usize,
    alive: impl Fn(NodeId) -> Option<Candidate>,
) -> Result<(), Refused> {
    let preferred = partition
        .replicas
        .first()
        .copied()
        .filter(|replica| partition.isr.contains(replica));
    let (preferred, candidate) = preferred
        .and_then(|replica| alive(replica).map(|candidate| (replica, candidate)))
        .ok_or(Refused::PreferredLeaderNotAvailable)?;
    if partition.leader == Some(preferred) {
        return Err(Refused::ElectionNotNeeded);
    }
    if !may_take_over(candidate, partition.leader.and_then(&alive)) {
        return Err(Refused::PreferredLeaderNotAvailable);
    }
    lead(partition, Some((preferred, candidate.epoch)));
    clear_elr_if_unneeded(partition, minimum);
    Ok(())
}

/// The replicas in the order in which an unclean election tries them. Some are listed twice.
pub(super) fn unclean_order(
    partition: &PartitionRegistration,
) -> impl Iterator<Item = NodeId> + '_ {
    let last = partition
        .last_leader
        .filter(|last| partition.replicas.contains(last));
    let replicas = partition.replicas.iter().copied();
    let filled = replicas.clone().filter(|&it| partition.was_filled(it));
    let order = last.into_iter().chain(filled).chain(replicas);
    order.filter(|replica| !partition.offline.contains(replica))
}

/// Rule 11: elects a replica whose log may lack acknowledged records, if the partition has no
/// leader. This is the last leader if it is alive, or else the first replica that is. The other
/// replicas truncate their logs to the new leader's, so a replica that a reassignment has just
/// added is the last choice.
///
/// A node that is about to stop is no worse a choice here than others, because nodes of all versions must
/// apply a command alike. The controller waits instead of asking for such an election.
pub(super) fn elect_unclean(
    partition: &mut PartitionRegistration,
    alive: impl Fn(NodeId) -> Option<Candidate>,
) -> Result<(), Refused> {
    if partition.leader.is_some() {
        return Err(Refused::ElectionNotNeeded);
    }
    let elected = unclean_order(partition)
        .find_map(|replica| alive(replica).map(|candidate| (replica, candidate.epoch)))
        .ok_or(Refused::EligibleLeadersNotAvailable)?;
    partition.elr.clear();
    lead(partition, Some(elected));
    Ok(())
}

/// Starts a new leader epoch, with or without a leader. A leader from outside the ISR becomes the
/// only member of the ISR. One from outside the ELR too must recover; the caller removes that mark if
/// the partition has no remote log.
fn lead(partition: &mut PartitionRegistration, elected: Option<(NodeId, BrokerEpoch)>) {
    partition.leader = elected.map(|(leader, _)| leader);
    partition.leader_broker_epoch = elected.map(|(_, epoch)| epoch);
    partition.leader_epoch = partition.leader_epoch.next();
    if let Some((leader, _)) = elected {
        partition.last_leader = Some(leader);
        partition.lost_leader = None;
        if !partition.isr.contains(&leader) {
            if !partition.elr.contains(&leader) {
                partition.recovery.get_or_insert(LeaderRecovery::Unclean);
                // Only a restore gets here with an ELR: a former leader that had not recovered.
                partition.elr.clear();
                partition.unclean_epoch = Some(partition.leader_epoch);
            }
            partition.isr = vec![leader];
            partition.elr.retain(|&eligible| eligible != leader);
            partition.pass_reset_to(leader);
        }
    }
}

/// Takes a degraded member out of the ISR if that can spare it, and elects another leader if possible.
///
/// A leader that `is_unreachable` for its followers can't get them back into the ISR. If it is the last member,
/// it makes way for a healthy replica of the ELR, as if it were fenced.
pub(super) fn sideline(
    partition: &mut PartitionRegistration,
    node: NodeId,
    is_unreachable: bool,
    minimum: usize,
    alive: impl Fn(NodeId) -> Option<Candidate>,
) {
    // The ISR of a leader that recovers or resets its log has no other member.
    if partition.recovery.is_some() || partition.pending_reset().is_some() {
        return;
    }
    let mut rest = partition.isr.clone();
    rest.retain(|&member| member != node);
    let is_intact =
        |it: &&NodeId| partition.damaged_replica(**it).is_none() && !partition.offline.contains(it);
    let is_healthy = |it: &NodeId| alive(*it).is_some_and(|it| it.rank() == Candidate::BEST_RANK);
    let has_successor = partition.elr.iter().filter(is_intact).any(is_healthy);
    let stays = |it: &&NodeId| alive(**it).is_some_and(|it| !it.stopping);
    let copies = rest.iter().filter(is_intact).filter(stays).count();
    if (copies >= minimum.max(MIN_COPIES) && !partition.move_needs(node, minimum))
        || (is_unreachable && rest.is_empty() && has_successor)
    {
        replace_isr(partition, rest, minimum);
    }
    if partition.leader == Some(node) {
        elect(partition, minimum, alive);
    }
}

/// Rule 23: replaces a leader that lacks records by a replica that has them.
pub(super) fn hand_over(
    partition: &mut PartitionRegistration,
    (to, epoch): (NodeId, BrokerEpoch),
    minimum: usize,
) {
    if let Some(leader) = partition.leader {
        remove_from_isr_and_elr(partition, leader);
    }
    let mut isr = partition.isr.clone();
    if !isr.contains(&to) {
        isr.push(to);
    }
    replace_isr(partition, isr, minimum);
    lead(partition, Some((to, epoch)));
}

/// Rule 21: takes damaged replicas out of the ISR while an intact one is in it, and elects another
/// leader if necessary. One that may lack records is not eligible either, unless no other replica is.
pub(super) fn exclude_damaged(
    partition: &mut PartitionRegistration,
    minimum: usize,
    alive: impl Fn(NodeId) -> Option<Candidate>,
) {
    // The ISR of a leader that recovers or resets its log has no other member.
    if partition.damaged.is_empty() || partition.recovery.is_some() {
        return;
    }
    let eligible = partition.isr.iter().chain(&partition.elr).copied();
    let (doubtful, complete): (Vec<_>, Vec<_>) =
        eligible.partition(|it| partition.may_lack_end(*it));
    for node in doubtful.into_iter().filter(|_| !complete.is_empty()) {
        remove_from_isr_and_elr(partition, node);
    }
    let mut intact = partition.isr.clone();
    intact.retain(|member| !partition.has_holes(*member));
    if !intact.is_empty() && intact != partition.isr {
        replace_isr(partition, intact, minimum);
    }
    if partition
        .leader
        .is_some_and(|it| !partition.isr.contains(&it))
    {
        elect(partition, minimum, &alive);
    }
    if partition
        .leader
        .is_some_and(|it| partition.is_unrepairable(it))
    {
        elect_intact_from_elr(partition, minimum, alive);
    }
}

/// An eligible replica has all committed records. If it is intact, and yet lacks what the leader can't
/// read, those records were never committed, and go as in any failover.
fn elect_intact_from_elr(
    partition: &mut PartitionRegistration,
    minimum: usize,
    alive: impl Fn(NodeId) -> Option<Candidate>,
) {
    let is_intact =
        |it: &&NodeId| partition.damaged_replica(**it).is_none() && !partition.offline.contains(it);
    let mut intact = partition.elr.iter().filter(is_intact);
    if let Some(elected) = intact.find_map(|&it| Some((it, alive(it)?.epoch))) {
        let former = partition.isr.clone();
        lead(partition, Some(elected));
        partition.elr.extend(former);
        clear_elr_if_unneeded(partition, minimum);
    }
}

/// Whether no other node may lead the partition.
pub(super) fn is_only_possible_leader(partition: &PartitionRegistration, node: NodeId) -> bool {
    let mut eligible = partition.isr.iter().chain(&partition.elr).peekable();
    if eligible.peek().is_none() {
        return partition.last_leader == Some(node);
    }
    eligible.all(|&eligible| eligible == node)
}

/// Replaces the ISR. Members that leave it stay in the ELR while the ISR is below the minimum.
pub(super) fn replace_isr(partition: &mut PartitionRegistration, isr: Vec<NodeId>, minimum: usize) {
    let left: Vec<NodeId> = partition
        .isr
        .iter()
        .copied()
        .filter(|member| !isr.contains(member))
        .collect();
    partition.elr.retain(|eligible| !isr.contains(eligible));
    partition.isr = isr;
    partition.elr.extend(left);
    partition.update_stale_replicas();
    clear_elr_if_unneeded(partition, minimum);
}

/// Records whether a replica's data directory is offline. If so, it leaves the ISR as after a fence.
pub(super) fn set_offline(
    partition: &mut PartitionRegistration,
    node: NodeId,
    is_offline: bool,
    minimum: usize,
) {
    if !is_offline {
        partition.offline.retain(|&replica| replica != node);
    } else if !partition.offline.contains(&node) {
        partition.offline.push(node);
        let mut rest = partition.isr.clone();
        rest.retain(|&member| member != node);
        replace_isr(partition, rest, minimum);
    }
}

/// Removes a node whose log may lack acknowledged records from the ISR and the ELR.
pub(super) fn remove_from_isr_and_elr(partition: &mut PartitionRegistration, node: NodeId) {
    partition.isr.retain(|&member| member != node);
    partition.elr.retain(|&eligible| eligible != node);
}

/// Clears the ELR if the ISR has the minimum size. Such an ISR has every acknowledged record, so no
/// replica outside it needs to be eligible.
pub(super) fn clear_elr_if_unneeded(partition: &mut PartitionRegistration, minimum: usize) {
    if partition.isr.len() >= minimum {
        partition.elr.clear();
    }
}

#[cfg(test)]
mod tests {
    use chronik_base::ids::LeaderEpoch;

    use super::*;
    use crate::metadata::topology::Reassignment;

    fn nodes(ids: &[i32]) -> Vec<NodeId> {
        ids.iter().copied().map(NodeId::new).collect()
    }

    fn alive(ids: &'static [i32]) -> impl Fn(NodeId) -> Option<Candidate> {
        stopping(ids, &[])
    }

    fn stopping(
        ids: &'static [i32],
        stopping: &'static [i32],
    ) -> impl Fn(NodeId) -> Option<Candidate> {
        |node| {
            let epoch = BrokerEpoch::new(100 + i64::from(node.get()));
            ids.contains(&node.get()).then(|| Candidate {
                is_degraded: false,
                awaits_addresses: false,
                epoch,
                stopping: stopping.contains(&node.get()),
            })
        }
    }

    fn partition(isr: &[i32], elr: &[i32], leader: Option<i32>) -> PartitionRegistration {
        let mut partition =
            initial_registration(&nodes(&[0, 1, 2]), alive(&[0, 1, 2])).expect("all are alive");
        partition.isr = nodes(isr);
        partition.elr = nodes(elr);
        partition.leader = leader.map(NodeId::new);
        partition.last_leader = partition.leader;
        partition
    }

    #[test]
    fn a_new_partition_is_led_by_its_first_replica_that_is_alive() {
        let partition =
            initial_registration(&nodes(&[2, 0, 1]), alive(&[0, 1])).expect("two are alive");
        assert_eq!(partition.leader, Some(NodeId::new(0)));
        assert_eq!(partition.leader_broker_epoch, Some(BrokerEpoch::new(100)));
        assert_eq!(partition.isr, nodes(&[0, 1]));
        assert_eq!(partition.leader_epoch, LeaderEpoch::FIRST);
        assert_eq!(initial_registration(&nodes(&[2]), alive(&[0, 1])), None);
    }

    #[test]
    fn rule_10_an_election_prefers_the_isr_then_the_elr_then_the_last_leader() {
        type Ids = &'static [i32];
        // (isr, elr, last leader, alive) → leader
        let cases: [(Ids, Ids, i32, Ids, Option<i32>); 6] = [
            (&[0, 1], &[2], 0, &[1, 2], Some(1)),
            (&[0], &[2], 0, &[1, 2], Some(2)),
            (&[0], &[], 0, &[1, 2], None),
            (&[], &[], 1, &[0, 1, 2], Some(1)),
            (&[], &[], 1, &[0, 2], None),
            (&[], &[2], 1, &[0, 1], None),
        ];
        for (isr, elr, last, alive_ids, leader) in cases {
            let mut partition = partition(isr, elr, Some(last));
            elect(&mut partition, 2, alive(alive_ids));
            assert_eq!(
                partition.leader,
                leader.map(NodeId::new),
                "{isr:?} {elr:?} {alive_ids:?}"
            );
            assert_eq!(partition.leader_epoch, LeaderEpoch::new(1));
            if let Some(leader) = partition.leader {
                assert!(partition.isr.contains(&leader));
                assert!(!partition.elr.contains(&leader));
            }
        }
    }

    #[test]
    fn rule_10_a_leaver_is_eligible_only_while_the_rest_is_below_the_minimum() {
        let mut above = partition(&[0, 1, 2], &[], Some(0));
        replace_isr(&mut above, nodes(&[0, 1]), 2);
        assert_eq!(above.elr, nodes(&[]));
        replace_isr(&mut above, nodes(&[0]), 2);
        assert_eq!(above.elr, nodes(&[1]));
        replace_isr(&mut above, nodes(&[0, 2]), 2);
        assert_eq!(above.elr, nodes(&[]), "the minimum is reached again");
    }

    #[test]
    fn a_stopping_node_leads_only_what_nobody_else_can() {
        let mut moved = partition(&[0, 1, 2], &[], Some(0));
        elect(&mut moved, 2, stopping(&[0, 1, 2], &[0, 1]));
        assert_eq!(moved.leader, Some(NodeId::new(2)));
        let mut alone = partition(&[0], &[], Some(0));
        alone.leader_broker_epoch = Some(BrokerEpoch::new(100));
        let before = alone.clone();
        elect(&mut alone, 1, stopping(&[0, 1], &[0]));
        assert_eq!(alone, before, "it continues in the same leader epoch");
        let mut both = partition(&[0, 1], &[], Some(1));
        both.leader_broker_epoch = Some(BrokerEpoch::new(101));
        let before = both.clone();
        elect(&mut both, 1, stopping(&[0, 1], &[0, 1]));
        assert_eq!(both, before, "it would only move to another that stops");
    }

    #[test]
    fn a_preferred_election_needs_the_first_replica_alive_and_in_sync() {
        let cases = [
            (
                partition(&[0, 1], &[], Some(1)),
                stopping(&[0, 1], &[]),
                Ok(()),
            ),
            (
                partition(&[0, 1], &[], Some(0)),
                stopping(&[0, 1], &[]),
                Err(Refused::ElectionNotNeeded),
            ),
            (
                partition(&[1], &[0], Some(1)),
                stopping(&[0, 1], &[]),
                Err(Refused::PreferredLeaderNotAvailable),
            ),
            (
                partition(&[0, 1], &[], Some(1)),
                stopping(&[0, 1], &[0]),
                Err(Refused::PreferredLeaderNotAvailable),
            ),
        ];
        for (mut partition, alive, outcome) in cases {
            let before = partition.clone();
            assert_eq!(
                elect_preferred(&mut partition, 1, alive),
                outcome,
                "{before:?}"
            );
            if outcome.is_ok() {
                assert_eq!(partition.leader, Some(NodeId::new(0)));
                assert_eq!(partition.leader_epoch, before.leader_epoch.next());
                assert_eq!(partition.isr, before.isr);
            } else {
                assert_eq!(partition, before);
            }
        }
    }

    #[test]
    fn rule_11_an_unclean_election_takes_who_led_last_and_only_where_nobody_leads() {
        let mut led = partition(&[0], &[], Some(0));
        assert_eq!(
            elect_unclean(&mut led, alive(&[0, 1])),
            Err(Refused::ElectionNotNeeded)
        );
        let offline = |last: i32| {
            let mut offline = partition(&[], &[0], None);
            offline.last_leader = Some(NodeId::new(last));
            offline
        };
        assert_eq!(
            elect_unclean(&mut offline(0), alive(&[])),
            Err(Refused::EligibleLeadersNotAvailable)
        );
        for (last, leader) in [(2, 2), (0, 1)] {
            let mut partition = offline(last);
            assert_eq!(elect_unclean(&mut partition, alive(&[1, 2])), Ok(()));
            assert_eq!(partition.leader, Some(NodeId::new(leader)));
            assert_eq!(
                (partition.isr, partition.elr),
                (nodes(&[leader]), nodes(&[]))
            );
        }
    }

    #[test]
    fn rule_11_an_unclean_election_takes_a_replica_that_is_being_filled_last() {
        let mut moving = partition(&[], &[0], None);
        moving.last_leader = Some(NodeId::new(0));
        moving.replicas = nodes(&[4, 3, 0, 1]);
        // An earlier target of the reassignment added node 3.
        moving.reassignment = Some(Box::new(Reassignment {
            original: nodes(&[0, 1]),
            target: nodes(&[4]),
            is_refill: false,
        }));
        let elected = |alive_ids: &'static [i32]| {
            let mut partition = moving.clone();
            elect_unclean(&mut partition, alive(alive_ids)).map(|()| partition.leader)
        };
        assert_eq!(elected(&[1, 3, 4]), Ok(Some(NodeId::new(1))));
        assert_eq!(
            elected(&[4]),
            Ok(Some(NodeId::new(4))),
            "an administrator asked for it"
        );
    }

    #[test]
    fn an_election_without_a_candidate_changes_nothing_twice() {
        let mut offline = partition(&[0], &[], None);
        let before = offline.clone();
        elect(&mut offline, 1, alive(&[1, 2]));
        assert_eq!(offline, before);
    }
}
