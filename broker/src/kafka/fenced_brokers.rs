//! Avoids a bug of librdkafka 2.10 to 2.16 at least (its issues 5511 and 5456). It ends the thread
//! of a broker that Metadata no longer lists, but keeps that broker as the coordinator of a group.
//! `send_offsets_to_transaction` then waits for it without a timeout.
//!
//! So librdkafka's producers are told of a fenced broker for a while longer, as the leader of
//! nothing. Other clients are not: admin clients ask all listed brokers for their groups, and
//! clients that have just started may connect to any of them.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::time::Duration;

use kafka_wire::ApiVersionsRequest;
use parking_lot::Mutex;

use crate::ids::NodeId;
use crate::io::clock::Clock;
use crate::metadata::{Image, MetadataPlane};

/// For how long a fenced broker is listed. If its machine has vanished, a producer notices that and
/// asks for metadata only after `socket.timeout.ms`, which is a minute by default.
const LISTING_TIME: Duration = Duration::from_mins(2);

/// Whether the client is librdkafka. Its bindings replace the name, and most of them have
/// librdkafka's version in their own.
pub(super) fn is_librdkafka(request: &ApiVersionsRequest) -> bool {
    let name = request.client_software_name.as_str();
    name.contains("rdkafka")
        || name.starts_with("confluent-kafka")
        || request.client_software_version.contains("rdkafka")
}

/// The brokers that this node has seen alive, each with the time since which it is fenced.
#[derive(Debug, Default)]
pub struct FencedBrokers(Mutex<BTreeMap<NodeId, Option<Duration>>>);

impl FencedBrokers {
    pub(super) async fn follow(
        &self,
        metadata: &dyn MetadataPlane,
        clock: &dyn Clock,
    ) -> Infallible {
        let mut images = metadata.subscribe();
        images.mark_changed();
        while images.changed().await.is_ok() {
            let image = images.borrow_and_update().clone();
            self.update(&image, clock.monotonic());
        }
        // The metadata plane has stopped, so the node is stopping too.
        std::future::pending().await
    }

    pub(super) fn update(&self, image: &Image, now: Duration) {
        let mut brokers = self.0.lock();
        brokers.retain(|id, _| image.node(*id).is_some());
        for node in image.nodes() {
            if !node.fenced {
                brokers.insert(node.id, None);
            } else if let Some(since) = brokers.get_mut(&node.id) {
                since.get_or_insert(now);
            }
        }
    }

    /// The brokers that are listed even if they are fenced. It includes those that were alive at the
    /// last update, because a request may see a new image first.
    pub(super) fn recently_alive(&self, now: Duration) -> Vec<NodeId> {
        let is_recent = |since: Duration| now < since + LISTING_TIME;
        let brokers = self.0.lock();
        let recent = brokers.iter().filter(|(_, it)| it.is_none_or(is_recent));
        recent.map(|(id, _)| *id).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::kafka::test_controller::TestController;
    use crate::message;
    use crate::metadata::Command;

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
    async fn each_fencing_that_this_node_sees_begins_a_limited_time() {
        let controller = TestController::new(&[]);
        let node = NodeId::FIRST;
        let epoch = controller.image().node(node).expect("registered").epoch;
        let brokers = FencedBrokers::default();
        for start in [Duration::ZERO, 5 * LISTING_TIME] {
            brokers.update(&controller.image(), start);
            controller.apply(Command::FenceNode { node, epoch }).await;
            let fenced_at = start + LISTING_TIME;
            assert_eq!(brokers.recently_alive(fenced_at), [node]);
            for now in [fenced_at, fenced_at + LISTING_TIME / 2] {
                brokers.update(&controller.image(), now);
                assert_eq!(brokers.recently_alive(now), [node]);
            }
            assert_eq!(brokers.recently_alive(fenced_at + LISTING_TIME), []);

            let restarted = FencedBrokers::default();
            restarted.update(&controller.image(), fenced_at);
            assert_eq!(restarted.recently_alive(fenced_at), []);
            controller.apply(Command::UnfenceNode { node, epoch }).await;
        }
    }
}
