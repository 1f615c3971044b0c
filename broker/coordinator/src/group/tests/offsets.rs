//! Committed offsets, their expiration, and groups without members.

use chronik_core::metadata::Command;

use super::*;

const WEEK: Duration = Duration::from_hours(7 * 24);
const ALMOST_WEEK: Duration = Duration::from_secs(7 * 24 * 3600 - 1);

fn delete_offsets(
    h: &mut Harness,
    group: &str,
    topics: &[&str],
) -> Result<Vec<ErrorCode>, ErrorCode> {
    let keys = topics
        .iter()
        .map(|topic| OffsetKey {
            topic: (*topic).into(),
            partition: 0,
        })
        .collect();
    response(h.send_and_flush(|reply| GroupRequest::DeleteOffsets(group.into(), keys, reply)))
}

fn delete_group(h: &mut Harness, group: &str) -> ErrorCode {
    response(h.send_and_flush(|reply| GroupRequest::DeleteGroup(group.into(), reply)))
}

#[test]
fn offsets_are_visible_once_they_are_durable() {
    let mut h = Harness::new();
    let request = commit("g", -1, "", "t", 7, h.now);
    let mut answer = h.send(|reply| GroupRequest::CommitOffsets(request, reply));
    assert!(is_waiting(&mut answer));
    assert_eq!(h.committed_before_flush("g"), None, "not durable yet");
    h.flush();
    assert_eq!(response(answer), Ok(()));
    assert_eq!(h.committed("g", "t"), Some(7));
    assert_eq!(h.committed("g", "other"), None);
    assert_eq!(h.committed("none", "t"), None);
}

impl Harness {
    /// Like `committed`, but does not make the queued writes durable.
    fn committed_before_flush(&mut self, group: &str) -> Option<i64> {
        let keys = vec![OffsetKey {
            topic: "t".into(),
            partition: 0,
        }];
        let request = FetchOffsetsRequest::Some {
            group: group.into(),
            keys,
        };
        response(self.send(|reply| GroupRequest::FetchOffsets(request, reply)))
            .remove(0)
            .1
            .map(|value| value.offset)
    }
}

#[test]
fn a_commit_that_cannot_be_written_changes_nothing() {
    let mut h = Harness::new();
    assert_eq!(h.commit("g", -1, "", 1), Ok(()));
    for (failure, error) in [
        (WriteError::Unavailable, ErrorCode::CoordinatorNotAvailable),
        (WriteError::NotLeader, ErrorCode::NotCoordinator),
        (WriteError::TooLarge, ErrorCode::InvalidCommitOffsetSize),
        (WriteError::Refused, ErrorCode::UnknownServerError),
    ] {
        let request = commit("g", -1, "", "t", 2, h.now);
        let answer = h.send(|reply| GroupRequest::CommitOffsets(request, reply));
        h.fail(failure);
        assert_eq!(response(answer), Err(error));
    }
    assert_eq!(h.committed("g", "t"), Some(1));
    let request = commit("new", -1, "", "t", 2, h.now);
    let _answer = h.send(|reply| GroupRequest::CommitOffsets(request, reply));
    h.fail(WriteError::Unavailable);
    assert_eq!(h.state("new"), "none");
}

#[test]
fn only_current_members_may_commit_to_a_group_with_members() {
    let mut h = Harness::new();
    assert_eq!(
        h.commit("none", 1, "nobody", 1),
        Err(ErrorCode::IllegalGeneration)
    );
    assert_eq!(h.commit("simple", -1, "", 1), Ok(()));
    assert_eq!(
        h.commit("simple", 1, "nobody", 1),
        Err(ErrorCode::UnknownMemberId)
    );
    let joined = h.join("g", "");
    h.advance(Duration::from_secs(3));
    let id = response(joined).member_id;
    assert_eq!(
        h.commit("g", 1, &id, 1),
        Err(ErrorCode::RebalanceInProgress),
        "no assignment yet"
    );
    response(h.sync("g", 1, &id, &[]));
    assert_eq!(h.commit("g", 1, &id, 1), Ok(()));
    assert_eq!(h.commit("g", 2, &id, 1), Err(ErrorCode::IllegalGeneration));
    assert_eq!(
        h.commit("g", -1, "", 1),
        Err(ErrorCode::UnknownMemberId),
        "the group has members"
    );
    assert_eq!(
        h.commit("g", 1, "nobody", 1),
        Err(ErrorCode::UnknownMemberId)
    );
    let _second = h.join("g", "");
    assert_eq!(
        h.commit("g", 1, &id, 2),
        Ok(()),
        "members can still commit when a rebalance starts"
    );
}

