//! Replicas whose data directory is offline or lost.

use chronik_base::ids::NodeId;
use uuid::Uuid;

use crate::metadata::testing::{Cluster, ids, node};
use crate::metadata::{
    ClusterVersion, Command, DirectoryReport, ElectionKind, Outcome, Refused, codec, snapshot,
};

const DIRECTORY: Uuid = Uuid::from_u128(0xb);

fn set_offline(cluster: &Cluster, id: i32, topics: &[&str]) -> Command {
    Command::SetOfflineReplicas {
        node: NodeId::new(id),
        epoch: cluster.epoch(id),
        partitions: topics
            .iter()
            .map(|it| cluster.first_partition_of(it))
            .collect(),
    }
}

fn registration(id: i32, directories: DirectoryReport) -> Command {
    Command::RegisterWithDirectories {
        node: node(id),
        acked_may_be_lost: false,
        directories,
    }
}

fn lost(cluster: &Cluster) -> DirectoryReport {
    let lost = vec![(cluster.first_partition_of("t"), DIRECTORY)];
    DirectoryReport {
        lost,
        ..DirectoryReport::default()
    }
}

fn elect_unclean(cluster: &mut Cluster) -> Option<NodeId> {
    let partitions = vec![cluster.first_partition_of("t")];
    cluster.apply(Command::ElectLeaders {
        kind: ElectionKind::Unclean,
        partitions,
    });
    cluster.partition("t").leader
}

#[test]
fn an_offline_replica_leaves_the_isr_and_cannot_join_it() {
    let mut cluster = Cluster::of(3);
    cluster.create("t", 1, &[&[0, 1, 2]], 2);
    cluster.create("other", 2, &[&[0, 1, 2]], 2);
    let other = cluster.partition("other");
    cluster.done(set_offline(&cluster, 0, &["t"]));
    let partition = cluster.partition("t");
    assert_eq!(
        (partition.leader, partition.isr),
        (Some(NodeId::new(1)), ids(&[1, 2]))
    );
    assert_eq!(cluster.partition("other"), other);
    let joining = Command::AlterPartition(cluster.proposal("t", &[0, 1, 2]));
    assert_eq!(
        cluster.apply(joining).refused(),
        Some(Refused::IneligibleReplica)
    );
    let restored = snapshot::decode(snapshot::encode(&cluster.image()).into()).expect("valid");
    assert_eq!(restored, *cluster.image());
    cluster.done(set_offline(&cluster, 0, &[]));
    cluster.set_isr("t", &[0, 1, 2]);
}

#[test]
fn rule_10_an_offline_replica_stays_eligible_and_leads_only_when_it_is_back() {
    let mut cluster = Cluster::of(1);
    cluster.create("t", 1, &[&[0]], 1);
    let offline = vec![cluster.first_partition_of("t")];
    cluster.apply(registration(
        0,
        DirectoryReport {
            offline,
            ..DirectoryReport::default()
        },
    ));
    assert_eq!(cluster.partition("t").elr, ids(&[0]));
    assert_eq!(elect_unclean(&mut cluster), None);
    cluster.apply(registration(0, DirectoryReport::default()));
    assert_eq!(cluster.partition("t").leader, Some(NodeId::new(0)));
}

#[test]
fn rule_10_a_lost_replica_is_not_eligible() {
    let mut cluster = Cluster::of(2);
    cluster.create("t", 1, &[&[0, 1]], 2);
    cluster.fence(1);
    cluster.fence(0);
    cluster.apply(registration(0, lost(&cluster)));
    let partition = cluster.partition("t");
    assert_eq!(
        (partition.leader, partition.isr, partition.elr),
        (None, vec![], ids(&[1]))
    );
    cluster.unfence(1);
    assert_eq!(cluster.partition("t").leader, Some(NodeId::new(1)));
}

#[test]
fn rule_10_a_lost_leader_leads_with_its_old_directory_or_after_an_unclean_election() {
    let mut cluster = Cluster::of(1);
    cluster.create("t", 1, &[&[0]], 1);
    for _ in 0..2 {
        cluster.apply(registration(0, lost(&cluster)));
        assert_eq!(cluster.partition("t").leader, None);
    }
    let online = vec![DIRECTORY];
    cluster.apply(registration(
        0,
        DirectoryReport {
            online,
            ..DirectoryReport::default()
        },
    ));
    assert_eq!(cluster.partition("t").leader, Some(NodeId::new(0)));
    cluster.apply(registration(0, lost(&cluster)));
    assert_eq!(elect_unclean(&mut cluster), Some(NodeId::new(0)));
}

#[test]
fn rule_14_a_leader_epoch_is_renewed_once_and_ends_its_proposals() {
    let mut cluster = Cluster::of(2);
    cluster.create("t", 1, &[&[0, 1]], 1);
    let (before, proposal) = (cluster.partition("t"), cluster.proposal("t", &[0]));
    let renewal = Command::RenewLeaderEpoch {
        partition: proposal.partition,
        leader_epoch: before.leader_epoch,
    };
    assert_eq!(cluster.apply(renewal.clone()), Outcome::Done);
    for late in [renewal, Command::AlterPartition(proposal)] {
        assert_eq!(
            cluster.apply(late).refused(),
            Some(Refused::FencedLeaderEpoch)
        );
    }
    let after = cluster.partition("t");
    assert_eq!((after.leader, after.isr), (before.leader, before.isr));
    assert_eq!(after.leader_epoch, before.leader_epoch.next());
}

#[test]
fn the_commands_need_version_4_and_keep_their_encoding() {
    let mut cluster = Cluster::of(1);
    cluster.create("t", 1, &[&[0]], 1);
    let partition = cluster.first_partition_of("t");
    let report = DirectoryReport {
        online: vec![Uuid::from_u128(0xa)],
        offline: vec![partition],
        ..lost(&cluster)
    };
    let leader_epoch = cluster.partition("t").leader_epoch.next();
    let mut encodings = Vec::new();
    for command in [
        registration(0, report),
        set_offline(&cluster, 0, &["t"]),
        Command::RenewLeaderEpoch {
            partition,
            leader_epoch,
        },
    ] {
        assert_eq!(command.since(), ClusterVersion::OPERATIONS);
        let bytes = codec::encode(&command);
        encodings.push(bytes.escape_ascii().to_string());
        assert_eq!(codec::decode(bytes.into()).expect("valid"), command);
    }
    insta::assert_snapshot!(encodings.join("\n"));
}
