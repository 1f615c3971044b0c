//! The classic protocol with dynamic members.

use super::*;

#[test]
fn an_empty_group_starts_after_its_initial_delay() {
    let mut h = Harness::new();
    let mut first = h.join("g", "");
    h.advance(Duration::from_millis(2999));
    assert!(is_waiting(&mut first));
    assert_eq!(h.state("g"), "PreparingRebalance");
    h.advance(Duration::from_millis(1));
    let answer = response(first);
    assert_eq!((answer.error, answer.generation), (ErrorCode::None, 1));
    assert_eq!(answer.leader, answer.member_id);
    assert!(answer.member_id.starts_with("client-"));
    assert_eq!(answer.protocol.as_deref(), Some("range"));
    assert_eq!(answer.members.len(), 1);
    assert_eq!(h.state("g"), "CompletingRebalance");
}

#[test]
fn each_new_member_extends_the_first_delay_up_to_the_rebalance_timeout() {
    let mut h = Harness::new();
    let mut first = h.join("g", "");
    h.advance(Duration::from_secs(2));
    let mut second = h.join("g", "");
    h.advance(Duration::from_secs(2));
    assert!(is_waiting(&mut first) && is_waiting(&mut second));
    h.advance(Duration::from_secs(2));
    let (first, second) = (response(first), response(second));
    assert_eq!((first.generation, second.generation), (1, 1));
    assert_eq!(
        first.members.len() + second.members.len(),
        2,
        "only the leader gets the members"
    );
    assert_eq!(first.leader, second.leader);
}

#[test]
fn without_a_delay_the_group_starts_at_the_next_tick() {
    let mut h = Harness::with(GroupOptions {
        initial_rebalance_delay: Duration::ZERO,
        ..GroupOptions::default()
    });
    let first = h.join("g", "");
    h.advance(Duration::ZERO);
    assert_eq!(response(first).generation, 1);
}

#[test]
fn new_clients_must_join_again_with_the_member_id_that_they_got() {
    let mut h = Harness::new();
    let mut request = join("g", "");
    request.requires_known_id = true;
    let refused = response(h.join_with(request.clone()));
    assert_eq!(refused.error, ErrorCode::MemberIdRequired);
    assert_eq!(refused.generation, -1);
    request.member_id = refused.member_id.clone();
    let joined = h.join_with(request);
    h.advance(Duration::from_secs(3));
    assert_eq!(response(joined).member_id, refused.member_id);
}

#[test]
fn an_unused_member_id_expires_and_leaves_no_trace() {
    let mut h = Harness::new();
    let mut request = join("g", "");
    request.requires_known_id = true;
    assert_eq!(
        response(h.join_with(request)).error,
        ErrorCode::MemberIdRequired
    );
    assert_eq!(h.state("g"), "Empty");
    h.advance(SESSION_TIMEOUT);
    assert_eq!(h.state("g"), "none");
    assert!(h.log.is_empty());
}

#[test]
fn a_rebalance_waits_for_pending_member_ids_until_they_expire() {
    let mut h = Harness::new();
    let (leader, generation) = h.stable_group("g");
    let mut pending = join("g", "");
    pending.requires_known_id = true;
    assert_eq!(
        response(h.join_with(pending)).error,
        ErrorCode::MemberIdRequired
    );
    assert_eq!(
        h.heartbeat("g", generation, &leader),
        ErrorCode::None,
        "a pending member id causes no rebalance"
    );
    let mut rejoined = h.join("g", &leader);
    assert!(is_waiting(&mut rejoined));
    h.advance(SESSION_TIMEOUT);
    assert_eq!(response(rejoined).generation, 2);
}

