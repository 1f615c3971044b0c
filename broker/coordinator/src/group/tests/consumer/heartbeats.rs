//! Rules single-owner and heartbeat-epochs.

use chronik_core::metadata::ConfigResource;
use chronik_protocol::ErrorCode::{
    FencedInstanceId, FencedMemberEpoch, GroupIdNotFound, InvalidRequest, UnknownMemberId,
};

use super::*;
use crate::group::TopicFilter;

#[test]
fn a_partition_moves_once_its_owner_no_longer_lists_it() {
    let mut h = Harness::revoking();
    for request in [alive("a", 2), full("a", 2, ALL), full("a", 2, &[0, 1, 2])] {
        assert_eq!(h.step(request).map(|it| it.0), Ok(2));
        assert_eq!(h.step(full("b", 3, &[])), Ok((3, vec![])));
        h.restart();
    }
    assert_eq!(
        h.consumer_group().expect("exists").members[0].assignment,
        of_t(ALL)
    );
    assert_eq!(h.step(full("a", 2, &[0, 1])), Ok((3, vec![0, 1])));
    assert_eq!(
        h.type_and_state(),
        Some((GroupType::Consumer, "Reconciling"))
    );
    assert_eq!(h.step(alive("b", 3)), Ok((3, vec![2, 3])));
    assert_eq!(h.type_and_state(), Some((GroupType::Consumer, "Stable")));
    let records = h.log.len();
    assert_eq!(
        h.consumer_heartbeat(alive("b", 3)).map(|it| it.assignment),
        Ok(None)
    );
    assert_eq!(h.log.len(), records);
}

#[test]
fn the_epoch_of_a_heartbeat_says_what_the_member_wants() {
    let in_other_group = |epoch| ConsumerHeartbeatRequest {
        group: "other".into(),
        ..alive("a", epoch)
    };
    for (request, expected) in [
        (full("a", 0, &[]), Ok((3, vec![0, 1]))),
        (full("a", 3, &[0, 1]), Ok((3, vec![0, 1]))),
        (full("a", 2, &[0]), Ok((3, vec![0, 1]))),
        (full("a", 2, &[0, 2]), Err(FencedMemberEpoch)),
        (alive("a", 2), Err(FencedMemberEpoch)),
        (full("a", 1, &[]), Err(FencedMemberEpoch)),
        (full("a", 4, &[]), Err(FencedMemberEpoch)),
        (alive("x", 3), Err(UnknownMemberId)),
        (as_static(alive("a", 3)), Err(UnknownMemberId)),
        (in_other_group(3), Err(GroupIdNotFound)),
        (in_other_group(-1), Err(GroupIdNotFound)),
        (alive("a", -1), Ok((-1, vec![]))),
        (alive("x", -1), Err(UnknownMemberId)),
        (alive("a", -2), Err(InvalidRequest)),
        (alive("a", -3), Err(InvalidRequest)),
    ] {
        let mut h = Harness::revoking();
        assert_eq!(h.step(full("a", 2, &[0, 1])), Ok((3, vec![0, 1])));
        assert_eq!(h.step(request.clone()), expected, "{request:?}");
    }
}

#[test]
fn a_refused_join_leaves_no_group() {
    type Change = fn(&mut ConsumerHeartbeatRequest);
    let cases: [(Change, ErrorCode); 11] = [
        (|it| it.member_id = "".into(), InvalidRequest),
        (|it| it.group = " ".into(), InvalidRequest),
        (|it| it.instance_id = Some("".into()), InvalidRequest),
        (|it| it.rack_id = Some("".into()), InvalidRequest),
        (|it| it.rebalance_timeout_ms = None, InvalidRequest),
        (|it| it.topics = None, InvalidRequest),
        (|it| it.owned = None, InvalidRequest),
        (|it| it.owned = Some(of_t(&[0])), InvalidRequest),
        (
            |it| it.topics = Some((0..50).map(|n| format!("{n:30000}").into()).collect()),
            InvalidRequest,
        ),
        (
            |it| it.assignor = Some("x".into()),
            ErrorCode::UnsupportedAssignor,
        ),
        (
            |it| it.regex = Some("(".into()),
            ErrorCode::InvalidRegularExpression,
        ),
    ];
    let mut h = Harness::for_consumers(&[]);
    for (change, error) in cases {
        let mut request = full("a", 0, &[]);
        change(&mut request);
        assert_eq!(h.step(request), Err(error));
        assert_eq!((h.type_and_state(), h.log.len()), (None, 0));
    }
}

