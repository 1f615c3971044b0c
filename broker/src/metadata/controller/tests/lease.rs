//! Tests of when a node may rely on being the leader of its partitions.

use tokio::time::Instant;

use super::stalled_disks::{StaleImage, TestDisk};
use super::*;

/// Each node gives the same reply to every heartbeat. Those without one refuse connections.
struct FixedReplies(BTreeMap<i32, HeartbeatReply>);

impl HeartbeatLink for FixedReplies {
    fn send<'a>(&'a self, to: NodeId, _: &'a Heartbeat) -> HeartbeatFuture<'a> {
        match self.0.get(&to.get()) {
            Some(reply) => Box::pin(std::future::ready(Ok(reply.clone()))),
            None => Box::pin(std::future::pending()),
        }
    }
}

impl NodeProber for FixedReplies {
    fn probe_node<'a>(&'a self, _: &'a Node) -> ProbeFuture<'a> {
        Box::pin(std::future::ready(ProbeResult::Refused))
    }
}

fn alive(fenced: bool) -> HeartbeatReply {
    HeartbeatReply::Alive {
        fenced,
        degraded: false,
        reads_disk_state: true,
        full_disks: FullDisks::new(),
        broken_links: BrokenLinks::new(),
        clocks: ClockReport::default(),
    }
}

fn follower(leader: Option<i32>, fenced: bool) -> HeartbeatReply {
    let leader = leader.map(NodeId::new);
    HeartbeatReply::NotLeader { leader, fenced }
}

/// Whether node 1, which takes node 0 for the controller, has a lease at any time after a few seconds.
async fn has_lease(voters: &[i32], replies: &[(i32, HeartbeatReply)], is_enabled: bool) -> bool {
    let mut cluster = Cluster::of(3);
    cluster.set_voters(voters);
    let link = Arc::new(FixedReplies(replies.iter().cloned().collect()));
    let (sender, health) = (node(1), TestDisk::default());
    let options = ControllerOptions {
        health_enable: is_enabled,
        ..ControllerOptions::default()
    };
    let heartbeats = send_heartbeats(
        Arc::new(StaleImage(cluster.image())),
        link.clone(),
        &*link,
        (&sender, cluster.epoch(1)),
        &options,
        &health,
    );
    let ended = tokio::time::timeout(Duration::from_secs(4), heartbeats).await;
    assert!(ended.is_err());
    let (end, left) = *health.lease.lock();
    assert!(end.is_none_or(|end| end < Instant::now() + options.probe_after));
    end.is_none() || !left.is_zero()
}

#[tokio::test(start_paused = true)]
async fn a_node_has_a_lease_only_while_no_other_can_have_taken_over() {
    let (three, two): (&[i32], &[i32]) = (&[0, 1, 2], &[0, 1]);
    for (name, voters, replies, expected) in [
        ("well", three, vec![(0, alive(false))], true),
        ("fenced", three, vec![(0, alive(true))], false),
        ("the others refuse connections", three, vec![], false),
        ("no majority without it", two, vec![], true),
        (
            "no controller",
            three,
            vec![(2, follower(None, false))],
            true,
        ),
        (
            "a peer knows of its fence",
            three,
            vec![(2, follower(None, true))],
            false,
        ),
        (
            "a peer has a controller",
            three,
            vec![(2, follower(Some(0), false))],
            false,
        ),
    ] {
        assert_eq!(has_lease(voters, &replies, true).await, expected, "{name}");
    }
    assert!(has_lease(three, &[], false).await, "it is turned off");
}

#[test]
fn a_controller_counts_from_its_last_contact_with_a_majority() {
    use crate::metadata::{PeerStatus, RaftRole, RaftStatus};
    let mut cluster = Cluster::of(4);
    cluster.set_voters(&[0, 1, 2]);
    let silence = |silences_ms: &[Option<u64>]| {
        let peer = |(id, ms): (i32, &Option<u64>)| PeerStatus {
            node: NodeId::new(id),
            matched: 0,
            receives_snapshot: false,
            since_contact: ms.map(Duration::from_millis),
            since_caught_up: None,
        };
        let status = RaftStatus {
            role: RaftRole::Leader,
            term: 1,
            leader: Some(NodeId::FIRST),
            committed: 0,
            applied: 0,
            last_index: 0,
            peers: (0..).zip(silences_ms).map(peer).collect(),
        };
        status.quorum_silence(&cluster.image())
    };
    let learner = Some(0);
    assert_eq!(silence(&[Some(0), None, Some(50), learner]).as_millis(), 50);
    assert_eq!(
        silence(&[Some(0), Some(900), Some(700), learner]).as_millis(),
        700
    );
    assert_eq!(silence(&[]), Duration::MAX);
}