#[test]
fn members_get_their_assignments_once_they_are_durable() {
    let mut h = Harness::new();
    let (a, b) = (h.join("g", ""), h.join("g", ""));
    h.advance(Duration::from_secs(6));
    let (a, b) = (response(a), response(b));
    let (leader, follower) = if a.members.is_empty() { (b, a) } else { (a, b) };
    let mut waiting = h.sync("g", 1, &follower.member_id, &[]);
    assert!(is_waiting(&mut waiting));
    let request = sync(
        "g",
        1,
        &leader.member_id,
        &[(&leader.member_id, "0"), (&follower.member_id, "1")],
    );
    let mut own = h.send(|reply| GroupRequest::Sync(request, reply));
    assert!(
        is_waiting(&mut own) && is_waiting(&mut waiting),
        "not durable yet"
    );
    assert_eq!(
        h.describe("g").expect("a group").state,
        "CompletingRebalance"
    );
    h.flush();
    assert_eq!(&response(own).assignment[..], b"0");
    let follower_answer = response(waiting);
    assert_eq!(&follower_answer.assignment[..], b"1");
    assert_eq!(follower_answer.protocol.as_deref(), Some("range"));
    assert_eq!(follower_answer.protocol_type.as_deref(), Some("consumer"));
    let group = h.describe("g").expect("a group");
    assert_eq!(
        (group.state, &*group.protocol, group.members.len()),
        ("Stable", "range", 2)
    );
    assert_eq!(
        &response(h.sync("g", 1, &follower.member_id, &[])).assignment[..],
        b"1",
        "a member can ask for its assignment again"
    );
}

#[test]
fn assignments_that_cannot_be_written_start_another_rebalance() {
    let mut h = Harness::new();
    let first = h.join("g", "");
    h.advance(Duration::from_secs(3));
    let id = response(first).member_id;
    for (failure, error) in [
        (WriteError::Unavailable, ErrorCode::CoordinatorNotAvailable),
        (WriteError::TooLarge, ErrorCode::UnknownServerError),
        (WriteError::NotLeader, ErrorCode::NotCoordinator),
    ] {
        let generation = h.current_generation("g");
        let request = sync("g", generation, &id, &[(&id, "0")]);
        let synced = h.send(|reply| GroupRequest::Sync(request, reply));
        h.fail(failure);
        assert_eq!(response(synced).error, error);
        assert_eq!(h.state("g"), "PreparingRebalance");
        assert_eq!(response(h.join("g", &id)).generation, generation + 1);
    }
}

impl Harness {
    /// Finds the generation of a group by sending heartbeats.
    fn current_generation(&mut self, group: &str) -> i32 {
        let member = self.describe(group).expect("a group").members[0]
            .member_id
            .to_string();
        (0..100)
            .find(|generation| {
                self.heartbeat(group, *generation, &member) != ErrorCode::IllegalGeneration
            })
            .expect("a generation below 100")
    }
}

#[test]
fn a_member_that_joins_makes_the_others_rejoin() {
    let mut h = Harness::new();
    let (leader, generation) = h.stable_group("g");
    let mut second = h.join("g", "");
    assert!(is_waiting(&mut second));
    assert_eq!(
        h.heartbeat("g", generation, &leader),
        ErrorCode::RebalanceInProgress
    );
    assert_eq!(
        response(h.sync("g", generation, &leader, &[])).error,
        ErrorCode::RebalanceInProgress
    );
    let rejoined = response(h.join("g", &leader));
    assert_eq!(
        (rejoined.generation, rejoined.members.len()),
        (generation + 1, 2)
    );
    assert_eq!(response(second).leader.to_string(), leader);
}

#[test]
fn a_leader_that_joins_again_forces_a_rebalance_a_follower_does_not() {
    let mut h = Harness::new();
    let (leader, _) = h.stable_group("g");
    let second = h.join("g", "");
    let generation = response(h.join("g", &leader)).generation;
    let follower = response(second).member_id;
    response(h.sync("g", generation, &leader, &[]));
    response(h.sync("g", generation, &follower, &[]));
    let same = response(h.join("g", &follower));
    assert_eq!(
        (same.error, same.generation, same.members.len()),
        (ErrorCode::None, generation, 0)
    );
    assert_eq!(h.state("g"), "Stable");
    let mut changed = join("g", &follower);
    changed.protocols = vec![("range".into(), subscription("other"))];
    let mut rejoined = h.join_with(changed);
    assert!(is_waiting(&mut rejoined));
    assert_eq!(response(h.join("g", &leader)).generation, generation + 1);
    assert_eq!(response(rejoined).generation, generation + 1);
    let mut again = h.join("g", &leader);
    // The group still waits for the assignments, so the same request gets the same response.
    assert_eq!(
        response(std::mem::replace(&mut again, h.join("g", &leader))).generation,
        generation + 1
    );
}

