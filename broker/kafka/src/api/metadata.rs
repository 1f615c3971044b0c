//! Metadata (KIP-4, KIP-430, KIP-516): the brokers, and the topics with their partitions and
//! leaders.

use std::cell::LazyCell;
use std::collections::HashSet;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use chronik_base::ids::NodeId;
use chronik_base::io::rate_limited_log::RateLimitedLog;
use chronik_base::security::acl::AclOperation;
use chronik_base::security::authorizer::Resource;
use chronik_coordinator::OFFSETS_TOPIC;
use chronik_core::metadata::{Image, Node, PartitionRegistration, Topic};
use chronik_protocol::message;
use chronik_protocol::{ErrorCode, StrBytes, Uuid};
use kafka_wire::metadata_request::MetadataRequestTopic;
use kafka_wire::metadata_response::{
    MetadataResponseBroker, MetadataResponsePartition, MetadataResponseTopic,
};
use kafka_wire::{MetadataRequest, MetadataResponse};

use crate::RequestContext;
use crate::authorization::Access;
use crate::common::controller_client::{ControllerClient, RequestDeadline};
use crate::common::group_requests::topic;
use crate::common::listener_view::ListenerView;
use crate::common::long_response::{self, EncodedList, ListMessage, ListResponse};
use crate::common::mirrors::ReservedNames;
use crate::common::topics::{check_name, create_if_missing, is_internal};

static CREATE_FAILURES: RateLimitedLog = RateLimitedLog::new("topics that could not be created");

/// The timeout for creating missing topics. The response waits for them. Topics that are still
/// missing then are created when the client retries.
const CREATE_TIMEOUT: Duration = Duration::from_secs(5);

/// First version whose clients know `ListenerNotFound`.
const LISTENER_NOT_FOUND_VERSION: i16 = 6;

/// A response with more topics and partitions than this takes too long for a network thread. Each
/// takes half a microsecond, and about 40 bytes.
const MAX_SHORT_ENTRIES: usize = 1000;

impl ListMessage for MetadataResponse {
    fn bytes_after_list(version: i16) -> usize {
        let cluster_operations = if (8..=10).contains(&version) { 4 } else { 0 };
        let error_code = if version >= 13 { 2 } else { 0 };
        cluster_operations + error_code
    }
}

/// Creates missing topics if that is enabled. As in Kafka, they only appear in the next response.
pub async fn handle(
    context: &RequestContext,
    request: MetadataRequest,
) -> ListResponse<MetadataResponse> {
    let controller = ControllerClient::with_quota(context);
    let request = Arc::new(request);
    let built = build(context, Arc::clone(&request), None, HashSet::new());
    let Some(((mut response, image), topics)) = built.await else {
        return ListResponse::unread(context);
    };
    let (access, view) = (context.access(), ListenerView::new(context, &image));
    // Producers name their topics. librdkafka's admin client names none before it asks all brokers.
    let names_topics = request.topics.as_ref().is_some_and(|it| !it.is_empty());
    if names_topics && context.session.is_librdkafka.load(Ordering::Relaxed) {
        context.broker.fenced_brokers.wait_for_probes(&image).await;
        let now = context.broker.clock.monotonic();
        let recent = context.broker.fenced_brokers.recently_alive(now);
        let is_listed = |node: &Node| node.fenced && recent.contains(&node.id);
        response
            .brokers
            .extend(brokers(view, context.version, is_listed));
    }
    let response = ListResponse::new(response, topics);
    if context.session.is_admin_port {
        return response;
    }
    let deadline = RequestDeadline::after(CREATE_TIMEOUT);
    let missing = topics_to_create(controller, access, &image, &request, context.version);
    let mut forbidden = HashSet::new();
    for name in &missing {
        if deadline.has_passed() {
            break;
        }
        if *name == OFFSETS_TOPIC {
            // The group coordinator creates this topic when it looks up a group.
            let lookup = context.broker.groups.runtime.find_coordinator("");
            deadline.wait_for(lookup).await;
        } else if let Err(error) = create_if_missing(controller, name, deadline).await {
            let (code, message) = (error.code, error.message);
            if code == ErrorCode::PolicyViolation {
                forbidden.insert((*name).to_owned());
            }
            if let Some(line) = CREATE_FAILURES.line() {
                tracing::warn!(topic = %name, ?code, message, left_out = line.left_out(), "failed to create a topic");
            }
        }
    }
    if !missing.is_empty() {
        deadline.wait_until_applied(&context.broker).await;
    }
    if forbidden.is_empty() {
        return response;
    }
    // Otherwise the client would wait for these topics. The first list frees its memory before.
    let message = response.into_message();
    match build(
        context,
        Arc::clone(&request),
        Some(Arc::clone(&image)),
        forbidden,
    )
    .await
    {
        Some((_, topics)) => ListResponse::new(message, topics),
        None => ListResponse::unread(context),
    }
}

