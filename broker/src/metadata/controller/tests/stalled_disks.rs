//! Tests of nodes whose disks stall.

use super::*;
use crate::metadata::heartbeat::DiskState::{Recovering, Slow, Stalled, Working};
use crate::metadata::heartbeat::{LinkReport, SyncReport};

#[derive(Default)]
pub(super) struct TestDisk {
    state: Mutex<DiskState>,
    is_fenced: AtomicBool,
    /// The end of the last lease, and how much of it was left when it began.
    pub(super) lease: Mutex<(Option<tokio::time::Instant>, Duration)>,
}

impl LocalHealth for TestDisk {
    fn is_disk_full(&self) -> bool {
        false
    }

    fn disk_state(&self) -> DiskState {
        *self.state.lock()
    }

    fn sync_times(&self) -> Option<SyncReport> {
        None
    }

    fn links(&self) -> Option<LinkReport> {
        None
    }

    fn has_links(&self) -> bool {
        false
    }

    fn set_standing(&self, is_fenced: bool, _: Option<Isolation>) {
        self.is_fenced.store(is_fenced, Ordering::Relaxed);
    }

    fn set_lease(&self, end: Option<tokio::time::Instant>) {
        let left = end.map_or_default(|end| end - tokio::time::Instant::now());
        *self.lease.lock() = (end, left);
    }
}

pub(super) struct SilentNodes;

impl NodeProber for SilentNodes {
    fn probe_node<'a>(&'a self, _: &'a Node) -> ProbeFuture<'a> {
        Box::pin(std::future::pending())
    }
}

impl ControllerHarness {
    pub(super) fn with_replicas(replicas: &[i32]) -> Self {
        let mut cluster = Cluster::of(3);
        cluster.create("t", 1, &[replicas], 1);
        let mut harness = Self::new(cluster);
        harness.probe_results = (0..3).map(|id| (id, ProbeResult::Answered)).collect();
        harness
    }

    /// Lets 50 ms pass. The first nodes report these states, and the others are silent.
    fn report(&mut self, states: &[DiskState]) {
        self.now += ms(50);
        for (id, &disk) in (0..).zip(states) {
            let heartbeat = Heartbeat {
                epoch: self.cluster.epoch(id),
                applied: self.cluster.image().index(),
                disk,
                ..heartbeat(id)
            };
            self.controller.heartbeat(&heartbeat, self.now);
        }
    }

    fn pass_with(&mut self, time_ms: u64, states: &[DiskState]) {
        for _ in 0..time_ms / 50 {
            self.report(states);
            self.run_until_idle();
        }
    }
}

#[test]
fn a_stalled_node_is_fenced_until_its_disk_has_recovered() {
    for id in 0..3 {
        let mut harness = ControllerHarness::with_replicas(&[1, 2, 0]);
        let mut fenced_after = |time_ms, state| {
            let mut states = [Working; 3];
            states[id as usize] = state;
            harness.pass_with(time_ms, &states);
            harness.fenced(id)
        };
        assert!(!fenced_after(60_000, Slow));
        assert!(!fenced_after(400, Stalled), "it may end in a moment");
        assert!(!fenced_after(1_000, Recovering));
        assert!(fenced_after(600, Stalled));
        assert!(fenced_after(60_000, Stalled));
        assert!(fenced_after(60_000, Recovering));
        assert!(!fenced_after(50, Working));
        assert_eq!(harness.proposed.len(), 4, "two checks, a fence, its end");
    }
}

#[test]
fn a_stalled_node_keeps_its_partitions_if_no_other_can_take_one() {
    let cases: [(&[i32], _); 3] = [
        (&[1], [Working, Stalled, Working]),
        (&[1, 2], [Working, Stalled, Slow]),
        (&[1, 2], [Stalled; 3]),
    ];
    for (replicas, states) in cases {
        let mut harness = ControllerHarness::with_replicas(replicas);
        harness.pass_with(60_000, &states);
        assert_eq!(harness.proposed, [], "{replicas:?} {states:?}");
    }
}

#[test]
fn a_stalled_node_without_replicas_is_fenced() {
    let mut harness = ControllerHarness::with_replicas(&[0]);
    harness.pass_with(1_000, &[Working, Stalled, Working]);
    assert!(harness.fenced(1));
}