#[test]
fn a_member_that_does_not_rejoin_in_time_is_removed() {
    let mut h = Harness::new();
    let (leader, generation) = h.stable_group("g");
    let second = h.join("g", "");
    for _ in 0..REBALANCE_TIMEOUT.as_secs() / 5 {
        assert_eq!(
            h.heartbeat("g", generation, &leader),
            ErrorCode::RebalanceInProgress
        );
        h.advance(Duration::from_secs(5));
    }
    let second = response(second);
    assert_eq!(
        (second.generation, second.members.len()),
        (generation + 1, 1)
    );
    assert_eq!(second.leader, second.member_id);
    assert_eq!(
        h.heartbeat("g", generation, &leader),
        ErrorCode::UnknownMemberId
    );
}

#[test]
fn a_member_without_heartbeats_is_removed_after_its_session_timeout() {
    let mut h = Harness::new();
    let (leader, generation) = h.stable_group("g");
    h.advance(ALMOST_SESSION_TIMEOUT);
    assert_eq!(h.heartbeat("g", generation, &leader), ErrorCode::None);
    h.advance(ALMOST_SESSION_TIMEOUT);
    assert_eq!(
        h.commit("g", generation, &leader, 3),
        Ok(()),
        "a commit renews the session"
    );
    h.advance(ALMOST_SESSION_TIMEOUT);
    assert_eq!(h.state("g"), "Stable");
    h.advance(Duration::from_millis(1));
    assert_eq!(h.state("g"), "Empty");
    assert_eq!(
        h.heartbeat("g", generation, &leader),
        ErrorCode::UnknownMemberId
    );
}

#[test]
fn a_member_that_does_not_fetch_its_assignment_is_removed() {
    let mut h = Harness::new();
    let (a, b) = (h.join("g", ""), h.join("g", ""));
    h.advance(Duration::from_secs(6));
    let (a, b) = (response(a), response(b));
    let (leader, follower) = if a.members.is_empty() { (b, a) } else { (a, b) };
    response(h.sync("g", 1, &leader.member_id, &[]));
    for _ in 0..REBALANCE_TIMEOUT.as_secs() / 5 {
        assert_eq!(h.heartbeat("g", 1, &leader.member_id), ErrorCode::None);
        assert_eq!(h.heartbeat("g", 1, &follower.member_id), ErrorCode::None);
        h.advance(Duration::from_secs(5));
    }
    assert_eq!(
        h.heartbeat("g", 1, &leader.member_id),
        ErrorCode::RebalanceInProgress
    );
    assert_eq!(
        h.heartbeat("g", 1, &follower.member_id),
        ErrorCode::UnknownMemberId
    );
}

#[test]
fn a_new_member_that_never_gets_its_id_is_removed_after_five_minutes() {
    let mut h = Harness::new();
    let mut slow = join("g", "");
    slow.rebalance_timeout = Duration::from_hours(1);
    slow.session_timeout = Duration::from_mins(30);
    let first = h.join_with(slow.clone());
    h.advance(Duration::from_secs(3));
    let leader = response(first).member_id;
    response(h.sync("g", 1, &leader, &[]));
    let mut lost = h.join_with(slow);
    h.advance(Duration::from_secs(299));
    assert!(is_waiting(&mut lost));
    h.advance(Duration::from_secs(1));
    assert_eq!(response(lost).error, ErrorCode::UnknownMemberId);
    assert_eq!(h.describe("g").expect("a group").members.len(), 1);
}

#[test]
fn leaving_rebalances_at_once_and_the_last_leaves_an_empty_group() {
    let mut h = Harness::new();
    let (leader, generation) = h.stable_group("g");
    assert_eq!(
        h.leave("g", &[("nobody", None), (&leader, None)]),
        [ErrorCode::UnknownMemberId, ErrorCode::None]
    );
    let group = h.describe("g").expect("a group");
    assert_eq!(
        (group.state, &*group.protocol_type, &*group.protocol),
        ("Empty", "consumer", "")
    );
    assert_eq!(
        h.heartbeat("g", generation, &leader),
        ErrorCode::UnknownMemberId
    );
    let Some(CoordinatorRecord::Group {
        value: Some(record),
        ..
    }) = h.log.last()
    else {
        panic!("{:?}", h.log.last())
    };
    assert_eq!(
        (record.generation, record.members.len(), &record.leader),
        (generation + 1, 0, &None)
    );
    assert_eq!(
        h.leave("none", &[("a", None)]),
        [ErrorCode::UnknownMemberId]
    );
}