/// Describes the topics in `image`, or else in the one that is current when their turn has come, and
/// returns that too. The `forbidden` ones get POLICY_VIOLATION.
async fn build(
    context: &RequestContext,
    request: Arc<MetadataRequest>,
    image: Option<Arc<Image>>,
    forbidden: HashSet<String>,
) -> Option<((MetadataResponse, Arc<Image>), EncodedList)> {
    let is_long = is_long(&context.broker.metadata.image(), &request, context.version);
    long_response::build(context, is_long, move |context, topics| {
        let controller = ControllerClient::new(&context.broker);
        let image = image.clone().unwrap_or_else(|| controller.metadata.image());
        let (access, view) = (context.access(), ListenerView::new(context, &image));
        let add = &mut |mut topic: MetadataResponseTopic| {
            let name = topic.name.as_ref().filter(|_| !forbidden.is_empty());
            if name.is_some_and(|name| forbidden.contains(name.as_str())) {
                topic.error_code = ErrorCode::PolicyViolation.code();
            }
            topics.push(&topic);
        };
        let response = respond(controller, access, view, &request, context.version, add);
        (response, image)
    })
    .await
}

/// The topics that the request names. `None` stands for all, as does an empty list in version 0.
fn named_topics(request: &MetadataRequest, version: i16) -> Option<&[MetadataRequestTopic]> {
    let named = request.topics.as_deref();
    named.filter(|named| version > 0 || !named.is_empty())
}

fn is_long(image: &Image, request: &MetadataRequest, version: i16) -> bool {
    let mut entries = 0;
    let mut exceeds_with = |topic: Option<&Arc<Topic>>| {
        entries += 1 + topic.map_or(0, |topic| topic.partitions.len());
        entries > MAX_SHORT_ENTRIES
    };
    let Some(named) = named_topics(request, version) else {
        return image.topics().map(Some).any(exceeds_with);
    };
    named.iter().any(|it| {
        let name = it.name.as_deref().unwrap_or_default();
        exceeds_with(topic(image, name, it.topic_id, !it.topic_id.is_zero()).ok())
    })
}

/// Whether the request and the settings ask for missing topics to be created.
fn creates_topics(
    controller: ControllerClient<'_>,
    image: &Image,
    request: &MetadataRequest,
    version: i16,
) -> bool {
    (version < 4 || request.allow_auto_topic_creation)
        && controller.settings.broker(image).auto_create_topics_enable
}