#[test]
fn offsets_of_subscribed_topics_are_not_deleted() {
    let mut h = Harness::new();
    let (leader, generation) = h.stable_group("g");
    assert_eq!(h.commit("g", generation, &leader, 1), Ok(()));
    assert_eq!(
        delete_offsets(&mut h, "g", &["t", "u"]),
        Ok(vec![ErrorCode::GroupSubscribedToTopic, ErrorCode::None])
    );
    assert_eq!(h.committed("g", "t"), Some(1));
    h.leave("g", &[(&leader, None)]);
    assert_eq!(
        delete_offsets(&mut h, "g", &["t"]),
        Ok(vec![ErrorCode::None])
    );
    assert_eq!(h.committed("g", "t"), None);
    assert_eq!(
        delete_offsets(&mut h, "none", &["t"]),
        Err(ErrorCode::GroupIdNotFound)
    );
    let mut connect = join("connect", "");
    connect.protocol_type = "connect".into();
    let _joined = h.join_with(connect);
    assert_eq!(
        delete_offsets(&mut h, "connect", &["t"]),
        Err(ErrorCode::NonEmptyGroup)
    );
}

#[test]
fn deleting_a_group_deletes_its_pending_commits_too() {
    let mut h = Harness::new();
    let request = commit("g", -1, "", "t", 7, h.now);
    let answer = h.send(|reply| GroupRequest::CommitOffsets(request, reply));
    let deleted = h.send(|reply| GroupRequest::DeleteGroup("g".into(), reply));
    h.flush();
    assert_eq!(
        (response(answer), response(deleted)),
        (Ok(()), ErrorCode::None)
    );
    assert_eq!(h.state("g"), "none");
    h.restart();
    assert_eq!(h.committed("g", "t"), None, "the log agrees");
}

#[test]
fn only_groups_without_members_are_deleted() {
    let mut h = Harness::new();
    let (leader, generation) = h.stable_group("g");
    h.commit("g", generation, &leader, 1).expect("committed");
    assert_eq!(delete_group(&mut h, "g"), ErrorCode::NonEmptyGroup);
    assert_eq!(delete_group(&mut h, "none"), ErrorCode::GroupIdNotFound);
    h.leave("g", &[(&leader, None)]);
    let failing = h.send(|reply| GroupRequest::DeleteGroup("g".into(), reply));
    assert_eq!(
        h.commit_error("g"),
        ErrorCode::CoordinatorNotAvailable,
        "it is being deleted"
    );
    h.fail(WriteError::Unavailable);
    assert_eq!(response(failing), ErrorCode::CoordinatorNotAvailable);
    assert_eq!(h.committed("g", "t"), Some(1));
    assert_eq!(delete_group(&mut h, "g"), ErrorCode::None);
    assert_eq!(h.state("g"), "none");
    h.restart();
    assert_eq!(h.state("g"), "none");
}

impl Harness {
    fn commit_error(&mut self, group: &str) -> ErrorCode {
        let request = commit(group, -1, "", "t", 2, self.now);
        response(self.send(|reply| GroupRequest::CommitOffsets(request, reply)))
            .expect_err("refused")
    }
}

