//! Static members (KIP-345).

use super::*;

fn static_join(member: &str, instance: &str) -> JoinRequest {
    JoinRequest {
        instance_id: Some(instance.into()),
        requires_known_id: true,
        ..join("g", member)
    }
}

/// Creates a stable group with the static members `a`, which is the leader, and `b`. Returns their
/// member ids and the generation.
fn two_static_members(h: &mut Harness) -> ((String, String), i32) {
    let (a, b) = (
        h.join_with(static_join("", "a")),
        h.join_with(static_join("", "b")),
    );
    h.advance(Duration::from_secs(6));
    let (a, b) = (response(a), response(b));
    assert_eq!(
        (a.generation, b.generation, &a.leader),
        (1, 1, &a.member_id)
    );
    assert!(a.member_id.starts_with("a-"), "{}", a.member_id);
    let (a, b) = (a.member_id.to_string(), b.member_id.to_string());
    response(h.sync("g", 1, &a, &[(&a, "0"), (&b, "1")]));
    assert_eq!(&response(h.sync("g", 1, &b, &[])).assignment[..], b"1");
    ((a, b), 1)
}

#[test]
fn a_static_member_that_returns_causes_no_rebalance() {
    let mut h = Harness::new();
    let ((a, b), generation) = two_static_members(&mut h);
    let back = response(h.join_with(static_join("", "b")));
    assert_eq!((back.error, back.generation), (ErrorCode::None, generation));
    assert_ne!(back.member_id.to_string(), b);
    assert_eq!(
        (back.members.len(), back.leader.to_string()),
        (0, a.clone())
    );
    assert_eq!(h.state("g"), "Stable");
    assert_eq!(
        &response(h.sync("g", generation, &back.member_id, &[])).assignment[..],
        b"1"
    );
    assert_eq!(h.heartbeat("g", generation, &a), ErrorCode::None);
    let mut old = HeartbeatRequest {
        group: "g".into(),
        generation,
        member_id: b.into(),
        instance_id: Some("b".into()),
    };
    assert_eq!(
        response(h.send_and_flush(|reply| GroupRequest::Heartbeat(old.clone(), reply))),
        ErrorCode::FencedInstanceId
    );
    old.instance_id = Some("c".into());
    assert_eq!(
        response(h.send_and_flush(|reply| GroupRequest::Heartbeat(old, reply))),
        ErrorCode::UnknownMemberId
    );
}

#[test]
fn a_leader_that_returns_skips_the_assignment_if_its_client_supports_that() {
    let mut h = Harness::new();
    let ((a, _), generation) = two_static_members(&mut h);
    // An older client would assign again if it found out that it is the leader.
    let old_client = response(h.join_with(static_join("", "a")));
    assert_eq!(
        (old_client.leader.to_string(), old_client.members.len()),
        (a, 0)
    );
    assert!(!old_client.skip_assignment);
    let request = JoinRequest {
        supports_skip_assignment: true,
        ..static_join("", "a")
    };
    let back = response(h.join_with(request));
    assert_eq!(
        (back.generation, &back.leader, back.members.len()),
        (generation, &back.member_id, 2)
    );
    assert!(back.skip_assignment);
}

#[test]
fn a_replacement_waits_until_it_is_durable_and_is_undone_if_the_write_fails() {
    let mut h = Harness::new();
    let ((_, b), generation) = two_static_members(&mut h);
    let mut back = h.send(|reply| GroupRequest::Join(static_join("", "b"), reply));
    assert!(is_waiting(&mut back));
    h.fail(WriteError::Unavailable);
    assert_eq!(response(back).error, ErrorCode::CoordinatorNotAvailable);
    assert_eq!(h.heartbeat("g", generation, &b), ErrorCode::None);
    let back = response(h.join_with(static_join("", "b"))).member_id;
    h.restart();
    assert_eq!(h.heartbeat("g", generation, &back), ErrorCode::None);
    assert_eq!(h.heartbeat("g", generation, &b), ErrorCode::UnknownMemberId);
}