/// Returns the missing topics that may be created for the request.
fn topics_to_create<'a>(
    controller: ControllerClient<'_>,
    access: Access<'_>,
    image: &Image,
    request: &'a MetadataRequest,
    version: i16,
) -> Vec<&'a str> {
    if !creates_topics(controller, image, request, version)
        || request_error(request, version).is_some()
    {
        return Vec::new();
    }
    let mut seen = HashSet::new();
    let reserved = LazyCell::new(|| ReservedNames::of(image));
    let named = request
        .topics
        .iter()
        .flatten()
        .filter(|topic| topic.topic_id.is_zero())
        .filter_map(|it| it.name.as_ref());
    named
        .map(StrBytes::as_str)
        .filter(|name| image.topic(name).is_none() && check_name(name).is_ok())
        .filter(|name| *name == OFFSETS_TOPIC || !is_internal(name))
        .filter(|name| seen.insert(*name))
        // Clients retry until the mirror has created the topic.
        .filter(|name| reserved.check(name).is_ok())
        // The denials are in the response.
        .filter(|name| access.allows(AclOperation::Describe, Resource::Topic(name)))
        .filter(|name| {
            [Resource::Cluster, Resource::Topic(name)]
                .into_iter()
                .any(|resource| access.allows(AclOperation::Create, resource))
        })
        .collect()
}

/// Gives the topics to `add`, one by one, and returns the rest of the response.
fn respond(
    controller: ControllerClient<'_>,
    access: Access<'_>,
    view: ListenerView<'_>,
    request: &MetadataRequest,
    version: i16,
    add: &mut dyn FnMut(MetadataResponseTopic),
) -> MetadataResponse {
    if let Some(code) = request_error(request, version) {
        return rejected(request, code, version, add);
    }
    let image = view.image;
    let builder = ResponseBuilder {
        access,
        view,
        creates_topics: creates_topics(controller, image, request, version),
        version,
        with_operations: request.include_topic_authorized_operations,
    };
    match named_topics(request, version) {
        None => image
            .topics()
            .filter(|topic| access.allows(AclOperation::Describe, Resource::Topic(&topic.name)))
            .for_each(|topic| add(builder.topic(topic))),
        Some(named) => {
            let mut seen = HashSet::new();
            let once = |topic: &&MetadataRequestTopic| {
                seen.insert((
                    topic.topic_id,
                    topic.name.clone().filter(|_| topic.topic_id.is_zero()),
                ))
            };
            named
                .iter()
                .filter(once)
                .for_each(|topic| add(builder.requested_topic(topic)));
        }
    }
    let mut response = message!(MetadataResponse {
        brokers: brokers(view, version, |node| !node.fenced)
    });
    if version >= 1 {
        response.controller_id = view.controller_id(controller.metadata.leader());
    }
    if version >= 2 {
        response.cluster_id = Some(image.cluster_id().into());
    }
    if (8..=10).contains(&version) && request.include_cluster_authorized_operations {
        response.cluster_authorized_operations = access.cluster_operations();
    }
    response
}

/// Returns an error if the request has topic ids before version 12, or a topic without name and id.
fn request_error(request: &MetadataRequest, version: i16) -> Option<ErrorCode> {
    let topics = request.topics.as_deref().unwrap_or_default();
    if (10..12).contains(&version)
        && topics
            .iter()
            .any(|topic| topic.name.is_none() || !topic.topic_id.is_zero())
    {
        return Some(ErrorCode::InvalidRequest);
    }
    // Kafka fails on this with an internal error, and reports it to the client.
    topics
        .iter()
        .any(|topic| topic.name.is_none() && topic.topic_id.is_zero())
        .then_some(ErrorCode::UnknownServerError)
}

fn rejected(
    request: &MetadataRequest,
    code: ErrorCode,
    version: i16,
    add: &mut dyn FnMut(MetadataResponseTopic),
) -> MetadataResponse {
    let topics = request.topics.iter().flatten().map(|topic| {
        message!(MetadataResponseTopic {
            error_code: code.code(),
            name: Some(topic.name.clone().unwrap_or_default()),
            topic_id: topic.topic_id,
        })
    });
    topics.for_each(add);
    let mut response = MetadataResponse::default();
    if version >= 13 {
        response.error_code = code.code();
    }
    response
}