#[test]
fn a_stall_that_has_also_held_up_the_raft_log_fences_nobody() {
    for (stall_ms, later_ms) in [(3_000, 2_500), (20_000, 4_000)] {
        let mut harness = ControllerHarness::with_replicas(&[1, 2, 0]);
        harness.run_until_idle();
        // The other nodes are idle, and so have noticed nothing.
        let states = [Working, Stalled, Working];
        let mut actions = Vec::new();
        for _ in 0..stall_ms / 50 {
            harness.report(&states);
            actions.extend(harness.controller.next_actions(harness.now));
        }
        let [ControllerAction::Propose(task, _)] = actions[..] else {
            panic!("{actions:?}");
        };
        assert_eq!(task, ControllerTask::CheckQuorum(NodeId::new(1)));
        harness.controller.on_proposal_finished(task, harness.now);
        harness.pass_with(later_ms, &states);
        assert!(!harness.fenced(1), "its disk may return a little later");
        harness.pass_with(2_000, &states);
        assert!(harness.fenced(1));
    }
}

#[test]
fn a_controller_that_waits_for_its_disk_fences_only_the_dead() {
    let mut harness = ControllerHarness::with_replicas(&[1, 2, 0]);
    harness.probe_results.remove(&2);
    harness.pass_with(20_000, &[Slow]);
    assert!(!harness.fenced(1) && harness.fenced(2));
    harness.pass_with(1_000, &[Working]);
    assert!(!harness.fenced(1), "it needs time to find the controller");
}

/// Node 2 is a controller of 0.2, of which the sender's Raft node knows nothing. It records when it
/// has received which index.
#[derive(Default)]
struct EarlierController(Mutex<Vec<(tokio::time::Instant, u64)>>);

impl HeartbeatLink for EarlierController {
    fn send<'a>(&'a self, to: NodeId, heartbeat: &'a Heartbeat) -> HeartbeatFuture<'a> {
        let mut received = self.0.lock();
        let reply = if to == NodeId::new(2) {
            received.push((tokio::time::Instant::now(), heartbeat.applied));
            let max_silence = ControllerOptions::default().max_silence;
            HeartbeatReply::Alive {
                fenced: received
                    .windows(2)
                    .any(|it| it[1].0 - it[0].0 > max_silence),
                degraded: false,
                full_disks: FullDisks::new(),
                broken_links: BrokenLinks::new(),
                reads_disk_state: false,
                clocks: ClockReport::default(),
            }
        } else {
            HeartbeatReply::NotLeader {
                leader: None,
                fenced: false,
            }
        };
        Box::pin(std::future::ready(Ok(reply)))
    }
}

#[tokio::test(start_paused = true)]
async fn a_stalled_node_finds_a_controller_of_an_earlier_release_and_gets_itself_fenced() {
    let mut cluster = Cluster::of(3);
    cluster.set_voters(&[0, 1, 2]);
    let plane = Arc::new(StaleImage(cluster.image()));
    let (link, disk) = (Arc::new(EarlierController::default()), TestDisk::default());
    *disk.state.lock() = Stalled;
    let (sender, options) = (node(1), ControllerOptions::default());
    let heartbeats = send_heartbeats(
        plane,
        link.clone(),
        &SilentNodes,
        (&sender, cluster.epoch(1)),
        &options,
        &disk,
    );
    let ended = tokio::time::timeout(Duration::from_secs(8), heartbeats).await;
    assert!(ended.is_err() && disk.is_fenced.load(Ordering::Relaxed));
    let received = link.0.lock();
    assert!(received.len() > 3, "the heartbeats go on");
    assert!(
        received.iter().all(|(_, applied)| *applied == 0),
        "it must not be unfenced"
    );
}

/// The metadata plane of a node whose Raft log waits for the disk.
pub(super) struct StaleImage(pub(super) Arc<Image>);

impl MetadataPlane for StaleImage {
    fn image(&self) -> Arc<Image> {
        self.0.clone()
    }

    fn subscribe(&self) -> watch::Receiver<Arc<Image>> {
        watch::channel(self.image()).1
    }

    fn propose(&self, _: Command) -> Proposal<'_> {
        Box::pin(std::future::pending())
    }

    fn propose_in(&self, _: u64, command: Command) -> Proposal<'_> {
        self.propose(command)
    }

    fn leader(&self) -> Option<NodeId> {
        Some(NodeId::FIRST)
    }
}