#[test]
fn requests_of_the_wrong_member_generation_or_protocol_are_refused() {
    let mut h = Harness::new();
    let (leader, generation) = h.stable_group("g");
    assert_eq!(
        response(h.join("g", "nobody")).error,
        ErrorCode::UnknownMemberId
    );
    assert_eq!(
        response(h.join("none", "nobody")).error,
        ErrorCode::UnknownMemberId
    );
    assert_eq!(
        response(h.sync("none", 1, "nobody", &[])).error,
        ErrorCode::UnknownMemberId
    );
    assert_eq!(
        response(h.sync("g", generation + 1, &leader, &[])).error,
        ErrorCode::IllegalGeneration
    );
    assert_eq!(
        h.heartbeat("g", generation + 1, &leader),
        ErrorCode::IllegalGeneration
    );
    assert_eq!(
        h.heartbeat("g", generation, "nobody"),
        ErrorCode::UnknownMemberId
    );
    assert_eq!(
        h.heartbeat("none", generation, "nobody"),
        ErrorCode::UnknownMemberId
    );
    let mut wrong = sync("g", generation, &leader, &[]);
    wrong.protocol = Some("nope".into());
    assert_eq!(
        response(h.send_and_flush(|reply| GroupRequest::Sync(wrong, reply))).error,
        ErrorCode::InconsistentGroupProtocol
    );
    let mut connect = join("g", "");
    connect.protocol_type = "connect".into();
    let mut alien = join("g", "");
    alien.protocols = vec![("alien".into(), Bytes::new())];
    let mut silent = join("new", "");
    silent.protocols.clear();
    for request in [connect, alien, silent] {
        assert_eq!(
            response(h.join_with(request)).error,
            ErrorCode::InconsistentGroupProtocol
        );
    }
    assert_eq!(
        h.state("new"),
        "none",
        "a rejected request creates no group"
    );
}

#[test]
fn the_protocol_is_the_one_that_most_members_prefer_of_those_that_all_support() {
    let mut h = Harness::new();
    let protocols = |names: &[&str]| {
        names
            .iter()
            .map(|name| ((*name).into(), Bytes::new()))
            .collect::<Vec<_>>()
    };
    let mut answers = Vec::new();
    for names in [
        &["sticky", "range", "own"][..],
        &["range", "sticky"],
        &["range", "sticky"],
    ] {
        let mut request = join("g", "");
        request.protocols = protocols(names);
        answers.push(h.join_with(request));
    }
    h.advance(Duration::from_secs(6));
    for answer in answers {
        assert_eq!(response(answer).protocol.as_deref(), Some("range"));
    }
}

#[test]
fn a_full_group_rejects_new_members() {
    let mut h = Harness::with(GroupOptions {
        max_size: 1,
        ..GroupOptions::default()
    });
    let (leader, generation) = h.stable_group("g");
    let refused = response(h.join("g", ""));
    assert_eq!(
        (refused.error, &*refused.member_id),
        (ErrorCode::GroupMaxSizeReached, "")
    );
    assert_eq!(h.heartbeat("g", generation, &leader), ErrorCode::None);
    assert_eq!(response(h.join("g", &leader)).generation, generation + 1);
}

#[test]
fn a_restart_keeps_stable_groups_and_renews_their_sessions() {
    let mut h = Harness::new();
    let (leader, generation) = h.stable_group("g");
    let before = h.describe("g");
    h.advance(ALMOST_SESSION_TIMEOUT);
    h.restart();
    assert_eq!(h.describe("g"), before);
    h.advance(ALMOST_SESSION_TIMEOUT);
    assert_eq!(h.heartbeat("g", generation, &leader), ErrorCode::None);
    assert_eq!(h.commit("g", generation, &leader, 5), Ok(()));
    h.advance(SESSION_TIMEOUT);
    assert_eq!(h.state("g"), "Empty");
}

#[test]
fn the_older_of_two_join_requests_of_a_member_gets_an_error() {
    let mut h = Harness::new();
    let (leader, _) = h.stable_group("g");
    let second = h.join("g", "");
    let generation = response(h.join("g", &leader)).generation;
    let follower = response(second).member_id;
    response(h.sync("g", generation, &leader, &[]));
    let _third = h.join("g", "");
    let older = h.join("g", &follower);
    let mut newer = h.join("g", &follower);
    assert_eq!(response(older).error, ErrorCode::RebalanceInProgress);
    assert!(is_waiting(&mut newer));
}
