//! Replicas of a tiered topic. There is no store: an upload is only its record in the metadata.

use chronik_base::ids::Offset;

use super::Cluster;
use crate::log::{LogConfig, TieringConfig};
use crate::metadata::testing::claim_commands;
use crate::metadata::{
    ClusterVersion, Command, ManifestLocation, ObjectId, RemoteChange, RemoteCommit, RemoteLog,
    Timeline,
};
use crate::stream::Acks;

impl Cluster {
    /// Three nodes that own a store, and a topic with these settings.
    pub(super) fn with_store(min_insync: usize, tiering: TieringConfig) -> Self {
        let config = LogConfig {
            segment_bytes: 300,
            index_interval_bytes: 100,
            retention_ms: None,
            tiering,
            ..LogConfig::default()
        };
        let mut cluster = Self::with_config(ClusterVersion::NEWEST, 3, min_insync, 1, &config);
        for command in claim_commands() {
            cluster.command(command);
        }
        cluster
    }

    /// With a topic whose sealed segments go as soon as they are uploaded.
    pub(super) fn tiered(min_insync: usize, starts_at_remote_end: bool) -> Self {
        let tiering = TieringConfig {
            is_tiered: true,
            local_retention_bytes: Some(1),
            starts_at_remote_end,
            ..TieringConfig::default()
        };
        Self::with_store(min_insync, tiering)
    }

    pub(super) fn remote_log(&self) -> RemoteLog {
        let remote = self.image().remote_log(&self.partition);
        remote.copied().unwrap_or(RemoteLog::EMPTY)
    }

    /// Commits a change in the name of a node's newest leader epoch.
    pub(super) fn commit_remote(&mut self, member: usize, change: RemoteChange) {
        let registration = self.images[self.members[member].image_at].partition(&self.partition);
        let commit = RemoteCommit {
            partition: self.partition,
            leader_epoch: registration.expect("it was created").leader_epoch,
            change,
        };
        self.command(Command::CommitRemoteLogs(vec![commit]));
    }

    /// Uploads what is committed, if the node thinks that it leads.
    pub(super) fn upload(&mut self, member: usize) {
        let Some(replica) = self.replica(member) else {
            return;
        };
        let (offsets, before) = (replica.offsets(), self.remote_log());
        let end = offsets.last_stable;
        let Some(leader_epoch) = replica.led_epoch().filter(|_| end > before.next_offset()) else {
            return;
        };
        let object = ObjectId {
            timeline: Timeline::FIRST,
            leader_epoch,
            sequence: self.images.len() as u64,
            slot: None,
        };
        let log = RemoteLog {
            log_start: offsets.log_start,
            end,
            last_epoch: replica.log().epoch_at(Offset::new(end.get() - 1)),
            bytes: 1,
            manifest: Some(ManifestLocation {
                object,
                position: 0,
                len: 1,
            }),
        };
        let previous = before.manifest_object();
        self.commit_remote(member, RemoteChange::Upload { previous, log });
    }

    /// Checks that what has left a disk is in the store.
    pub(super) fn check_local_starts(&self) {
        for replica in (0..self.members.len()).filter_map(|member| self.replica(member)) {
            let offsets = replica.offsets();
            let limit = self.remote_log().end.max(offsets.log_start);
            assert!(offsets.local_start <= limit, "{offsets:?}");
        }
    }

    /// Appends so many records at the leader, and lets them be committed.
    pub(super) fn commit_records(&mut self, count: usize) {
        self.run(5);
        let leader = self.leader().expect("there is a leader");
        for _ in 0..count {
            self.produce(leader, Acks::All).expect("it is accepted");
        }
        self.settle();
    }

    /// The log start and the local start of a node.
    pub(super) fn starts(&self, member: usize) -> (i64, i64) {
        let offsets = self.replica(member).expect("it runs").offsets();
        (offsets.log_start.get(), offsets.local_start.get())
    }
}

/// Node 0 leads, and has 8..12 on its disk. The store has 0..10. Node 2 had 0..2, and is down.
fn without_node_2(starts_at_remote_end: bool) -> Cluster {
    let mut cluster = Cluster::tiered(2, starts_at_remote_end);
    cluster.commit_records(2);
    cluster.crash(2, None);
    cluster.fence(2);
    cluster.commit_records(8);
    cluster.upload(0);
    cluster.commit_records(2);
    cluster.members[0].apply_retention();
    assert_eq!(cluster.starts(0), (0, 8));
    cluster
}

#[test]
fn rule_19_a_follower_below_the_local_start_begins_there_or_at_the_remote_end() {
    for (starts_at_remote_end, start) in [(false, 8), (true, 10)] {
        for wiped in [false, true] {
            let mut cluster = without_node_2(starts_at_remote_end);
            cluster.restart(2, wiped);
            cluster.settle();
            cluster.check_converged();
            assert_eq!(cluster.starts(2), (0, start));
            assert_eq!(cluster.starts(1), (0, 0), "a follower that keeps up");
        }
    }
}

#[test]
fn rule_19_a_follower_with_records_that_the_leader_can_continue_keeps_them() {
    let mut cluster = without_node_2(true);
    cluster.fence(0);
    cluster.crash(0, None);
    cluster.restart(2, false);
    cluster.settle();
    assert_eq!(cluster.leader(), Some(1));
    assert_eq!((cluster.starts(2), cluster.isr()), ((0, 0), vec![1, 2]));
}

#[test]
fn rule_19_a_follower_waits_until_its_image_shows_the_upload() {
    let mut cluster = without_node_2(true);
    cluster.restart(2, true);
    cluster.upload(0);
    cluster.deliver_image(0, 100);
    for _ in 0..10 {
        cluster.connect();
        (0..cluster.links()).for_each(|which| cluster.step_link(which));
    }
    assert_eq!(cluster.starts(2), (0, 0));
    cluster.settle();
    assert_eq!(cluster.starts(2), (0, 12));
    cluster.check_converged();
}

#[test]
fn rule_19_a_replica_that_began_above_the_log_start_leads_with_the_whole_log() {
    let mut cluster = without_node_2(true);
    cluster.restart(2, true);
    cluster.settle();
    cluster.crash(2, Some(1));
    cluster.restart(2, false);
    cluster.settle();
    for member in [0, 1] {
        cluster.crash(member, None);
        cluster.fence(member);
    }
    cluster.restart(1, true);
    cluster.settle();
    assert_eq!(cluster.leader(), Some(2));
    assert_eq!([cluster.starts(1), cluster.starts(2)], [(0, 10); 2]);
}

#[test]
fn a_committed_log_start_reaches_the_low_watermark_without_a_tick() {
    let mut cluster = without_node_2(false);
    cluster.commit_remote(0, RemoteChange::LogStart(Offset::new(5)));
    cluster.deliver_images();
    assert_eq!([cluster.starts(0), cluster.starts(1)], [(5, 8), (5, 5)]);
    for _ in 0..3 {
        (0..cluster.links()).for_each(|which| cluster.step_link(which));
    }
    let leader = cluster.replica(0).expect("it runs");
    let low_watermark = leader.low_watermark(|node| node.get() != 2);
    assert_eq!(low_watermark.expect("it leads"), Offset::new(5));
}
