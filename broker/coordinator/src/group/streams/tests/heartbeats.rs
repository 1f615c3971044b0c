//! Heartbeats, case by case (rules single-owner, offset-fencing, heartbeat-epochs and
//! streams-tasks).

use chronik_protocol::ErrorCode::{
    FencedInstanceId, FencedMemberEpoch, GroupMaxSizeReached, InvalidRequest, StaleMemberEpoch,
    StreamsInvalidTopology, UnknownMemberId, UnreleasedInstanceId, UnsupportedVersion,
};

use super::*;

impl Fixture {
    /// Each step is the member, epoch and tasks of a heartbeat, and the epoch and tasks of its
    /// answer. `-` is an answer without tasks.
    fn play(&mut self, steps: &[(&str, i32, &str, i32, &str)]) {
        for step @ &(member, epoch, owned, next_epoch, assigned) in steps {
            let result = self.beat(member, epoch, owned);
            let expected = (next_epoch, (assigned != "-").then(|| tasks(assigned)));
            assert_eq!((result.epoch, result.tasks), expected, "{step:?}");
        }
    }

    /// Member `a` is at epoch 2 and must give task `0_1` to `b`.
    fn revoking() -> Self {
        let mut test = Self::new();
        test.play(&[
            ("a", 0, "", 2, "0_0 0_1"),
            ("b", 0, "", 3, ""),
            ("a", 2, "0_0 0_1", 2, "0_0"),
        ]);
        test
    }

    fn statuses(&mut self, member: &str, epoch: i32) -> Vec<StatusCode> {
        let statuses = self.beat(member, epoch, "").statuses;
        statuses.iter().map(|status| status.code).collect()
    }

    fn send_static(&mut self, member: &str, epoch: i32) -> Result<(i32, Option<Tasks>), ErrorCode> {
        let result = self.send(member, epoch, |it| it.instance_id = Some("i".into()))?;
        Ok((result.epoch, result.tasks))
    }
}

#[test]
fn a_task_moves_only_after_it_is_revoked() {
    let mut test = Fixture::revoking();
    assert_eq!(test.send("a", 2, |_| {}).map(|it| it.epoch), Ok(2));
    test.play(&[("b", 3, "", 3, "-"), ("a", 2, "0_0", 3, "-")]);
    assert_eq!(test.group.state_name(), "Reconciling");
    test.play(&[("b", 3, "", 3, "0_1")]);
    assert_eq!(test.group.state_name(), "Stable");
    let written = test.cx.records.len();
    test.set_topic("unrelated", 1);
    test.play(&[("a", 3, "0_0", 3, "-"), ("b", 3, "0_1", 3, "-")]);
    assert_eq!(test.cx.records.len(), written);
}

#[test]
fn a_task_changes_its_role_without_leaving_its_member() {
    let mut test = Fixture::new();
    test.cx.config.streams_num_standby_replicas = 1;
    test.play(&[
        ("a", 0, "", 2, "0_0 0_1"),
        ("b", 0, "", 3, "(0_0)"),
        ("a", 2, "0_0 0_1", 2, "0_0 (0_1)"),
        ("a", 2, "0_0 (0_1)", 3, "-"),
        ("b", 3, "(0_0)", 3, "(0_0) 0_1"),
        ("a", -1, "", -1, "-"),
        ("b", 3, "(0_0) 0_1", 4, "0_0 0_1"),
        // That answer was lost.
        ("b", 3, "(0_0) 0_1", 4, "0_0 0_1"),
    ]);
}

#[test]
fn the_epoch_of_a_heartbeat_says_what_the_member_wants() {
    for (member, epoch, owned, expected) in [
        ("a", 3, None, Ok(3)),
        ("a", 0, Some(""), Ok(3)),
        ("a", 2, Some("0_0"), Ok(3)),
        ("a", 2, Some("0_0 0_1"), Err(FencedMemberEpoch)),
        ("a", 2, None, Err(FencedMemberEpoch)),
        ("a", 1, Some("0_0"), Err(FencedMemberEpoch)),
        ("a", 4, Some("0_0"), Err(FencedMemberEpoch)),
        ("a", 3, Some("0_2"), Err(InvalidRequest)),
        ("a", 3, Some("(7_0)"), Err(InvalidRequest)),
        ("a", 0, Some("0_0"), Err(InvalidRequest)),
        ("a", 0, None, Err(InvalidRequest)),
        ("a", -1, None, Ok(-1)),
        ("a", -2, None, Err(InvalidRequest)),
        ("a", -3, None, Err(InvalidRequest)),
        (" ", 3, None, Err(InvalidRequest)),
        ("c", 3, None, Err(UnknownMemberId)),
        ("c", -1, None, Err(UnknownMemberId)),
        ("c", 0, Some(""), Err(GroupMaxSizeReached)),
    ] {
        let mut test = Fixture::revoking();
        test.cx.broker.group_streams_max_size = 2;
        test.beat("a", 2, "0_0");
        let result = test.send(member, epoch, |it| it.owned = owned.map(tasks));
        assert_eq!(
            result.map(|it| it.epoch),
            expected,
            "{member} {epoch} {owned:?}"
        );
    }
}

