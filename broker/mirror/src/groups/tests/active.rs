//! Tests of groups that are active here.

use chronik_coordinator::group::MirrorRequest;

use super::*;

impl Fixture {
    /// The group `g` is promoted at offset 4, while it has members at the source or not.
    async fn with_promoted_group(is_active: bool) -> Self {
        let test = Self::start(false).await;
        test.set("g", 4, is_active);
        test.round().await;
        test.sync.promote("m", "g").await.unwrap();
        test.round().await;
        test
    }

    /// Lets the group commit at the source. Returns whether it stays promoted, and its offset here.
    async fn after_commit(&self, offset: i64, is_active: bool) -> (bool, i64) {
        self.set("g", offset, is_active);
        self.round().await;
        self.round().await;
        let is_promoted = self.status("g").state() == proto::GroupState::Promoted;
        (is_promoted, self.committed("g").await.unwrap().offset)
    }
}

#[tokio::test(start_paused = true)]
async fn mirror_rule_25_a_group_is_mirrored_again_when_it_has_got_further_at_the_source() {
    let test = Fixture::with_promoted_group(false).await;
    assert_eq!(test.after_commit(2, true).await, (true, 4));
    assert_eq!(test.status("g").ahead_topics, ["t"]);
    assert_eq!(test.after_commit(4, true).await, (true, 4));
    assert_eq!(test.status("g").reason, "");
    assert_eq!(test.after_commit(6, true).await, (false, 6));
    assert!(!test.joins("g").await);
}

#[tokio::test(start_paused = true)]
async fn mirror_rule_25_the_last_commits_at_the_source_do_not_undo_a_forced_promotion() {
    let test = Fixture::with_promoted_group(true).await;
    assert_eq!(test.after_commit(6, true).await, (true, 4));
    assert_eq!(test.after_commit(7, false).await, (true, 4));
    let status = test.status("g");
    assert_eq!(
        status.reason,
        "t-0: it has offset 4 here, and 7 at the source"
    );
    assert_eq!(status.behind_topics, ["t"]);
}

#[tokio::test(start_paused = true)]
async fn mirror_rule_25_a_group_with_members_here_is_never_mirrored_again() {
    let test = Fixture::with_promoted_group(false).await;
    assert!(test.joins("g").await);
    assert_eq!(test.after_commit(6, true).await, (true, 4));
    assert!(test.status("g").active_at_source);
    let mirror = test.sync.mirror("m").unwrap().id;
    let demote = |reply| GroupRequest::Mirror(MirrorRequest::Demote(mirror, "g".into(), reply));
    let refused = test.coordinators.groups.request("g", demote).await.unwrap();
    assert_eq!(refused.unwrap_err().code, ErrorCode::NonEmptyGroup);
}

#[tokio::test(start_paused = true)]
async fn mirror_rule_25_commits_without_members_do_not_undo_a_forced_promotion() {
    let test = Fixture::with_promoted_group(false).await;
    assert_eq!(test.after_commit(6, false).await, (true, 4));
    assert_eq!(test.after_commit(7, false).await, (true, 4));
    assert!(is_left_behind(&test.status("g")));
}

#[tokio::test(start_paused = true)]
async fn mirror_rule_25_a_restart_at_the_source_does_not_undo_a_forced_promotion() {
    let test = Fixture::with_promoted_group(true).await;
    assert_eq!(test.after_commit(6, false).await, (true, 4));
    assert_eq!(test.after_commit(7, true).await, (true, 4));
    assert!(test.joins("g").await);
    test.round().await;
    assert!(!is_left_behind(&test.status("g")));
}
