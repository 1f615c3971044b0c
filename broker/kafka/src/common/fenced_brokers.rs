//! Avoids a bug of librdkafka 2.10 to 2.16 at least (its issues 5511 and 5456). It ends the thread
//! of a broker that Metadata no longer lists, but keeps that broker as the coordinator of a group.
//! `send_offsets_to_transaction` then waits for it without a timeout.
//!
//! So librdkafka's producers are told of a fenced broker for a while longer, as the leader of
//! nothing. Other clients are not: admin clients ask all listed brokers for their groups, and
//! clients that have just started may connect to any of them.
//!
//! A broker that is silent is not listed. Its clients still have connections to it, and while it is
//! listed they would wait for their requests until `socket.timeout.ms`, a minute by default.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use chronik_base::ids::NodeId;
use chronik_base::io::clock::Clock;
use chronik_core::metadata::controller::{NodeProber, ProbeResult};
use chronik_core::metadata::{Image, MetadataPlane};
use futures::future::join_all;
use kafka_wire::ApiVersionsRequest;
use tokio::sync::watch;
use tokio::time::timeout;

/// For how long a fenced broker is listed.
const LISTING_TIME: Duration = Duration::from_secs(30);
/// A machine refuses a connection within a round trip.
const PROBE_TIMEOUT: Duration = Duration::from_millis(100);

/// Whether the client is librdkafka. Its bindings replace the name, and most of them have
/// librdkafka's version in their own.
pub(crate) fn is_librdkafka(request: &ApiVersionsRequest) -> bool {
    let name = request.client_software_name.as_str();
    name.contains("rdkafka")
        || name.starts_with("confluent-kafka")
        || request.client_software_version.contains("rdkafka")
}

pub struct FencedBrokers {
    /// The brokers that this node has seen alive, each with the time since which it is fenced.
    known: watch::Sender<BTreeMap<NodeId, Option<Duration>>>,
    prober: Arc<dyn NodeProber>,
}

impl FencedBrokers {
    pub fn new(prober: Arc<dyn NodeProber>) -> Self {
        Self {
            known: watch::Sender::default(),
            prober,
        }
    }

    /// Each probe has this result.
    #[cfg(any(test, feature = "testing"))]
    pub(crate) fn probing_as(result: ProbeResult) -> Self {
        struct Fixed(ProbeResult);

        impl NodeProber for Fixed {
            fn probe_node<'a>(
                &'a self,
                _: &'a chronik_core::metadata::Node,
            ) -> chronik_core::metadata::controller::ProbeFuture<'a> {
                Box::pin(std::future::ready(self.0))
            }
        }

        Self::new(Arc::new(Fixed(result)))
    }

    pub(crate) async fn follow(
        &self,
        metadata: &dyn MetadataPlane,
        clock: &dyn Clock,
    ) -> Infallible {
        let mut images = metadata.subscribe();
        images.mark_changed();
        while images.changed().await.is_ok() {
            let image = images.borrow_and_update().clone();
            self.update(&image, clock.monotonic()).await;
        }
        // The metadata plane has stopped, so the node is stopping too.
        std::future::pending().await
    }

    pub(crate) async fn update(&self, image: &Image, now: Duration) {
        let mut newly_fenced = Vec::new();
        self.known.send_modify(|brokers| {
            brokers.retain(|id, _| image.node(*id).is_some());
            for node in image.nodes() {
                if !node.fenced {
                    brokers.insert(node.id, None);
                } else if brokers.get(&node.id) == Some(&None) {
                    newly_fenced.push(node);
                }
            }
        });
        let probes = newly_fenced.iter().map(|node| self.prober.probe_node(node));
        let probes: Vec<_> = probes.map(|it| timeout(PROBE_TIMEOUT, it)).collect();
        let results = join_all(probes).await;
        self.known.send_modify(|brokers| {
            for (node, result) in newly_fenced.iter().zip(results) {
                if matches!(result, Ok(ProbeResult::Silent) | Err(_)) {
                    brokers.remove(&node.id);
                } else {
                    brokers.insert(node.id, Some(now));
                }
            }
        });
    }

    /// Waits until the brokers that are fenced in this image have been probed. A client that has got
    /// new leaders may not retry, so its first answer must be right.
    pub(crate) async fn wait_for_probes(&self, image: &Image) {
        let is_fenced = |id: &NodeId| image.node(*id).is_some_and(|node| node.fenced);
        let mut known = self.known.subscribe();
        let probed = known.wait_for(|brokers| {
            let mut brokers = brokers.iter();
            brokers.all(|(id, since)| since.is_some() || !is_fenced(id))
        });
        // The broker may be back already, in a newer image. Then it is listed.
        let _ = timeout(2 * PROBE_TIMEOUT, probed).await;
    }

    /// The brokers that are listed even if they are fenced. It includes those that were alive at the
    /// last update, because a request may see a new image first.
    pub(crate) fn recently_alive(&self, now: Duration) -> Vec<NodeId> {
        let is_recent = |since: Duration| now < since + LISTING_TIME;
        let brokers = self.known.borrow();
        let recent = brokers.iter().filter(|(_, it)| it.is_none_or(is_recent));
        recent.map(|(id, _)| *id).collect()
    }
}