#[test]
fn offsets_without_a_topic_id_are_deleted_with_their_topic() {
    let mut h = Harness::new();
    h.cluster.create("t", 1, &[&[0]], 1);
    h.shard.on_new_image(h.cluster.image(), h.now);
    h.commit("g", -1, "", 1).expect("committed");
    let request = commit("g", -1, "", "u", 2, h.now);
    response(h.send_and_flush(|reply| GroupRequest::CommitOffsets(request, reply)))
        .expect("committed");
    h.cluster.done(Command::DeleteTopic(Cluster::topic_id(1)));
    h.shard.on_new_image(h.cluster.image(), h.now);
    h.flush();
    assert_eq!(
        (h.committed("g", "t"), h.committed("g", "u")),
        (None, Some(2))
    );
    h.restart();
    assert_eq!(
        (h.committed("g", "t"), h.committed("g", "u")),
        (None, Some(2))
    );
}

#[test]
fn offsets_of_a_simple_consumer_expire_after_their_commit() {
    let mut h = Harness::new();
    h.commit("g", -1, "", 1).expect("committed");
    h.advance(ALMOST_WEEK);
    assert_eq!(h.committed("g", "t"), Some(1));
    h.advance(Duration::from_secs(601));
    assert_eq!(h.committed("g", "t"), None);
    assert_eq!(
        h.state("g"),
        "none",
        "a group without offsets and members is removed too"
    );
    h.restart();
    assert_eq!(h.state("g"), "none");
}

#[test]
fn offsets_of_a_group_expire_after_it_became_empty() {
    let mut h = Harness::new();
    let (leader, generation) = h.stable_group("g");
    h.commit("g", generation, &leader, 1).expect("committed");
    for _ in 0..WEEK.as_secs() / 9 + 100 {
        h.advance(Duration::from_secs(9));
        assert_eq!(h.heartbeat("g", generation, &leader), ErrorCode::None);
    }
    assert_eq!(
        h.committed("g", "t"),
        Some(1),
        "its members subscribe to the topic"
    );
    h.leave("g", &[(&leader, None)]);
    h.advance(ALMOST_WEEK);
    assert_eq!(h.committed("g", "t"), Some(1));
    h.advance(Duration::from_secs(601));
    assert_eq!(h.state("g"), "none");
}

#[test]
fn a_stable_groups_offsets_expire_for_topics_that_it_no_longer_subscribes_to() {
    let options = GroupOptions {
        offsets_retention: Duration::from_secs(700),
        ..GroupOptions::default()
    };
    let mut h = Harness::with(options);
    let (leader, generation) = h.stable_group("g");
    h.commit("g", generation, &leader, 1).expect("committed");
    let request = commit("g", generation, &leader, "former", 2, h.now);
    response(h.send_and_flush(|reply| GroupRequest::CommitOffsets(request, reply)))
        .expect("committed");
    for _ in 0..300 {
        h.advance(Duration::from_secs(5));
        assert_eq!(h.heartbeat("g", generation, &leader), ErrorCode::None);
    }
    assert_eq!(
        (h.committed("g", "t"), h.committed("g", "former")),
        (Some(1), None)
    );
}

#[test]
fn a_client_may_choose_the_retention_of_its_commit() {
    let mut h = Harness::new();
    let mut request = commit("g", -1, "", "t", 1, h.now);
    request.offsets[0].1.expire_timestamp_ms = Some(h.now.wall_ms + 1000);
    response(h.send_and_flush(|reply| GroupRequest::CommitOffsets(request, reply)))
        .expect("committed");
    h.advance(Duration::from_secs(601));
    assert_eq!(h.committed("g", "t"), None);
}

#[test]
fn no_offset_expires_while_the_node_does_not_know_the_time() {
    let mut h = Harness::new();
    h.commit("g", -1, "", 1).expect("committed");
    h.now.expiry_ms = None;
    h.advance(2 * ALMOST_WEEK);
    assert_eq!(h.committed("g", "t"), Some(1));
    let counted = || chronik_base::deletion::total("offsets_retention").items;
    let before = counted();
    h.now.expiry_ms = Some(h.now.wall_ms);
    h.advance(Duration::from_secs(601));
    assert_eq!(h.committed("g", "t"), None);
    assert!(counted() > before);
}