#[test]
fn slow_and_silent_members_are_removed_also_by_a_new_coordinator() {
    for fails_over in [false, true] {
        let mut test = Fixture::revoking();
        if fails_over {
            test.fail_over(0);
        }
        test.wait(19);
        test.play(&[("a", 2, "0_0 0_1", 2, "0_0")]);
        for (seconds, members) in [(1, 1), (24, 1), (1, 0)] {
            test.wait(seconds);
            assert_eq!(test.group.member_count(), members);
        }
    }
}

#[test]
fn a_static_member_restarts_without_a_rebalance() {
    let mut test = Fixture::new();
    let joined = Ok((2, Some(tasks("0_0 0_1"))));
    assert_eq!(test.send_static("a1", 0), joined);
    assert_eq!(test.send_static("a1", 0), joined, "the answer was lost");
    assert_eq!(test.send_static("a2", 0), Err(UnreleasedInstanceId));
    assert_eq!(test.send_static("a1", -2), Ok((-2, None)));
    assert_eq!(test.send_static("a1", 2), Err(FencedMemberEpoch));
    assert_eq!(test.send_static("a2", 0), joined);
    assert_eq!(test.send_static("a1", 2), Err(FencedInstanceId));
    assert_eq!(test.send_static("a1", -1), Err(FencedInstanceId));
    assert_eq!(test.send_static("a2", -2), Ok((-2, None)));
    test.wait(45);
    assert_eq!(test.group.state_name(), "Empty");
}

#[test]
fn assignments_wait_for_the_initial_delay_and_the_interval() {
    let mut test = Fixture::new();
    test.cx.config = TestContext::new().config;
    assert_eq!(test.statuses("a", 0), [StatusCode::AssignmentDelayed]);
    test.wait(2);
    test.play(&[("b", 0, "", 1, "")]);
    assert_eq!(test.group.state_name(), "Assigning");
    test.wait(1);
    test.play(&[("a", 1, "", 3, "0_0"), ("a", -1, "", -1, "-")]);
    assert_eq!(test.statuses("b", 1), [StatusCode::AssignmentDelayed]);
    test.wait(1);
    test.play(&[("b", 3, "0_1", 4, "0_0 0_1")]);
}

#[test]
fn tasks_run_only_while_all_topics_are_right() {
    let mut test = Fixture::new();
    test.beat("a", 0, "");
    test.set_topic("in", 0);
    test.play(&[("a", 2, "0_0 0_1", 2, "")]);
    assert_eq!(test.statuses("a", 2), [StatusCode::MissingSourceTopics]);
    test.set_topic("in", 1);
    assert_eq!(
        test.statuses("a", 3),
        [StatusCode::IncorrectlyPartitionedTopics]
    );
    test.set_topic("log", 0);
    assert_eq!(test.statuses("a", 4), [StatusCode::MissingInternalTopics]);
    assert_eq!(test.group.state_name(), "NotReady");
    test.set_topic("log", 1);
    test.play(&[("a", 5, "", 6, "0_0")]);
}

#[test]
fn the_first_member_decides_the_topology() {
    let mut test = Fixture::new();
    test.topology.epoch = 1;
    test.beat("a", 0, "");
    test.topology = parse_topology("other");
    assert_eq!(test.statuses("b", 0), [StatusCode::StaleTopology]);
    for epoch in [1, 2] {
        test.topology.epoch = epoch;
        assert_eq!(test.send("c", 0, |_| {}), Err(InvalidRequest));
    }
}