#[cfg(test)]
mod tests {
    use chronik_core::metadata::Command;
    use chronik_protocol::message;

    use super::*;
    use crate::test_controller::TestController;

    #[test]
    fn librdkafka_is_recognised_in_its_bindings() {
        for (name, version, expected) in [
            ("librdkafka", "2.12.1", true),
            ("confluent-kafka-dotnet", "2.12.0", true),
            ("waterdrop", "v2.8.0-rdkafka-ruby-v0.22.0", true),
            ("apache-kafka-java", "4.4.0", false),
            ("kgo", "v1.22.2", false),
            ("", "", false),
        ] {
            let request = message!(ApiVersionsRequest {
                client_software_name: name.into(),
                client_software_version: version.into(),
            });
            assert_eq!(is_librdkafka(&request), expected, "{name}");
        }
    }

    #[tokio::test]
    async fn a_silent_broker_is_not_listed() {
        let controller = TestController::new(&[]);
        let node = NodeId::FIRST;
        let epoch = controller.image().node(node).expect("registered").epoch;
        let brokers = FencedBrokers::probing_as(ProbeResult::Silent);
        brokers.update(&controller.image(), Duration::ZERO).await;
        controller.apply(Command::FenceNode { node, epoch }).await;
        for _ in 0..2 {
            brokers.update(&controller.image(), Duration::ZERO).await;
            assert_eq!(brokers.recently_alive(Duration::ZERO), []);
        }
    }

    #[tokio::test]
    async fn each_fencing_that_this_node_sees_begins_a_limited_time() {
        let controller = TestController::new(&[]);
        let node = NodeId::FIRST;
        let epoch = controller.image().node(node).expect("registered").epoch;
        let brokers = FencedBrokers::probing_as(ProbeResult::Refused);
        for start in [Duration::ZERO, 5 * LISTING_TIME] {
            brokers.update(&controller.image(), start).await;
            controller.apply(Command::FenceNode { node, epoch }).await;
            let fenced_at = start + LISTING_TIME;
            assert_eq!(brokers.recently_alive(fenced_at), [node]);
            for now in [fenced_at, fenced_at + LISTING_TIME / 2] {
                brokers.update(&controller.image(), now).await;
                assert_eq!(brokers.recently_alive(now), [node]);
            }
            assert_eq!(brokers.recently_alive(fenced_at + LISTING_TIME), []);

            let restarted = FencedBrokers::probing_as(ProbeResult::Refused);
            restarted.update(&controller.image(), fenced_at).await;
            assert_eq!(restarted.recently_alive(fenced_at), []);
            controller.apply(Command::UnfenceNode { node, epoch }).await;
        }
    }
}
