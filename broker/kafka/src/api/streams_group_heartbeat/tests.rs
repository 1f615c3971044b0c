//! Heartbeats and descriptions through their handlers, on a broker of one node.

use chronik_coordinator::OFFSETS_TOPIC;
use chronik_protocol::{EncodeResponse, ErrorCode};
use kafka_wire::{StreamsGroupDescribeRequest, streams_group_heartbeat_request as sent};

use super::*;
use crate::api::streams_group_describe;
use crate::test_controller::TestController;
use crate::testing::TestBroker;

fn start(settings: &[(&str, &str)]) -> TestBroker {
    let at_once = [
        ("group.streams.initial.rebalance.delay.ms", "0"),
        ("group.streams.assignment.interval.ms", "0"),
    ];
    let test = TestBroker::with(&[&at_once, settings].concat());
    test.node.create(OFFSETS_TOPIC, 1);
    test.node.create("in", 2);
    test
}

/// The first heartbeat of an application that reads `in` and has the changelog `log`.
fn join(change: impl FnOnce(&mut Vec<sent::Subtopology>)) -> StreamsGroupHeartbeatRequest {
    let compact = message!(sent::KeyValue {
        key: "cleanup.policy".into(),
        value: "compact".into()
    });
    let changelog = message!(sent::TopicInfo {
        name: "log".into(),
        topic_configs: vec![compact]
    });
    let mut subtopologies = vec![message!(sent::Subtopology {
        subtopology_id: "0".into(),
        source_topics: vec!["in".into()],
        state_changelog_topics: vec![changelog],
    })];
    change(&mut subtopologies);
    message!(StreamsGroupHeartbeatRequest {
        group_id: "g".into(),
        member_id: "m".into(),
        rebalance_timeout_ms: 1000,
        topology: Some(message!(sent::Topology { subtopologies })),
        active_tasks: Some(Vec::new()),
        standby_tasks: Some(Vec::new()),
        warmup_tasks: Some(Vec::new()),
    })
}

/// Retries a request while the coordinator loads, as a client does.
async fn send(
    test: &TestBroker,
    version: i16,
    request: StreamsGroupHeartbeatRequest,
) -> StreamsGroupHeartbeatResponse {
    let context = test.context::<StreamsGroupHeartbeatRequest>(version);
    let not_yet = ErrorCode::CoordinatorLoadInProgress.code()..=ErrorCode::NotCoordinator.code();
    let start = std::time::Instant::now();
    test.flushed(async {
        loop {
            let response = handle(&context, request.clone()).await;
            response
                .clone()
                .encode(version)
                .expect("it fits the version");
            if !not_yet.contains(&response.error_code) {
                return response;
            }
            assert!(start.elapsed() < Duration::from_mins(1), "not loaded");
            tokio::task::yield_now().await;
        }
    })
    .await
}

fn status_codes(response: &StreamsGroupHeartbeatResponse) -> Vec<i8> {
    response
        .status
        .iter()
        .flatten()
        .map(|status| status.status_code)
        .collect()
}

#[tokio::test(start_paused = true)]
async fn the_first_heartbeat_creates_the_changelog_and_the_next_gets_the_tasks() {
    let test = start(&[("group.streams.rack.aware.assignment.tags", "zone")]);
    let first = send(&test, 0, join(|_| {})).await;
    assert_eq!(
        status_codes(&first),
        [StatusCode::MissingInternalTopics as i8]
    );
    let second = send(&test, 1, join(|_| {})).await;
    assert_eq!(status_codes(&second), [StatusCode::MissingClientTags as i8]);
    assert_eq!(second.active_tasks.expect("tasks")[0].partitions, [0, 1]);
    let config = test
        .broker
        .settings
        .topic(&test.broker.metadata.image(), "log");
    assert_eq!(config.cleanup_policy, ["compact"]);

    let context = test.context::<StreamsGroupDescribeRequest>(1);
    let group_ids = ["g", "g", "none", ""].map(wire).into();
    let request = message!(StreamsGroupDescribeRequest { group_ids });
    let groups = test
        .flushed(streams_group_describe::handle(&context, request))
        .await
        .groups;
    let errors: Vec<_> = groups.iter().map(|(group, _)| group.error_code).collect();
    assert_eq!(
        errors,
        [
            ErrorCode::None,
            ErrorCode::GroupIdNotFound,
            ErrorCode::InvalidGroupId
        ]
        .map(ErrorCode::code)
    );
    let (group, assignor) = &groups[0];
    assert_eq!(
        (group.group_state.as_str(), *assignor),
        ("Stable", Some("sticky"))
    );
    assert_eq!(
        group.members[0].assignment.active_tasks[0].partitions,
        [0, 1]
    );
}