/// Returns the brokers that have the listener and meet the condition.
fn brokers(
    view: ListenerView<'_>,
    version: i16,
    is_listed: impl Fn(&Node) -> bool,
) -> Vec<MetadataResponseBroker> {
    let listed = view.nodes().filter(|(node, _)| is_listed(node));
    listed
        .map(|(node, (host, port))| {
            let mut broker = message!(MetadataResponseBroker {
                node_id: node.id.get(),
                host: host.into(),
                port: i32::from(port),
            });
            if version >= 1 {
                broker.rack = node.rack.as_deref().map(Into::into);
            }
            broker
        })
        .collect()
}

/// Builds topics with the fields that the version has.
struct ResponseBuilder<'a> {
    access: Access<'a>,
    view: ListenerView<'a>,
    creates_topics: bool,
    version: i16,
    with_operations: bool,
}

impl ResponseBuilder<'_> {
    fn requested_topic(&self, requested: &MetadataRequestTopic) -> MetadataResponseTopic {
        let (image, access) = (self.view.image, self.access);
        if !requested.topic_id.is_zero() {
            let topic = topic(image, "", requested.topic_id, true).and_then(|topic| {
                access.authorize_topic(AclOperation::Describe, &topic.name)?;
                Ok(self.topic(topic))
            });
            return topic.unwrap_or_else(|error| {
                message!(MetadataResponseTopic {
                    error_code: error.code(),
                    topic_id: requested.topic_id,
                    name: None,
                })
            });
        }
        let name = requested.name.clone().unwrap_or_default();
        let found = image.topic(&name);
        let mut allowed = access.authorize_topic(AclOperation::Describe, &name);
        if found.is_none() && self.creates_topics {
            allowed = allowed.and_then(|()| access.authorize_topic_creation(&name));
        }
        if let Err(error) = allowed {
            return message!(MetadataResponseTopic {
                error_code: error.code(),
                name: Some(name)
            });
        }
        if let Some(topic) = found {
            return self.topic(topic);
        }
        let code = match check_name(&name) {
            Ok(()) => ErrorCode::UnknownTopicOrPartition,
            Err(error) => error.code,
        };
        let mut topic = message!(MetadataResponseTopic {
            error_code: code.code(),
            name: Some(name.clone())
        });
        if self.version >= 1 {
            topic.is_internal = is_internal(&name);
        }
        topic
    }

    fn topic(&self, topic: &Topic) -> MetadataResponseTopic {
        let partitions = topic.partitions.iter().enumerate();
        let mut shown = message!(MetadataResponseTopic {
            name: Some(StrBytes::from(&*topic.name)),
            partitions: partitions
                .map(|(index, partition)| self.partition(index, partition))
                .collect(),
        });
        if self.version >= 1 {
            shown.is_internal = is_internal(&topic.name);
        }
        if self.version >= 10 {
            shown.topic_id = Uuid::from_bytes(topic.id.to_bytes());
        }
        if self.version >= 8 && self.with_operations {
            shown.topic_authorized_operations =
                self.access.operations(Resource::Topic(&topic.name));
        }
        shown
    }

    fn partition(
        &self,
        index: usize,
        partition: &PartitionRegistration,
    ) -> MetadataResponsePartition {
        let leader = self.view.leader(partition);
        let ids = |nodes: &[NodeId]| -> Vec<i32> {
            // Clients of version 0 assume that all listed replicas are alive.
            nodes
                .iter()
                .filter(|id| self.version > 0 || self.view.is_online(**id))
                .map(|id| id.get())
                .collect()
        };
        let (replicas, isr) = (ids(&partition.replicas), ids(&partition.isr));
        let missing = replicas.len() < partition.replicas.len() || isr.len() < partition.isr.len();
        let code = match leader {
            Err(_) if self.version < LISTENER_NOT_FOUND_VERSION => ErrorCode::LeaderNotAvailable,
            Err(error) => error,
            Ok(_) if missing => ErrorCode::ReplicaNotAvailable,
            Ok(_) => ErrorCode::None,
        };
        let mut shown = message!(MetadataResponsePartition {
            error_code: code.code(),
            partition_index: index as i32,
            leader_id: leader.map_or(-1, NodeId::get),
            replica_nodes: replicas,
            isr_nodes: isr,
        });
        if self.version >= 5 {
            shown.offline_replicas = self.view.offline_replicas(partition);
        }
        if self.version >= 7 {
            shown.leader_epoch = partition.leader_epoch.get();
        }
        shown
    }
}

