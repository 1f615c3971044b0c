//! The state from which a survivor continues as the only voter.

use chronik_base::ids::{LeaderEpoch, NodeId};
use uuid::Uuid;

use crate::metadata::testing::{Cluster, ids, node};
use crate::metadata::{
    Capability, ClaimState, ClusterVersion, Command, MinInsync, Node, Outcome, PartitionRisk,
    Refused, State, VotingRole, generation_at, snapshot,
};

/// The voters 0, 1 and 2, and the learner 3.
fn cluster_at(version: ClusterVersion) -> Cluster {
    let mut cluster = Cluster::at(version, 0);
    for id in 0..4 {
        let registration = Node {
            newest_version: version,
            ..node(id)
        };
        cluster.done(Command::AdmitMember {
            node: registration.id,
            directory: registration.directory,
            address: String::new(),
            vote: id < 3,
        });
        cluster.register(registration, false);
    }
    cluster.set_voters(&[0, 1, 2]);
    cluster
}

/// Node 2 survives, and 0 and 1 are lost.
fn recover(cluster: &mut Cluster) -> Vec<PartitionRisk> {
    let lost = ids(&[0, 1]).into_iter().collect();
    let risks = cluster
        .0
        .recover_quorum(NodeId::new(2), &lost, Uuid::from_u128(7));
    let risks = risks.expect("the epochs are low").into_iter();
    risks.map(|(_, risk)| risk).collect()
}

fn replacement(id: i32) -> Node {
    Node {
        directory: Uuid::from_u128(id as u128),
        ..node(id)
    }
}

#[test]
fn the_survivor_commits_alone_until_the_replacements_have_the_former_replicas() {
    let mut cluster = cluster_at(ClusterVersion::NEWEST);
    cluster.create("t", 1, &[&[1, 0, 2]], 2);
    assert_eq!(recover(&mut cluster), []);
    assert_eq!(cluster.partition("t").leader, None);
    cluster.register(node(2), false);
    let partition = cluster.partition("t");
    assert_eq!(partition.isr, ids(&[2]));
    assert_eq!(
        (
            partition.minimum_isr(MinInsync::Set(2)),
            partition.unclean_epoch
        ),
        (1, None)
    );
    assert!(partition.leader_epoch > LeaderEpoch::new(100_000));
    for id in [0, 1] {
        cluster.register(replacement(id), false);
    }
    cluster.set_isr("t", &[0, 1, 2]);
    assert_eq!(cluster.complete("t"), Outcome::Done);
    let partition = cluster.partition("t");
    assert_eq!(partition.minimum_isr(MinInsync::Set(2)), 2);
    assert_eq!(partition.replicas, ids(&[1, 0, 2]));
}

#[test]
fn no_cancellation_leaves_a_partition_with_only_the_surviving_replicas() {
    let mut cluster = cluster_at(ClusterVersion::NEWEST);
    cluster.create("t", 1, &[&[0, 1, 2]], 2);
    recover(&mut cluster);
    cluster.register(node(2), false);
    cluster.reassign("t", &[3, 1, 2]);
    let encoded = snapshot::encode(&cluster.image());
    cluster.0 = State::new(snapshot::decode(encoded.into()).expect("just encoded"));
    let cancel = Command::CancelReassignment(vec![cluster.first_partition_of("t")]);
    let refused = Outcome::Partitions(vec![Err(Refused::RefillsLostReplicas)]);
    assert_eq!(cluster.apply(cancel), refused);
    assert_eq!(cluster.partition("t").target(), ids(&[3, 1, 2]));
}

#[test]
fn each_partition_gets_the_best_surviving_replica_and_its_risk_is_named() {
    let mut cluster = cluster_at(ClusterVersion::NEWEST);
    cluster.create("gone", 1, &[&[0, 1]], 1);
    cluster.create("behind", 2, &[&[0, 1, 2]], 1);
    cluster.set_isr("behind", &[0, 1]);
    cluster.create("elsewhere", 3, &[&[0, 2, 3]], 1);
    cluster.set_isr("elsewhere", &[0, 3]);
    let (survivor, learner) = (NodeId::new(2), NodeId::new(3));
    let expected = [
        PartitionRisk::NoReplica,
        PartitionRisk::NotInSync(survivor),
        PartitionRisk::WaitsFor(learner),
    ];
    assert_eq!(recover(&mut cluster), expected);
    for registration in [replacement(0), replacement(1), node(2)] {
        cluster.register(registration, false);
    }
    let behind = cluster.partition("behind");
    assert_eq!(behind.leader, Some(survivor));
    assert_eq!(behind.unclean_epoch, Some(behind.leader_epoch));
    assert_eq!(cluster.partition("elsewhere").leader, None);
    cluster.register(node(3), false);
    assert_eq!(cluster.partition("elsewhere").leader, Some(learner));
    assert_eq!(cluster.partition("gone").leader, None);
}

#[test]
fn a_survivor_that_may_have_lost_unflushed_records_still_leads() {
    let mut cluster = cluster_at(ClusterVersion::NEWEST);
    cluster.create("t", 1, &[&[0, 1, 2]], 2);
    recover(&mut cluster);
    cluster.register(node(2), true);
    assert_eq!(cluster.partition("t").leader, Some(NodeId::new(2)));
}

#[test]
fn nothing_that_the_lost_voters_gave_out_is_given_out_or_accepted_again() {
    let mut cluster = cluster_at(ClusterVersion::INTEGRITY);
    cluster.own_store();
    let holder = "operator".to_owned();
    cluster.apply(Command::AcquireOperatorLease { holder });
    let before = cluster.image();
    recover(&mut cluster);
    let after = cluster.image();
    assert_eq!(generation_at(after.index()), 1);
    assert!(after.next_producer_id.get() - before.next_producer_id.get() >= 1 << 32);
    assert_eq!((after.operator(), after.writable_timeline()), (None, None));
    let claim = after.timeline_claim().map(|it| it.state);
    assert_eq!(claim, Some(ClaimState::Inherited));
    let roles = [(2, VotingRole::Voter), (3, VotingRole::Learner)];
    let roles = roles.map(|(id, role)| (NodeId::new(id), role));
    assert_eq!(after.voting_roles().collect::<Vec<_>>(), roles);
    let is_excluded = |id| after.exclusion_of(node(id).directory).is_some();
    assert_eq!([0, 1, 2, 3].map(is_excluded), [true, true, false, false]);

    assert!(after.supports(Capability::QuorumRecovery));
    let earlier_release = Node {
        newest_version: ClusterVersion::INTEGRITY,
        ..node(3)
    };
    let refused = cluster.register(earlier_release, false).refused();
    assert_eq!(refused, Some(Refused::UnsupportedClusterVersion));
    assert!(cluster.image().predates_quorum_recovery(NodeId::new(3)));
    cluster.register(node(3), false);
    assert!(!cluster.image().predates_quorum_recovery(NodeId::new(3)));

    let mut decoded = snapshot::decode(snapshot::encode(&after).into()).expect("just encoded");
    decoded.set_voting_roles(roles);
    assert_eq!(decoded, *after);
}