#[tokio::test(start_paused = true)]
async fn the_status_says_why_a_topic_was_not_created() {
    let request = join(|it| it[0].state_changelog_topics[0].topic_configs[0].value = "no".into());
    let statuses = send(&start(&[]), 1, request).await.status.expect("a list");
    let detail = statuses[0].status_detail.as_str();
    assert!(
        detail.contains("log (") && detail.contains("cleanup.policy"),
        "{detail}"
    );
}

#[tokio::test(start_paused = true)]
async fn the_status_names_the_rule_that_an_internal_topic_would_break() {
    let rule = "chronik.topic.rules.max.partitions";
    let test = start(&[(rule, "1")]);
    let statuses = send(&test, 1, join(|_| {})).await.status.expect("a list");
    let detail = statuses[0].status_detail.as_str();
    assert!(
        detail.contains("log (") && detail.contains(rule),
        "{detail}"
    );
}

#[tokio::test(start_paused = true)]
async fn bad_requests_are_refused() {
    use ErrorCode::{InvalidRequest, StreamsInvalidTopology};
    let test = start(&[]);
    let mut two_lists = join(|_| {});
    two_lists.warmup_tasks = None;
    for (request, error) in [
        (two_lists, InvalidRequest),
        (
            join(|it| it[0].source_topic_regex.push("a.*".into())),
            InvalidRequest,
        ),
        (
            join(|it| it[0].source_topics.push(OFFSETS_TOPIC.into())),
            StreamsInvalidTopology,
        ),
        (
            join(|it| it[0].repartition_sink_topics.push("a/b".into())),
            StreamsInvalidTopology,
        ),
        (
            join(|it| it[0].subtopology_id = "0".repeat(256).into()),
            StreamsInvalidTopology,
        ),
        (join(|it| it.push(it[0].clone())), StreamsInvalidTopology),
    ] {
        assert_eq!(send(&test, 1, request).await.error_code, error.code());
    }
    assert!(test.broker.metadata.image().topic("log").is_none());
}

#[tokio::test(start_paused = true)]
async fn the_feature_and_the_setting_each_disable_streams_groups() {
    let downgraded = start(&[]);
    let downgrade = chronik_core::metadata::testing::downgrade(Feature::Streams, 0);
    downgraded
        .broker
        .metadata
        .propose(downgrade)
        .await
        .expect("committed");
    for test in [
        downgraded,
        start(&[("group.coordinator.rebalance.protocols", "classic,consumer")]),
    ] {
        let response = send(&test, 1, join(|_| {})).await;
        assert_eq!(response.error_code, ErrorCode::UnsupportedVersion.code());
    }
}

#[tokio::test(start_paused = true)]
async fn a_heartbeat_creates_the_topics_that_it_has_room_for() {
    let controller = TestController::new(&[]);
    let topics = [("a", 10_001), ("b", 1)].map(|(name, partitions)| TopicInfo {
        name: name.into(),
        partitions,
        replication_factor: 1,
        ..TopicInfo::default()
    });
    let failures = create_topics(controller.client(), Access::UNRESTRICTED, &topics).await;
    assert_eq!(
        failures,
        ["a (a heartbeat creates 10000 partitions at most)"]
    );
    assert!(controller.image().topic("b").is_some());
}