#[test]
fn responses_wait_until_the_state_that_they_show_is_committed() {
    let mut h = Harness::for_consumers(&[]);
    let mut pending =
        [(); 2].map(|()| h.send(|reply| GroupRequest::ConsumerHeartbeat(full("a", 0, &[]), reply)));
    assert!(pending.iter_mut().all(is_waiting));
    h.fail(WriteError::NotLeader);
    assert!(
        pending
            .iter_mut()
            .all(|it| it.try_recv() == Err(oneshot::error::TryRecvError::Closed))
    );
}

#[test]
fn a_member_that_does_not_revoke_in_time_is_fenced() {
    for restarts in [false, true] {
        let mut h = Harness::revoking();
        if restarts {
            h.restart();
        }
        h.advance(REVOCATION_TIMEOUT.saturating_sub(MOMENT));
        assert!(h.step(full("a", 2, ALL)).is_ok());
        h.advance(MOMENT);
        assert_eq!(h.step(alive("a", 2)), Err(UnknownMemberId));
        assert_eq!(h.step(alive("b", 3)), Ok((4, ALL.to_vec())));
    }
}

#[test]
fn a_silent_member_is_fenced_after_the_session_timeout_of_its_group() {
    let mut h = Harness::for_consumers(&[]);
    let set = |name: &str, value: &str| (name.to_owned(), Some(value.to_owned()));
    h.change_metadata(Command::SetConfigs {
        resource: ConfigResource::Group("g".into()),
        changes: vec![
            set("consumer.session.timeout.ms", "50000"),
            set("consumer.heartbeat.interval.ms", "6000"),
        ],
    });
    assert_eq!(
        h.consumer_heartbeat(full("a", 0, &[]))
            .map(|it| it.heartbeat_interval_ms),
        Ok(6000)
    );
    h.advance(Duration::from_millis(49_999));
    assert_eq!(h.type_and_state(), Some((GroupType::Consumer, "Stable")));
    h.advance(MOMENT);
    assert_eq!(h.type_and_state(), Some((GroupType::Consumer, "Empty")));
}

#[test]
fn the_partitions_of_a_static_member_wait_for_its_successor() {
    let mut h = Harness::for_consumers(&[("group.consumer.max.size", "1")]);
    for _ in 0..2 {
        assert_eq!(h.step(as_static(full("a", 0, &[]))), Ok((2, ALL.to_vec())));
    }
    assert_eq!(
        h.step(as_static(full("b", 0, &[]))),
        Err(ErrorCode::UnreleasedInstanceId)
    );
    assert_eq!(h.step(as_static(alive("a", -2))), Ok((-2, vec![])));
    h.restart();
    assert_eq!(
        h.step(full("c", 0, &[])),
        Err(ErrorCode::GroupMaxSizeReached)
    );
    assert_eq!(h.step(as_static(full("b", 0, &[]))), Ok((2, ALL.to_vec())));
    for epoch in [2, -1, -2] {
        assert_eq!(h.step(as_static(alive("a", epoch))), Err(FencedInstanceId));
    }
    assert!(h.step(as_static(alive("b", -2))).is_ok());
    h.advance(CONSUMER_SESSION_TIMEOUT);
    assert_eq!(h.step(full("c", 0, &[])), Ok((4, ALL.to_vec())));
}

#[test]
fn assignments_keep_their_interval_but_unsubscribed_topics_are_revoked_at_once() {
    let mut h = Harness::for_consumers(&[("group.consumer.assignment.interval.ms", "1000")]);
    assert_eq!(h.step(full("a", 0, &[])), Ok((2, ALL.to_vec())));
    assert_eq!(h.step(full("b", 0, &[])), Ok((2, vec![])));
    let unsubscribed = |owned| ConsumerHeartbeatRequest {
        topics: Some(BTreeSet::new()),
        ..full("a", 2, owned)
    };
    assert_eq!(h.step(unsubscribed(ALL)), Ok((2, vec![])));
    assert_eq!(h.step(unsubscribed(&[])), Ok((2, vec![])));
    assert_eq!(h.type_and_state(), Some((GroupType::Consumer, "Assigning")));
    h.advance(Duration::from_secs(1));
    assert_eq!(h.step(alive("b", 2)), Ok((4, ALL.to_vec())));
}