#[cfg(test)]
mod tests {
    use chronik_base::ids::TopicId;
    use chronik_core::metadata::{Command, MetadataPlane, NewTopic};
    use chronik_protocol::EncodeResponse;
    use futures::FutureExt as _;
    use kafka_wire::ApiVersionsRequest;

    use super::*;
    use crate::api::api_versions;
    use crate::test_controller::TestController;
    use crate::testing::TestBroker;

    fn named(name: &str) -> MetadataRequestTopic {
        message!(MetadataRequestTopic {
            name: Some(name.into())
        })
    }

    fn with_id(id: [u8; 16]) -> MetadataRequestTopic {
        message!(MetadataRequestTopic {
            topic_id: Uuid::from_bytes(id),
            name: None
        })
    }

    fn send(
        controller: &TestController,
        topics: Option<Vec<MetadataRequestTopic>>,
        version: i16,
    ) -> MetadataResponse {
        whole_response(controller, &message!(MetadataRequest { topics }), version)
    }

    fn whole_response(
        controller: &TestController,
        request: &MetadataRequest,
        version: i16,
    ) -> MetadataResponse {
        let mut topics = Vec::new();
        let mut response = respond(
            controller.client(),
            Access::UNRESTRICTED,
            ListenerView::unnamed(&controller.image()),
            request,
            version,
            &mut |topic| topics.push(topic),
        );
        response.topics = topics;
        response
    }

    fn topic_errors(response: &MetadataResponse) -> Vec<(Option<&str>, i16)> {
        response
            .topics
            .iter()
            .map(|topic| (topic.name.as_deref(), topic.error_code))
            .collect()
    }

    #[tokio::test]
    async fn null_asks_for_all_topics_and_an_empty_list_for_none() {
        let controller = TestController::new(&[]);
        controller.create("t", 2).await;
        assert_eq!(topic_errors(&send(&controller, None, 1)), [(Some("t"), 0)]);
        assert_eq!(topic_errors(&send(&controller, Some(vec![]), 1)), []);
        assert_eq!(
            topic_errors(&send(&controller, Some(vec![]), 0)),
            [(Some("t"), 0)]
        );
    }

    #[tokio::test]
    async fn errors_by_topic() {
        let controller = TestController::new(&[]);
        controller.create("t", 1).await;
        let id = controller
            .image()
            .topic("t")
            .expect("created")
            .id
            .to_bytes();
        let unknown = ErrorCode::UnknownTopicOrPartition.code();
        let invalid = ErrorCode::InvalidTopicException.code();
        let topics = vec![
            named("none"),
            named("a/b"),
            named(""),
            named("t"),
            named("t"),
        ];
        let response = send(&controller, Some(topics), 4);
        assert_eq!(
            topic_errors(&response),
            [
                (Some("none"), unknown),
                (Some("a/b"), invalid),
                (Some(""), invalid),
                (Some("t"), 0)
            ]
        );
        let response = send(&controller, Some(vec![with_id(id), with_id([9; 16])]), 12);
        assert_eq!(
            topic_errors(&response),
            [(Some("t"), 0), (None, ErrorCode::UnknownTopicId.code())]
        );
        let response = send(&controller, Some(vec![with_id([0; 16])]), 13);
        assert_eq!(
            topic_errors(&response),
            [(Some(""), ErrorCode::UnknownServerError.code())]
        );
        assert_eq!((response.error_code, response.controller_id), (-1, -1));
        assert_eq!(
            topic_errors(&send(&controller, Some(vec![with_id(id)]), 10))[0].1,
            ErrorCode::InvalidRequest.code()
        );
    }

