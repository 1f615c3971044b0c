//! Tests of rule 18: followers get records while their leader flushes them, and the leader may then
//! lose them. Node 0 leads.

use chronik_base::ids::{LeaderEpoch, NodeId};

use super::{Cluster, LAG_MAX, node};
use crate::metadata::ClusterVersion;
use crate::stream::Acks;

/// A settled cluster with one committed record, whose value is 0.
fn cluster_at(version: ClusterVersion, min_insync: usize) -> Cluster {
    let mut cluster = Cluster::at_version(version, 3, min_insync, 1);
    cluster.settle();
    cluster.produce(0, Acks::All).expect("it is accepted");
    cluster.settle();
    cluster
}

/// Moves the open links, and lets the followers flush but not the leader.
fn replicate(cluster: &mut Cluster) {
    for _ in 0..20 {
        (0..cluster.links()).for_each(|which| cluster.step_link(which));
        (1..3).for_each(|member| cluster.flush(member));
    }
    cluster.check();
}

/// A cluster in which node 1 has flushed a record at offset 1, which its leader has not. So has
/// node 2, unless it is cut off. Returns the record's value too.
fn with_follower_ahead(acks: Acks, is_cut_off: bool) -> (Cluster, u32) {
    let mut cluster = cluster_at(ClusterVersion::NEWEST, 1);
    if is_cut_off {
        cluster.cut(0, 2);
    }
    let value = cluster.produce(0, acks).expect("it is accepted");
    replicate(&mut cluster);
    assert_eq!(
        flushed_ends(&cluster),
        [1, 2, if is_cut_off { 1 } else { 2 }]
    );
    (cluster, value)
}

fn flushed_ends(cluster: &Cluster) -> [i64; 3] {
    [0, 1, 2].map(|member| {
        let replica = cluster.replica(member).expect("it runs");
        replica.offsets().flushed_end.get()
    })
}

fn leader_epoch(cluster: &Cluster) -> LeaderEpoch {
    let registration = cluster.image().partition(&cluster.partition);
    registration.expect("it was created").leader_epoch
}

/// The values in all logs, after everything has settled.
fn settled_values(cluster: &mut Cluster) -> Vec<u32> {
    cluster.settle();
    cluster.check_converged();
    let replica = cluster.replica(0).expect("it runs");
    let records = node::records(&replica, replica.offsets().log_end);
    let values = records.into_iter().map(|(_, value)| value.parse());
    values.collect::<Result<_, _>>().expect("they are numbers")
}

#[test]
fn rule_18_nothing_is_acknowledged_or_committed_before_the_leader_has_flushed_it() {
    for acks in [Acks::All, Acks::Leader] {
        let (cluster, value) = with_follower_ahead(acks, false);
        assert!(!cluster.acked(value));
        for member in 0..3 {
            let replica = cluster.replica(member).expect("it runs");
            assert_eq!(replica.offsets().high_watermark.get(), 1);
        }
        cluster.flush(0);
        assert!(cluster.acked(value), "no follower has to answer again");
    }
}

#[test]
fn rule_18_a_new_session_keeps_what_the_leader_has_not_flushed_yet() {
    let (mut cluster, value) = with_follower_ahead(Acks::All, false);
    cluster.cut(0, 1);
    cluster.connect();
    for _ in 0..20 {
        (0..cluster.links()).for_each(|which| cluster.step_link(which));
        assert_eq!(flushed_ends(&cluster), [1, 2, 2]);
    }
    let next = cluster.produce(0, Acks::All).expect("it is accepted");
    assert_eq!(settled_values(&mut cluster), [0, value, next]);
}