#[test]
fn a_regular_expression_follows_the_topics() {
    let mut h = Harness::for_consumers(&[]);
    let by_regex = |epoch, regex: &str| ConsumerHeartbeatRequest {
        topics: None,
        regex: Some(regex.into()),
        ..full("a", epoch, &[])
    };
    assert_eq!(h.step(by_regex(0, "t.*")), Ok((2, ALL.to_vec())));
    h.create_topic("at", 2, 1);
    h.restart();
    assert_eq!(h.step(alive("a", 2)), Ok((2, vec![])));
    h.create_topic("t2", 9, 1);
    assert_eq!(h.step(alive("a", 2)), Ok((3, vec![0, 1, 2, 3, 0])));
    h.add_partition(4);
    assert_eq!(h.step(alive("a", 3)), Ok((4, vec![0, 1, 2, 3, 4, 0])));
    h.change_metadata(Command::DeleteTopic(topic_t()));
    h.change_metadata(Command::DeleteTopic(Cluster::topic_id(9)));
    h.create_topic("t2", 3, 2);
    assert_eq!(h.step(by_regex(4, "t.*")), Ok((5, vec![0, 1])));
    assert_eq!(h.step(by_regex(5, "")), Ok((6, vec![])));
}

#[test]
fn a_regular_expression_follows_the_groups_of_its_user() {
    let class = "org.apache.kafka.metadata.authorizer.StandardAuthorizer";
    let mut h = Harness::for_consumers(&[("authorizer.class.name", class)]);
    let in_groups = |count: u64, request| ConsumerHeartbeatRequest {
        topic_filter: Some(TopicFilter::new(count, move |_, _| count > 0)),
        ..request
    };
    let join = ConsumerHeartbeatRequest {
        topics: None,
        regex: Some("t.*".into()),
        ..full("a", 0, &[])
    };
    let (epoch, assigned) = h.step(in_groups(0, join)).unwrap();
    assert!(assigned.is_empty());
    let joined = h.step(in_groups(1, alive("a", epoch)));
    assert_eq!(joined, Ok((epoch + 1, ALL.to_vec())));
}

#[test]
fn with_an_authorizer_a_regular_expression_gets_no_topic_before_the_rights_are_known() {
    let class = "org.apache.kafka.metadata.authorizer.StandardAuthorizer";
    let mut h = Harness::for_consumers(&[("authorizer.class.name", class)]);
    let with_rights = |request| ConsumerHeartbeatRequest {
        topic_filter: Some(TopicFilter::new(0, |_, topic| topic != "top-secret")),
        ..request
    };
    let join = ConsumerHeartbeatRequest {
        topics: None,
        regex: Some("t.*".into()),
        ..full("a", 0, &[])
    };
    h.create_topic("top-secret", 2, 1);
    assert_eq!(h.step(with_rights(join)), Ok((2, ALL.to_vec())));
    h.restart();
    h.create_topic("t2", 9, 1);
    assert_eq!(h.step(alive("a", 2)), Ok((2, vec![])));
    assert_eq!(
        h.step(with_rights(alive("a", 2))),
        Ok((3, vec![0, 1, 2, 3, 0]))
    );
}

#[test]
fn the_group_uses_the_assignor_that_most_members_ask_for() {
    let mut h = Harness::for_consumers(&[]);
    for (member, wish, assignor, epoch) in [
        ("a", None, "uniform", 2),
        ("b", Some("range"), "range", 3),
        ("a", Some("uniform"), "uniform", 4),
        ("c", Some("range"), "range", 5),
    ] {
        h.step(ConsumerHeartbeatRequest {
            assignor: wish.map(Into::into),
            ..full(member, 0, &[])
        })
        .expect("joined");
        assert_eq!(
            h.consumer_group().map(|it| (it.assignor, it.epoch)),
            Some((assignor, epoch))
        );
    }
}

#[test]
fn a_write_that_takes_several_batches_can_end_after_each() {
    for committed in 0..=6 {
        let mut h = Harness::for_consumers(&[("message.max.bytes", "200")]);
        h.step(full("a", 0, &[])).expect("joined");
        drop(h.send(|reply| GroupRequest::ConsumerHeartbeat(full("b", 0, &[]), reply)));
        assert!(h.queue.len() > 6);
        h.queue.truncate(committed);
        h.flush();
        h.restart();
        for member in ["b", "a", "b"] {
            h.step(full(member, 0, &[])).expect("joined");
        }
        let members = h.consumer_group().expect("exists").members;
        let owned: Vec<_> = members
            .into_iter()
            .map(|it| indexes(it.assignment))
            .collect();
        assert_eq!(owned, [[0, 1], [2, 3]], "{committed} batches");
    }
}

#[test]
fn a_subscription_whose_partitions_exceed_one_record_is_refused() {
    let mut h = Harness::for_consumers(&[("message.max.bytes", "500")]);
    h.create_topic("wide", 2, 100);
    let request = ConsumerHeartbeatRequest {
        regex: Some(".*".into()),
        ..full("a", 0, &[])
    };
    assert_eq!(h.step(request), Err(InvalidRequest));
}
