//! DescribeTopicPartitions (KIP-966): describes topics in pages of partitions.

use std::collections::BTreeSet;

use chronik_base::ids::NodeId;
use chronik_base::security::acl::AclOperation;
use chronik_base::security::authorizer::Resource;
use chronik_core::metadata::PartitionRegistration;
use chronik_protocol::message;
use chronik_protocol::{ErrorCode, StrBytes, Uuid};
use kafka_wire::describe_topic_partitions_response::{
    Cursor, DescribeTopicPartitionsResponsePartition, DescribeTopicPartitionsResponseTopic,
};
use kafka_wire::{DescribeTopicPartitionsRequest, DescribeTopicPartitionsResponse};

use crate::RequestContext;
use crate::authorization::Access;
use crate::common::listener_view::ListenerView;
use crate::common::topics::{check_name, is_internal};

pub async fn handle(
    context: &RequestContext,
    request: DescribeTopicPartitionsRequest,
) -> DescribeTopicPartitionsResponse {
    let image = context.broker.metadata.image();
    let settings = context.broker.settings.broker(&image);
    let limit = settings.max_request_partition_size_limit;
    respond(
        context.access(),
        ListenerView::new(context, &image),
        &request,
        limit,
    )
}

fn respond(
    access: Access<'_>,
    view: ListenerView<'_>,
    request: &DescribeTopicPartitionsRequest,
    limit: i32,
) -> DescribeTopicPartitionsResponse {
    let Ok(start) = page_start(request) else {
        return rejected(request);
    };
    let image = view.image;
    let mut denied = Vec::new();
    let names: Vec<&str> = if request.topics.is_empty() {
        image
            .topics_from(start.topic)
            .map(|topic| &*topic.name)
            .filter(|name| access.allows(AclOperation::Describe, Resource::Topic(name)))
            .collect()
    } else {
        let names: BTreeSet<&str> = request
            .topics
            .iter()
            .map(|topic| topic.name.as_str())
            .collect();
        names
            .into_iter()
            .filter(|name| *name >= start.topic)
            .filter(|name| {
                let allowed = access.authorize_topic(AclOperation::Describe, name);
                denied.extend(allowed.err().map(|error| failed_topic(name, error)));
                allowed.is_ok()
            })
            .collect()
    };
    let mut remaining = request.response_partition_limit.min(limit).max(1) as usize;
    let mut response = DescribeTopicPartitionsResponse::default();
    for name in names {
        let first = if name == start.topic {
            start.partition
        } else {
            0
        };
        if remaining == 0 {
            response.next_cursor = Some(cursor(name, first));
            break;
        }
        let count = image.topic(name).map_or(0, |topic| topic.partitions.len());
        let end = count.min(first.saturating_add(remaining));
        response.topics.push(topic(access, view, name, first..end));
        remaining -= end.saturating_sub(first);
        if end < count {
            response.next_cursor = Some(cursor(name, end));
            break;
        }
    }
    response.topics.extend(denied);
    response
}

fn failed_topic(name: &str, error: ErrorCode) -> DescribeTopicPartitionsResponseTopic {
    message!(DescribeTopicPartitionsResponseTopic {
        error_code: error.code(),
        name: Some(name.into()),
    })
}

/// The first partition of a page.
struct PageStart<'a> {
    topic: &'a str,
    partition: usize,
}

/// Fails if the cursor has a negative partition, or a topic that the request does not ask for.
fn page_start(request: &DescribeTopicPartitionsRequest) -> Result<PageStart<'_>, ()> {
    let Some(cursor) = &request.cursor else {
        return Ok(PageStart {
            topic: "",
            partition: 0,
        });
    };
    let requested = request.topics.is_empty()
        || request
            .topics
            .iter()
            .any(|topic| topic.name == cursor.topic_name);
    match usize::try_from(cursor.partition_index) {
        Ok(partition) if requested => Ok(PageStart {
            topic: &cursor.topic_name,
            partition,
        }),
        _ => Err(()),
    }
}

fn rejected(request: &DescribeTopicPartitionsRequest) -> DescribeTopicPartitionsResponse {
    let topics = request
        .topics
        .iter()
        .map(|topic| failed_topic(&topic.name, ErrorCode::InvalidRequest));
    message!(DescribeTopicPartitionsResponse {
        topics: topics.collect()
    })
}

fn cursor(topic: &str, partition: usize) -> Cursor {
    message!(Cursor {
        topic_name: topic.into(),
        partition_index: partition as i32
    })
}

fn topic(
    access: Access<'_>,
    view: ListenerView<'_>,
    name: &str,
    page: std::ops::Range<usize>,
) -> DescribeTopicPartitionsResponseTopic {
    let mut shown = message!(DescribeTopicPartitionsResponseTopic {
        name: Some(StrBytes::from(name)),
        is_internal: is_internal(name),
        topic_authorized_operations: access.operations(Resource::Topic(name)),
    });
    if let Some(topic) = view.image.topic(name) {
        shown.topic_id = Uuid::from_bytes(topic.id.to_bytes());
        let partitions = topic
            .partitions
            .iter()
            .enumerate()
            .take(page.end)
            .skip(page.start);
        shown.partitions = partitions
            .map(|(index, it)| partition(view, index, it))
            .collect();
    } else {
        let unknown = ErrorCode::UnknownTopicOrPartition;
        shown.error_code = check_name(name)
            .map_or_else(|error| error.code, |()| unknown)
            .code();
    }
    shown
}

