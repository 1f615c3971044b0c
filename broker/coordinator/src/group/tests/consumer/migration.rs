//! Rule group-migration.

use chronik_protocol::ErrorCode::{
    GroupIdNotFound, InconsistentGroupProtocol, RebalanceInProgress,
};

use super::*;

const POLICY: &str = "group.consumer.migration.policy";

/// Makes a stable classic group at generation 1, and returns the id of its member.
fn classic_group(h: &mut Harness, join: JoinRequest, assignment: Bytes) -> Arc<str> {
    let joined = h.join_with(join);
    h.advance(h.options.initial_rebalance_delay);
    let id = response(joined).member_id;
    let mut request = sync("g", 1, &id, &[]);
    request.assignments.insert(id.clone(), assignment);
    assert_eq!(
        response(h.send_and_flush(|reply| GroupRequest::Sync(request, reply))).error,
        ErrorCode::None
    );
    id
}

fn with_classic_member(settings: &[(&'static str, &str)]) -> (Harness, Arc<str>) {
    let mut h = Harness::for_consumers(settings);
    let id = classic_group(&mut h, classic_join("", &[]), classic_assignment(ALL));
    (h, id)
}

/// Sends JoinGroup and SyncGroup, and returns the generation and the partitions.
fn rejoin(h: &mut Harness, member: &str, owned: &[i32]) -> (i32, Vec<i32>) {
    let generation = response(h.join_with(classic_join(member, owned))).generation;
    (
        generation,
        synced_partitions(response(h.sync("g", generation, member, &[]))),
    )
}

fn send_in_one_batch(h: &mut Harness, request: ConsumerHeartbeatRequest) {
    let pending = h.send(|reply| GroupRequest::ConsumerHeartbeat(request, reply));
    assert_eq!(
        h.queue
            .iter()
            .filter(|write| !write.records.is_empty())
            .count(),
        1
    );
    h.flush();
    response(pending).expect("accepted");
}

#[test]
fn a_group_is_upgraded_and_downgraded_while_a_classic_member_consumes() {
    let (mut h, old) = with_classic_member(&[]);
    send_in_one_batch(&mut h, full("new", 0, &[]));
    h.restart();
    assert_eq!(h.heartbeat("g", 1, &old), RebalanceInProgress);
    assert_eq!(h.commit("g", 1, &old, 5), Ok(()));
    assert_eq!(rejoin(&mut h, &old, ALL), (1, vec![0, 1]));
    assert_eq!(h.step(alive("new", 2)), Ok((2, vec![])));
    assert_eq!(rejoin(&mut h, &old, &[0, 1]), (2, vec![0, 1]));
    assert_eq!(h.step(alive("new", 2)), Ok((2, vec![2, 3])));
    assert_eq!(h.heartbeat("g", 2, &old), ErrorCode::None);
    assert_eq!(h.heartbeat("g", 1, &old), ErrorCode::IllegalGeneration);
    assert_eq!(h.heartbeat("g", 2, "new"), ErrorCode::UnknownMemberId);

    send_in_one_batch(&mut h, alive("new", -1));
    // The next coordinator must rebalance too, or two partitions would stay without an owner.
    for _ in 0..2 {
        assert_eq!(
            h.type_and_state(),
            Some((GroupType::Classic, "PreparingRebalance"))
        );
        h.restart();
    }
    let described = h.describe("g").expect("exists").members.remove(0);
    assert_eq!(described.assignment[2..], classic_assignment(&[0, 1])[2..]);
    let joined = response(h.join_with(classic_join(&old, &[0, 1])));
    assert_eq!(
        (joined.generation, joined.leader, h.committed("g", "t")),
        (3, old, Some(5))
    );
}

#[test]
fn an_upgrade_that_is_not_possible_changes_nothing() {
    let consumer = || classic_join("", &[]);
    let worker = JoinRequest {
        protocol_type: "connect".into(),
        ..consumer()
    };
    let (all, allowed) = (|| classic_assignment(ALL), (POLICY, "upgrade"));
    let with_user_data = Bytes::from_static(b"\0\0\0\0\0\0\0\0\0\x01x");
    for (setting, join, assignment, error) in [
        ((POLICY, "disabled"), consumer(), all(), GroupIdNotFound),
        ((POLICY, "DOWNGRADE"), consumer(), all(), GroupIdNotFound),
        (
            ("message.max.bytes", "400"),
            consumer(),
            all(),
            GroupIdNotFound,
        ),
        (allowed, worker, all(), GroupIdNotFound),
        (allowed, consumer(), "x".into(), GroupIdNotFound),
        (allowed, consumer(), with_user_data, GroupIdNotFound),
        (
            ("group.consumer.max.size", "1"),
            consumer(),
            all(),
            ErrorCode::GroupMaxSizeReached,
        ),
    ] {
        let mut h = Harness::for_consumers(&[setting]);
        classic_group(&mut h, join, assignment);
        assert_eq!(h.step(full("new", 0, &[])), Err(error), "{setting:?}");
        assert_eq!((h.state("g"), h.log.len()), ("Stable", 1));
        h.advance(SESSION_TIMEOUT);
        assert_eq!(h.state("g"), "Empty");
    }
}

#[test]
fn a_cooperative_member_keeps_its_partitions_through_an_upgrade_during_a_rebalance() {
    let (mut h, old) = with_classic_member(&[]);
    assert_eq!(response(h.join_with(classic_join(&old, ALL))).generation, 2);
    // This join discards the assignments.
    let waiting = h.join_with(classic_join("", &[]));
    assert_eq!(h.step(full("new", 0, &[])), Ok((3, vec![])));
    assert_eq!(response(waiting).error, RebalanceInProgress);
}

#[test]
fn classic_members_alone_get_all_partitions_if_the_policy_forbids_a_downgrade() {
    let (mut h, old) = with_classic_member(&[(POLICY, "upgrade")]);
    h.step(full("new", 0, &[])).expect("joined");
    assert_eq!(rejoin(&mut h, &old, &[]), (2, vec![0, 1]));
    assert_eq!(
        h.leave("g", &[("new", None), ("x", None)]),
        [ErrorCode::None, ErrorCode::UnknownMemberId]
    );
    assert_eq!(h.heartbeat("g", 2, &old), RebalanceInProgress);
    assert_eq!(rejoin(&mut h, &old, &[]), (3, ALL.to_vec()));
}

#[test]
fn a_classic_member_that_does_not_join_again_in_time_is_fenced() {
    let (mut h, old) = with_classic_member(&[]);
    for _ in 0..10 {
        assert_eq!(h.step(full("new", 0, &[])), Ok((2, vec![])));
        assert_eq!(h.heartbeat("g", 1, &old), RebalanceInProgress);
        h.advance(REBALANCE_TIMEOUT / 10);
    }
    assert_eq!(h.step(alive("new", 2)), Ok((3, ALL.to_vec())));
}

#[test]
fn a_static_member_changes_its_protocol_without_a_rebalance() {
    let mut h = Harness::for_consumers(&[]);
    let join = JoinRequest {
        instance_id: Some("i".into()),
        ..classic_join("", &[])
    };
    classic_group(&mut h, join.clone(), classic_assignment(ALL));
    assert_eq!(
        h.step(as_static(full("new", 0, &[]))),
        Ok((1, ALL.to_vec()))
    );
    let id = response(h.join_with(join)).member_id;
    assert_eq!(h.type_and_state(), Some((GroupType::Classic, "Stable")));
    assert_eq!(synced_partitions(response(h.sync("g", 1, &id, &[]))), ALL);
}

#[test]
fn an_empty_group_changes_its_type_under_any_policy_and_keeps_its_offsets() {
    let (mut h, old) = with_classic_member(&[(POLICY, "disabled")]);
    assert_eq!(h.commit("g", 1, &old, 5), Ok(()));
    h.leave("g", &[(&old, None)]);
    assert_eq!(h.step(full("new", 0, &[])), Ok((2, ALL.to_vec())));
    assert_eq!(response(h.join("g", "")).error, InconsistentGroupProtocol);
    h.step(alive("new", -1)).expect("left");
    let without_protocols = JoinRequest {
        protocols: Vec::new(),
        ..join("g", "")
    };
    assert_eq!(
        response(h.join_with(without_protocols)).error,
        InconsistentGroupProtocol
    );
    assert_eq!(h.type_and_state(), Some((GroupType::Consumer, "Empty")));
    h.stable_group("g");
    h.restart();
    assert_eq!((h.state("g"), h.committed("g", "t")), ("Stable", Some(5)));
}

#[test]
fn classic_requests_do_not_pile_up_behind_a_stalled_write() {
    let (mut h, old) = with_classic_member(&[]);
    drop(h.send(|reply| GroupRequest::ConsumerHeartbeat(full("new", 0, &[]), reply)));
    assert!((0..100_000).any(|_| !is_waiting(&mut h.send(GroupRequest::AwaitWrites))));
    assert_eq!(
        h.heartbeat("g", 1, &old),
        ErrorCode::CoordinatorNotAvailable
    );
    // That call has completed the writes.
    assert_eq!(h.heartbeat("g", 1, &old), RebalanceInProgress);
}