    #[test]
    fn only_what_may_be_created_is() {
        let controller = TestController::new(&[]);
        let mut request = message!(MetadataRequest {
            topics: Some(vec![named("a/b"), named("new"), named("new")])
        });
        let names = |controller: &TestController, request: &MetadataRequest, version| {
            topics_to_create(
                controller.client(),
                Access::UNRESTRICTED,
                &controller.image(),
                request,
                version,
            )
            .len()
        };
        request.allow_auto_topic_creation = true;
        assert_eq!(
            topics_to_create(
                controller.client(),
                Access::UNRESTRICTED,
                &controller.image(),
                &request,
                4
            ),
            ["new"]
        );
        request.allow_auto_topic_creation = false;
        assert_eq!(names(&controller, &request, 4), 0);
        assert_eq!(names(&controller, &request, 3), 1);
        assert_eq!(
            names(
                &TestController::new(&[("auto.create.topics.enable", "false")]),
                &request,
                3
            ),
            0
        );
    }

    #[tokio::test(start_paused = true)]
    async fn a_response_waits_only_for_a_while_for_topics_that_cannot_be_created() {
        let broker = TestBroker::without_metadata_leader();
        let topics = [OFFSETS_TOPIC, "a", "b"].map(named);
        let request = message!(MetadataRequest {
            topics: Some(topics.to_vec()),
            allow_auto_topic_creation: true,
        });
        let since = tokio::time::Instant::now();
        let response = handle(&broker.context::<MetadataRequest>(4), request).await;
        assert_eq!(since.elapsed().as_secs(), CREATE_TIMEOUT.as_secs());
        assert_eq!(response.decoded().topics.len(), 3);
    }

    #[tokio::test]
    async fn a_partition_whose_leader_died_has_none() {
        let controller = TestController::new(&[]);
        controller.create("t", 1).await;
        let epoch = controller
            .image()
            .node(NodeId::FIRST)
            .expect("registered")
            .epoch;
        let fence = Command::FenceNode {
            node: NodeId::FIRST,
            epoch,
        };
        controller.metadata.propose(fence).await.expect("applied");
        let response = send(&controller, None, 9);
        let partition = &response.topics[0].partitions[0];
        assert_eq!(
            (partition.error_code, partition.leader_id),
            (ErrorCode::LeaderNotAvailable.code(), -1)
        );
        assert_eq!(partition.offline_replicas, [0]);
        assert!(response.brokers.is_empty());
        let response = send(&controller, None, 0);
        assert!(response.topics[0].partitions[0].replica_nodes.is_empty());
    }

    #[tokio::test]
    async fn only_librdkafka_is_told_of_a_fenced_broker_and_only_with_named_topics() {
        let test = TestBroker::start();
        test.node.create("t", 1);
        let (broker, node) = (&test.broker, NodeId::FIRST);
        let image = broker.metadata.image();
        broker.fenced_brokers.update(&image, Duration::ZERO).await;
        let epoch = image.node(node).expect("registered").epoch;
        test.node.command(Command::FenceNode { node, epoch });
        for (software, topics, is_listed) in [
            ("librdkafka", Some(vec![named("t")]), true),
            ("librdkafka", Some(vec![]), false),
            ("librdkafka", None, false),
            ("apache-kafka-java", Some(vec![named("t")]), false),
        ] {
            let context = test.context::<MetadataRequest>(12);
            let versions = message!(ApiVersionsRequest {
                client_software_name: software.into(),
                client_software_version: "1".into(),
            });
            api_versions::handle(&context, versions).await;
            let response = handle(&context, message!(MetadataRequest { topics })).await;
            let response = response.decoded();
            assert_eq!(response.brokers.len(), usize::from(is_listed), "{software}");
            assert_eq!(response.controller_id, -1);
            for topic in response.topics {
                assert_eq!(topic.partitions[0].leader_id, -1);
            }
        }
    }