#[test]
fn what_does_not_fit_into_a_batch_is_refused() {
    let long = "x".repeat(1 << 20);
    let mut test = Fixture::new();
    let tags = KeyValues::from([("k".into(), long.as_str().into())]);
    assert_eq!(
        test.send("a", 0, |it| it.client_tags = Some(tags)),
        Err(InvalidRequest)
    );
    test.topology = parse_topology(&long);
    assert_eq!(test.send("a", 0, |_| {}), Err(StreamsInvalidTopology));
    test.set_topic("in", 1000);
    test.topology = parse_topology(&["in"; 95].join(";"));
    assert_eq!(test.send("a", 0, |_| {}), Err(StreamsInvalidTopology));
}

#[test]
fn a_shutdown_reaches_all_members_until_the_group_is_empty() {
    let mut test = Fixture::revoking();
    let shut_down = |it: &mut StreamsHeartbeat| it.shutdown_application = true;
    assert_eq!(test.send("x", -1, shut_down), Err(UnknownMemberId));
    assert_eq!(test.statuses("b", 3), []);
    test.send("a", -1, shut_down).expect("a member");
    assert_eq!(test.statuses("b", 3), [StatusCode::ShutdownApplication]);
    test.beat("b", -1, "");
    assert_eq!(test.statuses("c", 0), []);
}

#[test]
fn members_get_the_endpoints_after_each_change() {
    let mut test = Fixture::new();
    test.topology = parse_topology("in small");
    test.set_topic("small", 1);
    let endpoint = Endpoint {
        host: "h".into(),
        port: 80,
    };
    test.send("a", 0, |it| it.endpoint = Some(endpoint.clone()))
        .expect("valid");
    let mut known = 0;
    let mut news = |test: &mut Fixture, epoch| {
        let result = test
            .send("b", epoch, |it| it.endpoint_epoch = known)
            .expect("valid");
        known = result.endpoint_epoch;
        result.endpoints
    };
    let active = vec![("in".into(), vec![0, 1]), ("small".into(), vec![0])];
    let all = Some(vec![EndpointPartitions {
        endpoint,
        active,
        standby: Vec::new(),
    }]);
    assert_eq!(news(&mut test, 0), all);
    assert_eq!(news(&mut test, 3), None);
    test.fail_over(0);
    assert_eq!(news(&mut test, 3), all);
    test.beat("a", -1, "");
    assert_eq!(news(&mut test, 3), Some(Vec::new()));
}

#[test]
fn commits_are_fenced_by_task() {
    let mut test = Fixture::revoking();
    test.play(&[("a", 2, "0_0", 3, "-"), ("b", 3, "", 3, "0_1")]);
    let (new, old, transactional) = ((false, true), (false, false), (true, false));
    for case @ (member_id, epoch, topic, partition, request, expected) in [
        ("a", 3, "in", 1, new, Ok(())),
        ("a", 2, "in", 0, new, Ok(())),
        ("a", 2, "in", 0, transactional, Ok(())),
        ("a", 2, "in", 1, transactional, Err(StaleMemberEpoch)),
        ("a", 2, "log", 0, new, Err(StaleMemberEpoch)),
        ("b", 2, "in", 1, new, Err(StaleMemberEpoch)),
        ("a", 4, "in", 0, new, Err(StaleMemberEpoch)),
        ("a", 3, "in", 0, old, Err(UnsupportedVersion)),
        ("", -1, "in", 0, new, Err(UnknownMemberId)),
        ("", -1, "in", 0, transactional, Ok(())),
    ] {
        let (is_transactional, supports_member_epoch) = request;
        let committer = Committer {
            member_id,
            instance_id: None,
            epoch,
            is_transactional,
            supports_member_epoch,
        };
        let key = OffsetKey {
            topic: topic.into(),
            partition,
        };
        let offset = CommittedOffset::at(1);
        assert_eq!(
            test.group.validate_commit(&committer, &[(key, offset)]),
            expected,
            "{case:?}"
        );
    }
}

#[test]
fn a_join_that_was_written_in_part_is_assigned_when_it_is_repeated() {
    for kept in 0..6 {
        let mut test = Fixture::new();
        test.beat("a", 0, "");
        let before = test.cx.records.len();
        test.beat("b", 0, "");
        test.group = StreamsGroup::new("g".into());
        for record in test.cx.records.iter().take(before + kept) {
            test.group
                .apply(decode(record.key(), record.value()).expect("a valid record"));
        }
        test.beat("b", 0, "");
        assert_eq!(test.group.members["b"].target, tasks("0_1"), "{kept}");
    }
}
