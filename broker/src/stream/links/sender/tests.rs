//! Tests of single parts of the leader's end.

use chronik_base::ids::Offset;
use tokio::io::AsyncWriteExt;

use super::connect::FollowerConnection;
use super::outbound_link::OutboundLink;
use super::*;
use crate::stream::links::LinkTimeouts;
use crate::stream::links::codec;
use crate::stream::links::frame::{Frame, PartitionAck};
use crate::stream::links::frame_io::framed;
use crate::stream::links::testing::{
    CLUSTER, FakeLeaders, LeaderEvent, MemoryNetwork, identity, led_partition, session,
};
use crate::stream::replication::{FollowerOffsets, FollowerState};

/// What the lanes of node 1 share.
fn context(leaders: Arc<FakeLeaders>) -> Arc<SenderContext> {
    let local = identity(1, 5);
    let senders = WalSenders::new(WalSenderOptions {
        local_broker: LocalBroker {
            cluster: CLUSTER.to_owned(),
            node: local.node,
            directory: local.directory,
            epoch: local.epoch,
            timeouts: LinkTimeouts::default(),
        },
        network: Arc::new(MemoryNetwork::default()),
        leaders,
        images: watch::Sender::new(Arc::new(Image::empty(CLUSTER))).subscribe(),
        override_addresses: vec![],
        live_queue_bytes: 32 << 20,
        metrics: LinkMetrics::default(),
        live_lanes: Box::new(|_| 1),
        runtimes: vec![Handle::current()],
    });
    senders.context
}

#[tokio::test]
async fn answers_are_read_while_there_is_always_more_to_send() {
    let leaders = Arc::new(FakeLeaders::default());
    let (near, mut far) = tokio::io::duplex(1 << 10);
    // Takes each frame at once.
    let stream = tokio::io::join(near, tokio::io::sink());
    let (reader, writer) = framed(Box::new(stream));
    let follower = identity(2, 7);
    let connection = FollowerConnection {
        follower,
        reader,
        writer,
    };
    let budget = live_queue::QueueBudget::new(1 << 20);
    let mut link = OutboundLink::new(context(leaders.clone()), Lane::Live(0), connection, budget);
    for index in 0..10 {
        leaders.lead(index, &[2]);
        link.open_session(led_partition(index));
    }
    let state = FollowerState {
        epochs: vec![],
        local_start: Offset::FIRST,
        flushed_end: Offset::FIRST,
        high_watermark: None,
        starts_at_remote_end: false,
    };
    let ack = PartitionAck {
        session: session(0, 1),
        offsets: FollowerOffsets::flushed_to(Offset::FIRST),
    };
    let mut answers = bytes::BytesMut::new();
    for frame in [
        Frame::FollowerState(session(0, 1), state),
        Frame::Ready(session(0, 1)),
        Frame::Ack(vec![ack]),
    ] {
        assert_eq!(codec::encode(&frame, &mut answers), None);
    }
    far.write_all(&answers).await.expect("the link is open");
    for _ in 0..2 {
        link.run_once().await.expect("the link is open");
    }
    assert_eq!(leaders.events(), [LeaderEvent::Acked(0, 2, 0)]);
}

#[tokio::test]
async fn a_follower_that_is_not_reached_is_reported_with_each_address() {
    let context = context(Arc::default());
    let addresses = ["10.0.0.2:9291", "10.0.0.3:9291"].map(str::to_owned);
    let connected = context.connect(NodeId::new(2), &addresses, Lane::Live(0));
    let error = connected.await.err().expect("nobody listens there");
    assert_eq!(
        error.to_string(),
        "10.0.0.2:9291: connection failed: connection refused; \
         10.0.0.3:9291: connection failed: connection refused"
    );
}