#[test]
fn every_offset_is_listed_and_counted() {
    let mut h = Harness::new();
    let (leader, generation) = h.stable_group("g");
    h.commit("g", generation, &leader, 1).expect("committed");
    h.commit("simple", -1, "", 2).expect("committed");
    let all = response(h.send_and_flush(|reply| {
        GroupRequest::FetchOffsets(FetchOffsetsRequest::All { group: "g".into() }, reply)
    }));
    assert_eq!(all.len(), 1);
    let mut listed = response(h.send_and_flush(GroupRequest::List));
    listed.sort_by(|a, b| a.group.cmp(&b.group));
    let listed: Vec<_> = listed
        .iter()
        .map(|group| (&*group.group, &*group.protocol_type, group.state))
        .collect();
    assert_eq!(
        listed,
        [("g", "consumer", "Stable"), ("simple", "", "Empty")]
    );
    let metrics = response(h.send_and_flush(GroupRequest::Metrics));
    let classic = |state| metrics.states[&(GroupType::Classic, state)];
    assert_eq!((classic("Stable"), classic("Empty")), (1, 1));
    assert_eq!((metrics.commits, metrics.completed_rebalances), (2, 1));
    let mut members: Vec<_> = metrics
        .groups
        .iter()
        .map(|group| (&*group.group, group.members))
        .collect();
    members.sort_unstable();
    assert_eq!(members, [("g", 1), ("simple", 0)]);
    let query = Arc::new(metrics.offsets_query(1, std::collections::HashMap::new()));
    let offsets = response(h.send_and_flush(|reply| GroupRequest::OffsetMetrics(query, reply)));
    assert_eq!((offsets.partitions.len(), offsets.topics.len()), (1, 1));
    assert_eq!(offsets.omitted_series, 2);
}

/// The deletion needs more tombstones than fit into a batch.
#[test]
fn a_group_of_any_size_can_be_deleted() {
    const PARTITIONS: i32 = 20_000;
    let mut h = Harness::new();
    let mut request = commit("g", -1, "", "t", 1, h.now);
    let (key, value) = request.offsets.pop().expect("there is one");
    let offsets = (0..PARTITIONS).map(|partition| {
        (
            OffsetKey {
                partition,
                ..key.clone()
            },
            value.clone(),
        )
    });
    request.offsets = offsets.collect();
    response(h.send_and_flush(|reply| GroupRequest::CommitOffsets(request, reply)))
        .expect("committed");

    let mut failed = h.send(|reply| GroupRequest::DeleteGroup("g".into(), reply));
    h.queue.extend(h.shard.take_writes());
    assert!(h.queue.len() > 1 && is_waiting(&mut failed));
    let first = h.queue.pop_front().expect("there are several");
    h.shard
        .complete_write(first.completion, Err(WriteError::Unavailable), h.now);
    h.flush();
    assert_eq!(
        response(failed),
        ErrorCode::CoordinatorNotAvailable,
        "one part of the deletion failed"
    );
    assert_eq!(h.state("g"), "Empty");

    let writes = h.log.len();
    assert_eq!(
        response(h.send_and_flush(|reply| GroupRequest::DeleteGroup("g".into(), reply))),
        ErrorCode::None
    );
    assert!(h.log.len() > writes, "the remaining offsets are deleted");
    assert_eq!(h.state("g"), "none");
    h.restart();
    assert_eq!(h.state("g"), "none");
}

/// Two connections may send commits whose offsets were all refused, because their metadata was too
/// large. The first completion removes the unused group.
#[test]
fn commits_without_offsets_do_not_need_their_group() {
    let mut h = Harness::new();
    let mut replies = Vec::new();
    for _ in 0..2 {
        let mut request = commit("g", -1, "", "t", 1, h.now);
        request.offsets.clear();
        replies.push(h.send(|reply| GroupRequest::CommitOffsets(request, reply)));
    }
    h.flush();
    for reply in replies {
        assert_eq!(response(reply), Ok(()));
    }
    assert_eq!(h.state("g"), "none");
}