#[test]
fn rule_18_the_offsets_of_refused_records_are_reused_in_the_next_epoch_only() {
    let (mut cluster, refused) = with_follower_ahead(Acks::All, true);
    let epoch = leader_epoch(&cluster);
    cluster.refuse_unflushed(0);
    assert!(cluster.failure(refused).is_some());
    for acks in [Acks::None, Acks::Leader, Acks::All] {
        assert_eq!(cluster.produce(0, acks), None, "the epoch is sealed");
    }
    // A new session voids the acknowledgements of node 2, so the leader cannot hand over.
    cluster.connect();
    (0..2).for_each(|_| cluster.step_link(1));
    assert!(cluster.tick());
    cluster.commit_proposal(0, true);
    cluster.commit_proposal(0, false);
    cluster.deliver_images();
    assert_eq!(cluster.leader(), Some(0));
    assert_eq!(
        leader_epoch(&cluster),
        epoch.next(),
        "once, despite the retry"
    );
    let next = cluster.produce(0, Acks::All).expect("it is accepted");
    cluster.flush(0);
    assert!(!cluster.acked(next), "node 1 has another record there");
    assert_eq!(settled_values(&mut cluster), [0, next]);
    assert!(cluster.acked(next));
}

#[test]
fn rule_18_a_follower_that_takes_over_commits_what_the_leader_refused() {
    let (mut cluster, refused) = with_follower_ahead(Acks::All, false);
    cluster.refuse_unflushed(0);
    assert_eq!(settled_values(&mut cluster), [0, refused]);
    assert_eq!(cluster.leader(), Some(1));
    assert!(cluster.failure(refused).is_some());
}

#[test]
fn rule_18_a_leader_that_is_alone_in_the_isr_by_now_gets_its_next_epoch() {
    let (mut cluster, _) = with_follower_ahead(Acks::All, true);
    let epoch = leader_epoch(&cluster);
    for member in 1..3 {
        cluster.crash(member, None);
        cluster.fence(member);
    }
    cluster.refuse_unflushed(0);
    cluster.deliver_images();
    assert!(cluster.tick());
    cluster.commit_proposals();
    assert_eq!(
        (cluster.isr(), leader_epoch(&cluster)),
        (vec![0], epoch.next())
    );
    let next = cluster.produce(0, Acks::All).expect("it is accepted");
    cluster.flush(0);
    assert!(cluster.acked(next));
    (1..3).for_each(|member| cluster.restart(member, false));
    assert_eq!(settled_values(&mut cluster), [0, next]);
}

#[test]
fn rule_18_a_disk_that_flaps_keeps_no_lagging_follower_in_the_isr() {
    let mut cluster = cluster_at(ClusterVersion::NEWEST, 1);
    cluster.crash(2, None);
    for _ in 0..4 {
        cluster.connect();
        replicate(&mut cluster);
        cluster.produce(0, Acks::Leader).expect("it is accepted");
        cluster.flush(0);
        cluster.produce(0, Acks::Leader).expect("it is accepted");
        cluster.refuse_unflushed(0);
        cluster.now += LAG_MAX / 2;
        assert!(cluster.tick());
        cluster.commit_proposals();
        if !cluster.isr().contains(&2) {
            return;
        }
    }
    panic!("node 2 has lagged for twice the limit");
}

#[test]
fn rule_18_a_leader_that_crashes_and_leads_again_has_its_followers_truncate() {
    let (mut cluster, _) = with_follower_ahead(Acks::All, false);
    cluster.crash(0, Some(1));
    cluster.restart(0, false);
    let registration = cluster.image().partition(&cluster.partition);
    assert_eq!(registration.and_then(|it| it.leader), Some(NodeId::new(0)));
    let next = cluster.produce(0, Acks::All).expect("it is accepted");
    assert_eq!(settled_values(&mut cluster), [0, next]);
}

#[test]
fn rule_18_before_cluster_version_4_followers_get_flushed_records_only() {
    let mut cluster = cluster_at(ClusterVersion::SECURITY, 2);
    let epoch = leader_epoch(&cluster);
    cluster.produce(0, Acks::All).expect("it is accepted");
    replicate(&mut cluster);
    assert_eq!(flushed_ends(&cluster), [1, 1, 1]);
    cluster.refuse_unflushed(0);
    let next = cluster.produce(0, Acks::All).expect("it is accepted");
    cluster.flush(0);
    assert_eq!(settled_values(&mut cluster), [0, next]);
    assert_eq!(leader_epoch(&cluster), epoch);
}
