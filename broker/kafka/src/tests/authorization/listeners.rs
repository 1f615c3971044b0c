//! The addresses of brokers, as the clients of each listener get them.

use chronik_base::ids::{NodeId, TopicId};
use chronik_core::metadata::testing::node;
use chronik_core::metadata::{Endpoint, NewTopic};
use chronik_protocol::message;
use kafka_wire::*;

use super::requests::Requests;
use super::*;

/// Node 0 has the listeners IN and OUT. Node 1 has only IN, and leads `far` and the offsets.
fn with_two_listeners() -> TestBroker {
    let test = TestBroker::start();
    test.node.command(Command::RegisterNode {
        node: node(1),
        acked_may_be_lost: false,
    });
    for (id, names) in [(0, &["IN", "OUT"][..]), (1, &["IN"])] {
        let node = NodeId::new(id);
        let endpoint = |name| Endpoint {
            host: format!("{name}{id}"),
            port: 1,
        };
        test.node.command(Command::SetEndpoints {
            awaits_addresses: false,
            node,
            epoch: test.broker.metadata.image().node(node).unwrap().epoch,
            endpoints: names
                .iter()
                .map(|&name| (name.into(), endpoint(name)))
                .collect(),
        });
    }
    for (name, id) in [("far", 1), (OFFSETS_TOPIC, 2)] {
        test.node.command(Command::CreateTopic(NewTopic {
            name: name.to_owned(),
            id: TopicId::from_bytes([id; 16]).unwrap(),
            assignment: vec![vec![NodeId::new(1)]],
            configs: Vec::new(),
        }));
    }
    test
}

#[tokio::test]
async fn each_listener_has_its_own_addresses_and_omits_brokers_that_lack_it() {
    let test = with_two_listeners();
    let topic_id = Uuid::from_bytes([1; 16]);
    for (name, brokers, leader) in [
        ("IN", &["IN0", "IN1"][..], &["IN1"][..]),
        ("OUT", &["OUT0"], &[]),
    ] {
        let listener = ListenerId {
            name: Some(name.into()),
            is_first: name == "IN",
        };
        let client = Client::new(&test, "alice", listener);
        let unless_reachable = |code: i16| Vec::from_iter(leader.is_empty().then_some(code));

        let response = client.call(12, Requests::metadata(&["far"])).await;
        assert_eq!(
            response
                .brokers
                .iter()
                .map(|it| it.host.as_str())
                .collect::<Vec<_>>(),
            brokers
        );
        assert_eq!(errors(&response), unless_reachable(72));
        assert_eq!(
            client.errors(5, Requests::metadata(&["far"])).await,
            unless_reachable(5)
        );
        let response = client.call(2, DescribeClusterRequest::default()).await;
        assert_eq!(
            response
                .brokers
                .iter()
                .map(|it| it.host.as_str())
                .collect::<Vec<_>>(),
            brokers
        );
        let response = client
            .call(3, message!(FindCoordinatorRequest { key: "g".into() }))
            .await;
        assert_eq!(errors(&response), unless_reachable(15));
        assert_eq!(response.host.as_str(), leader.concat());

        let requests = |version| Requests { version, topic_id };
        let response = client.call(13, requests(13).produce(batch(1))).await;
        assert_eq!(
            response
                .node_endpoints
                .iter()
                .map(|it| it.host.as_str())
                .collect::<Vec<_>>(),
            leader
        );
        let response = client.call(18, requests(18).fetch()).await;
        assert_eq!(
            response
                .node_endpoints
                .iter()
                .map(|it| it.host.as_str())
                .collect::<Vec<_>>(),
            leader
        );
        let response = client.call(2, requests(2).share_fetch(0)).await;
        assert_eq!(
            response
                .node_endpoints
                .iter()
                .map(|it| it.host.as_str())
                .collect::<Vec<_>>(),
            leader
        );
        let response = client.call(1, requests(1).share_acknowledge()).await;
        assert_eq!(
            response
                .node_endpoints
                .iter()
                .map(|it| it.host.as_str())
                .collect::<Vec<_>>(),
            leader
        );
    }
}
