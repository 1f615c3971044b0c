//! Tests of groups that the source deletes.

use super::*;

/// As in the fixture. The log refuses records from more than an hour in the future.
const RETENTION_MS: i64 = 60_000;

impl Fixture {
    async fn pass_retention(&self) {
        tokio::time::advance(Duration::from_millis(RETENTION_MS as u64)).await;
        self.move_date();
    }

    fn move_date(&self) {
        let now = &self.clock.wall_ms;
        now.fetch_add(RETENTION_MS, Ordering::Relaxed);
    }

    pub(super) async fn round(&self) {
        let mirror = self.sync.mirror("m").unwrap();
        self.sync.copy(&mirror, Scope::All).await;
    }

    async fn exists(&self, id: &str) -> bool {
        let listed = self.coordinators.groups.request(id, GroupRequest::List);
        listed.await.unwrap().iter().any(|it| &*it.group == id)
    }

    /// With the group `g`, which has been copied.
    async fn with_group(is_old: bool, is_share: bool) -> (Self, FakeGroup) {
        let test = Self::start(is_old).await;
        let group = FakeGroup {
            offset: 4,
            is_share,
            ..FakeGroup::default()
        };
        test.source.0.lock().groups.insert("g", group);
        until(async || test.status("g").in_sync).await;
        (test, group)
    }
}

#[tokio::test(start_paused = true)]
async fn mirror_rule_14_a_group_expires_when_the_source_has_lacked_it_for_the_retention_time() {
    for (is_old, is_share) in [(false, false), (true, false), (false, true)] {
        let (test, group) = Fixture::with_group(is_old, is_share).await;
        // The time begins again if the group comes back.
        for comes_back in [true, false] {
            test.source.0.lock().groups.clear();
            test.round().await;
            test.round().await;
            assert!(test.exists("g").await);
            assert!(test.status("g").reason.contains("it expires here"));
            test.pass_retention().await;
            if comes_back {
                test.source.0.lock().groups.insert("g", group);
            }
            test.round().await;
            assert_eq!(test.exists("g").await, comes_back);
        }
        test.round().await;
        assert_eq!(test.sync.statuses("m"), []);
        assert!(test.committed("g").await.is_none());
        if is_share {
            let partition = test.node.partitions.by_name("t", 0).unwrap().id();
            let (id, shares) = (Arc::from("g"), &test.coordinators.share_groups);
            let offsets = shares.offsets(&id, vec![partition]).await.unwrap();
            assert_eq!(offsets[0].start_offset, None);
        }
    }
}

#[tokio::test(start_paused = true)]
async fn mirror_rule_14_no_group_expires_while_the_source_does_not_answer() {
    let (test, _) = Fixture::with_group(false, false).await;
    test.source.0.lock().groups.clear();
    for is_noted in [false, true] {
        test.source.0.lock().is_coordinator_silent = true;
        test.round().await;
        test.pass_retention().await;
        test.round().await;
        assert!(test.has_offset("g", 4).await);
        test.source.0.lock().is_coordinator_silent = false;
        until(async || {
            test.round().await;
            test.sync.error("m").is_none()
        })
        .await;
        assert_eq!(test.exists("g").await, !is_noted);
    }
}

#[tokio::test(start_paused = true)]
async fn mirror_rule_14_a_group_that_is_only_not_listed_does_not_expire() {
    for is_share in [false, true] {
        let (test, _) = Fixture::with_group(false, is_share).await;
        test.source.0.lock().lists_nothing = true;
        test.round().await;
        test.pass_retention().await;
        test.round().await;
        assert!(test.exists("g").await);
    }
}

#[tokio::test(start_paused = true)]
async fn mirror_rule_14_no_group_expires_because_the_clock_jumps() {
    let (test, _) = Fixture::with_group(false, false).await;
    test.source.0.lock().groups.clear();
    test.round().await;
    test.move_date();
    test.round().await;
    assert!(test.has_offset("g", 4).await);
}

#[tokio::test(start_paused = true)]
async fn mirror_rule_14_the_settings_of_a_group_expire_with_it() {
    let (test, _) = Fixture::with_group(false, false).await;
    test.source.0.lock().settings = vec![("share.isolation.level", "read_committed")];
    test.sync.sync_now("m").await.unwrap();
    test.source.0.lock().groups.clear();
    test.round().await;
    test.round().await;
    assert_eq!(test.settings(), ["share.isolation.level=read_committed"]);
    test.pass_retention().await;
    test.round().await;
    assert!(!test.exists("g").await);
    assert!(test.settings().is_empty());
}
