//! Rule offset-fencing, and the deletion of offsets and groups.

use chronik_protocol::ErrorCode::{IllegalGeneration, StaleMemberEpoch, UnknownMemberId};

use super::*;
use crate::group::FetchingMember;
use crate::group::consumer::ConsumerGroup;
use crate::group::modern::testing::TestContext;
use crate::group::modern::{Committer, ModernGroup as _, ReplayedGroup as _};

#[test]
fn commits_are_fenced_per_partition() {
    let mut h = Harness::revoking();
    assert_eq!(h.commit_partition("a", 2, 3), Ok(()));
    h.step(full("a", 2, &[0, 1])).expect("revoked");
    h.step(alive("b", 3)).expect("assigned");
    h.restart();
    for (member, epoch, partition, expected) in [
        ("a", 3, 0, Ok(())),
        ("a", 3, 3, Ok(())),
        ("a", 4, 0, Err(StaleMemberEpoch)),
        ("a", 2, 0, Ok(())),
        ("a", 2, 3, Err(StaleMemberEpoch)),
        ("a", 1, 0, Err(StaleMemberEpoch)),
        ("b", 2, 3, Err(StaleMemberEpoch)),
        ("x", 3, 0, Err(UnknownMemberId)),
        ("", -1, 0, Err(UnknownMemberId)),
    ] {
        assert_eq!(
            h.commit_partition(member, epoch, partition),
            expected,
            "{member} {epoch} {partition}"
        );
    }
    // A partition that comes back counts from its new epoch on.
    h.step(alive("b", -1)).expect("left");
    assert_eq!(h.step(alive("a", 3)), Ok((4, ALL.to_vec())));
    assert_eq!(h.commit_partition("a", 2, 3), Err(StaleMemberEpoch));
}

#[test]
fn who_may_commit_depends_on_the_request_and_the_protocol() {
    let (mut context, mut group) = (TestContext::new(), ConsumerGroup::new("g".into()));
    context
        .call(|cx| group.heartbeat(cx, &full("new", 0, &[])))
        .expect("joined");
    context
        .call(|cx| group.classic_join(cx, &classic_join("old", &[])))
        .expect("joined");
    let offsets = commit("g", 0, "", "t", 1, context.now).offsets;
    let validate = |group: &ConsumerGroup, member_id, epoch, is_transactional| {
        let committer = Committer {
            member_id,
            instance_id: None,
            epoch,
            is_transactional,
            supports_member_epoch: false,
        };
        group.validate_commit(&committer, &offsets)
    };
    for (member, epoch, is_transactional, expected) in [
        ("new", 2, false, Err(ErrorCode::UnsupportedVersion)),
        ("new", 2, true, Ok(())),
        ("new", 3, true, Err(StaleMemberEpoch)),
        ("old", 2, false, Ok(())),
        ("old", 1, false, Err(IllegalGeneration)),
        ("old", 3, true, Err(IllegalGeneration)),
        ("", -1, true, Ok(())),
        ("", 2, true, Err(UnknownMemberId)),
        ("", -1, false, Err(UnknownMemberId)),
    ] {
        assert_eq!(
            validate(&group, member, epoch, is_transactional),
            expected,
            "{member} {epoch}"
        );
    }
    context.advance(&mut group, CONSUMER_SESSION_TIMEOUT);
    assert_eq!(validate(&group, "", -1, false), Ok(()));
}

#[test]
fn a_member_fetches_offsets_with_its_current_epoch() {
    let mut h = Harness::revoking();
    for (id, epoch, expected) in [
        ("b", 3, Ok(())),
        ("b", 2, Err(StaleMemberEpoch)),
        ("x", 3, Err(UnknownMemberId)),
    ] {
        let member = FetchingMember {
            group: "g".into(),
            member_id: Some(id.into()),
            epoch,
        };
        assert_eq!(
            response(h.send(|reply| GroupRequest::ValidateFetch(member, reply))),
            expected
        );
    }
}

#[test]
fn a_group_and_its_offsets_go_only_after_its_members_and_leave_no_record() {
    for expires in [false, true] {
        let mut h = Harness::for_consumers(&[("group.consumer.session.timeout.ms", "2000000000")]);
        h.step(ConsumerHeartbeatRequest {
            topics: None,
            regex: Some("t".into()),
            ..full("a", 0, &[])
        })
        .expect("joined");
        assert_eq!(h.commit_partition("a", 2, 0), Ok(()));
        let delete = |h: &mut Harness| {
            response(h.send_and_flush(|reply| GroupRequest::DeleteGroup("g".into(), reply)))
        };
        assert_eq!(delete(&mut h), ErrorCode::NonEmptyGroup);
        let keys = ["t", "u"].map(|topic| OffsetKey {
            topic: topic.into(),
            partition: 0,
        });
        let deleted =
            h.send_and_flush(|reply| GroupRequest::DeleteOffsets("g".into(), keys.to_vec(), reply));
        assert_eq!(
            response(deleted),
            Ok(vec![ErrorCode::GroupSubscribedToTopic, ErrorCode::None])
        );
        h.advance(h.options.offsets_retention * 2);
        assert_eq!(h.committed("g", "t"), Some(7));

        h.step(alive("a", -1)).expect("left");
        if expires {
            h.advance(h.options.offsets_retention_check_interval);
            h.check_expiry(0..7);
        } else {
            assert_eq!(delete(&mut h), ErrorCode::None);
        }
        assert_eq!((h.type_and_state(), h.committed("g", "t")), (None, None));
        h.compact_log(|| true);
        assert!(h.log.iter().all(|record| record.value().is_none()));
        h.restart();
        assert_eq!(h.type_and_state(), None);
    }
}