    #[tokio::test]
    async fn a_long_response_passes_consumers_and_holds_its_memory_until_it_is_sent() {
        let test = TestBroker::start();
        test.node.create("t", 1);
        let (memory, context) = (
            &test.broker.response_memory,
            test.context::<MetadataRequest>(9),
        );
        let free = memory.available();
        let ask = |count: usize| {
            let topics = (0..count).map(|number| named(&format!("topic-{number:0100}")));
            let request = message!(MetadataRequest {
                topics: Some(topics.chain([named("t")]).collect()),
                allow_auto_topic_creation: false,
            });
            Box::pin(handle(&context, request))
        };
        let mut others = memory.reservation();
        others.wait_for(usize::MAX).await;
        let short = ask(MAX_SHORT_ENTRIES - 2).now_or_never();
        assert!(short.is_some(), "it needs neither a thread nor memory");

        let passing = ask(MAX_SHORT_ENTRIES).await;
        assert_eq!(passing.decoded().topics.len(), MAX_SHORT_ENTRIES + 1);

        let mut lists = memory.reservation();
        lists.wait_for_list(memory.available() / 2).await;
        let mut long = ask(MAX_SHORT_ENTRIES);
        while memory.usage().waiting == 0 {
            assert!(long.as_mut().now_or_never().is_none());
            tokio::task::yield_now().await;
        }
        assert!(others.is_contended() && lists.is_contended());
        drop((others, lists));
        let body = long.await.encode(9).expect("it is valid");
        assert!(free - memory.available() > 100 * MAX_SHORT_ENTRIES);
        let response: MetadataResponse = crate::testing::decoded(&body, 9);
        assert_eq!(response.topics.len(), MAX_SHORT_ENTRIES + 1);
        assert_eq!(response.topics[MAX_SHORT_ENTRIES].partitions.len(), 1);
        drop(body);
        assert_eq!(memory.available(), free);

        context.session.has_ended.store(true, Ordering::Relaxed);
        let unread = ask(MAX_SHORT_ENTRIES).now_or_never();
        assert!(
            unread
                .expect("nothing is built")
                .decoded()
                .topics
                .is_empty()
        );
    }

    #[tokio::test]
    async fn every_version_can_be_encoded() {
        let controller = TestController::new(&[]);
        let topic = NewTopic {
            name: OFFSETS_TOPIC.to_owned(),
            id: TopicId::random(),
            assignment: vec![vec![NodeId::FIRST]],
            configs: vec![],
        };
        controller.apply(Command::CreateTopic(topic)).await;
        for version in 0..=13 {
            let topics = Some(vec![
                named("__consumer_offsets"),
                named("none"),
                named("a/b"),
            ]);
            let request = message!(MetadataRequest {
                topics,
                include_cluster_authorized_operations: true,
                include_topic_authorized_operations: true,
            });
            let response = whole_response(&controller, &request, version);
            assert_eq!(
                response.topics[0].topic_authorized_operations == 0b1101_1111_1000,
                version >= 8
            );
            let mut head = response.clone();
            let mut topics = long_response::EncodedList::new(version, version >= 9);
            for topic in std::mem::take(&mut head.topics) {
                topics.push(&topic);
            }
            let in_parts = ListResponse::new(head, topics).encode(version);
            let [in_parts, whole] = [in_parts, response.encode(version)]
                .map(|body| body.unwrap_or_else(|error| panic!("v{version}: {error}")));
            assert_eq!(in_parts.to_bytes(), whole.to_bytes(), "v{version}");
        }
    }
}