fn partition(
    view: ListenerView<'_>,
    index: usize,
    partition: &PartitionRegistration,
) -> DescribeTopicPartitionsResponsePartition {
    let ids = |nodes: &[NodeId]| -> Vec<i32> { nodes.iter().map(|id| id.get()).collect() };
    let leader = view.leader(partition);
    let code = leader.err().unwrap_or(ErrorCode::None);
    // Then only the last leader may lead again.
    let none_eligible = partition.isr.is_empty() && partition.elr.is_empty();
    message!(DescribeTopicPartitionsResponsePartition {
        error_code: code.code(),
        partition_index: index as i32,
        leader_id: leader.map_or(-1, NodeId::get),
        leader_epoch: partition.leader_epoch.get(),
        replica_nodes: ids(&partition.replicas),
        isr_nodes: ids(&partition.isr),
        eligible_leader_replicas: Some(ids(&partition.elr)),
        last_known_elr: Some(
            partition
                .last_leader
                .filter(|_| none_eligible)
                .map(NodeId::get)
                .into_iter()
                .collect()
        ),
        offline_replicas: view.offline_replicas(partition),
    })
}

#[cfg(test)]
mod tests {
    use chronik_protocol::EncodeResponse;
    use kafka_wire::describe_topic_partitions_request::{Cursor as RequestCursor, TopicRequest};

    use super::*;
    use crate::test_controller::TestController;

    /// The topics, each with name, error code and partitions, and the topic and partition at which
    /// the next page starts.
    type Page = (Vec<(String, i16, Vec<i32>)>, Option<(String, i32)>);

    async fn controller() -> TestController {
        let controller = TestController::new(&[]);
        controller.create("t", 2).await;
        controller.create("three", 3).await;
        controller
    }

    fn send(
        controller: &TestController,
        topics: &[&str],
        limit: i32,
        cursor: Option<(&str, i32)>,
    ) -> Page {
        let request = message!(DescribeTopicPartitionsRequest {
            topics: topics
                .iter()
                .map(|name| message!(TopicRequest {
                    name: (*name).into()
                }))
                .collect(),
            response_partition_limit: limit,
            cursor: cursor.map(|(topic, partition)| {
                message!(RequestCursor {
                    topic_name: topic.into(),
                    partition_index: partition
                })
            }),
        });
        let response = respond(
            Access::UNRESTRICTED,
            ListenerView::unnamed(&controller.image()),
            &request,
            2000,
        );
        response.clone().encode(0).expect("can be encoded");
        let topics = response.topics.into_iter().map(|topic| {
            let partitions = topic
                .partitions
                .iter()
                .map(|it| it.partition_index)
                .collect();
            (
                topic.name.expect("named").into_string(),
                topic.error_code,
                partitions,
            )
        });
        let cursor = response
            .next_cursor
            .map(|it| (it.topic_name.into_string(), it.partition_index));
        (topics.collect(), cursor)
    }

    fn shown(name: &str, partitions: &[i32]) -> (String, i16, Vec<i32>) {
        (name.to_owned(), 0, partitions.to_vec())
    }

    #[tokio::test]
    async fn pages() {
        let controller = controller().await;
        let next = |topic: &str, partition: i32| Some((topic.to_owned(), partition));
        for (topics, limit, cursor, expected) in [
            (&["t"][..], 1, None, (vec![shown("t", &[0])], next("t", 1))),
            (&["t"], 10, Some(("t", 1)), (vec![shown("t", &[1])], None)),
            (&["t"], 10, Some(("t", 50)), (vec![shown("t", &[])], None)),
            (&["t"], 0, None, (vec![shown("t", &[0])], next("t", 1))),
            (&["t"], -5, None, (vec![shown("t", &[0])], next("t", 1))),
            (
                &["three", "t", "t"],
                2,
                None,
                (vec![shown("t", &[0, 1])], next("three", 0)),
            ),
            (
                &["t", "three"],
                20,
                Some(("three", 1)),
                (vec![shown("three", &[1, 2])], None),
            ),
            (
                &[],
                3,
                None,
                (
                    vec![shown("t", &[0, 1]), shown("three", &[0])],
                    next("three", 1),
                ),
            ),
            (
                &[],
                9,
                Some(("taa", 1)),
                (vec![shown("three", &[0, 1, 2])], None),
            ),
            (
                &["t", "zzz"],
                2,
                None,
                (vec![shown("t", &[0, 1])], next("zzz", 0)),
            ),
        ] {
            assert_eq!(
                send(&controller, topics, limit, cursor),
                expected,
                "{topics:?} {limit} {cursor:?}"
            );
        }
    }

    #[tokio::test]
    async fn errors() {
        let controller = controller().await;
        let code = |code: ErrorCode, name: &str| (name.to_owned(), code.code(), vec![]);
        let (page, _) = send(&controller, &["none", "a/b"], 9, None);
        let invalid = ErrorCode::InvalidTopicException;
        assert_eq!(
            page,
            [
                code(invalid, "a/b"),
                code(ErrorCode::UnknownTopicOrPartition, "none")
            ]
        );
        for cursor in [("t", -1), ("three", 0)] {
            let (page, next) = send(&controller, &["t"], 9, Some(cursor));
            assert_eq!(
                (page, next),
                (vec![code(ErrorCode::InvalidRequest, "t")], None),
                "{cursor:?}"
            );
        }
    }
}