#[test]
fn a_replacement_that_changes_the_protocol_rebalances() {
    let mut h = Harness::new();
    let ((a, _), generation) = two_static_members(&mut h);
    let mut both = static_join(&a, "a");
    both.protocols
        .insert(0, ("sticky".into(), subscription("t")));
    let mut first = h.join_with(both);
    assert!(
        is_waiting(&mut first),
        "a leader that joins again rebalances"
    );
    let mut sticky = static_join("", "b");
    sticky.protocols = vec![("sticky".into(), subscription("t"))];
    assert_eq!(
        response(h.join_with(sticky)).error,
        ErrorCode::InconsistentGroupProtocol,
        "the previous member b supports only range"
    );
    let mut sticky = static_join("", "b");
    sticky
        .protocols
        .insert(0, ("sticky".into(), subscription("t")));
    let second = response(h.join_with(sticky));
    assert_eq!(
        (second.generation, second.protocol.as_deref()),
        (generation + 1, Some("sticky"))
    );
    assert_eq!(response(first).generation, generation + 1);
}

#[test]
fn requests_that_wait_with_the_old_member_id_are_fenced() {
    let mut h = Harness::new();
    let ((a, b), _) = two_static_members(&mut h);
    let rejoin = h.join_with(static_join(&a, "a"));
    let back = h.join_with(static_join("", "a"));
    let fenced = response(rejoin);
    assert_eq!(
        (fenced.error, fenced.member_id.to_string()),
        (ErrorCode::FencedInstanceId, a)
    );
    let b = response(h.join_with(static_join(&b, "b")));
    assert_eq!((response(back).generation, b.generation), (2, 2));
    let mut waiting = h.sync("g", 2, &b.member_id, &[]);
    assert!(is_waiting(&mut waiting));
    let _back = h.join_with(static_join("", "b"));
    assert_eq!(response(waiting).error, ErrorCode::FencedInstanceId);
    assert_eq!(
        h.state("g"),
        "PreparingRebalance",
        "the leader may be assigning partitions to the old member id"
    );
}

#[test]
fn static_members_stay_through_a_rebalance_that_they_miss() {
    let mut h = Harness::new();
    let ((a, b), generation) = two_static_members(&mut h);
    let request = JoinRequest {
        session_timeout: Duration::from_secs(1000),
        ..static_join(&b, "b")
    };
    let mut changed = request.clone();
    changed.protocols = vec![("range".into(), subscription("u"))];
    let joined = h.join_with(changed);
    for _ in 0..12 {
        assert_eq!(
            h.heartbeat("g", generation, &a),
            ErrorCode::RebalanceInProgress
        );
        h.advance(Duration::from_secs(5));
    }
    let joined = response(joined);
    assert_eq!(
        (
            joined.generation,
            joined.leader.to_string(),
            joined.members.len()
        ),
        (2, b, 2)
    );
    assert_eq!(h.heartbeat("g", 2, &a), ErrorCode::None);
}

#[test]
fn an_administrator_removes_a_static_member_by_its_instance() {
    let mut h = Harness::new();
    let ((a, b), generation) = two_static_members(&mut h);
    let outcomes = h.leave(
        "g",
        &[
            ("", Some("b")),
            ("", Some("nobody")),
            ("", None),
            (&a, Some("b")),
        ],
    );
    assert_eq!(
        outcomes,
        [
            ErrorCode::None,
            ErrorCode::UnknownMemberId,
            ErrorCode::UnknownMemberId,
            ErrorCode::UnknownMemberId
        ]
    );
    assert_eq!(h.heartbeat("g", generation, &b), ErrorCode::UnknownMemberId);
    assert_eq!(
        h.heartbeat("g", generation, &a),
        ErrorCode::RebalanceInProgress
    );
}

#[test]
fn commits_of_a_fenced_instance_are_refused() {
    let mut h = Harness::new();
    let ((_, b), generation) = two_static_members(&mut h);
    response(h.join_with(static_join("", "b")));
    let mut request = commit("g", generation, &b, "t", 1, h.now);
    request.instance_id = Some("b".into());
    assert_eq!(
        response(h.send_and_flush(|reply| GroupRequest::CommitOffsets(request, reply))),
        Err(ErrorCode::FencedInstanceId)
    );
}

/// Other programs can write to `__consumer_offsets`.
#[test]
fn a_record_that_names_a_member_twice_does_no_harm() {
    let mut h = Harness::new();
    two_static_members(&mut h);
    let mut record = h.log.last().expect("the group was written").clone();
    let CoordinatorRecord::Group {
        value: Some(value), ..
    } = &mut record
    else {
        panic!("{record:?}")
    };
    value.members[1].member_id = value.members[0].member_id.clone();
    h.log.push(record);
    h.restart();
    for instance in ["a", "b"] {
        h.join_with(static_join("", instance));
    }
    assert_ne!(h.state("g"), "none");
}
