//! Tests of the search for groups that a mirror does not include.

use super::*;

#[tokio::test(start_paused = true)]
async fn mirror_rule_21_a_slow_search_for_excluded_groups_goes_on_and_never_has_to_be_awaited() {
    let test = Fixture::start(false).await;
    test.set("g", 4, false);
    test.set("other", 4, false);
    test.source.0.lock().delay = Some(Duration::from_secs(1));
    let (excluded, mirror) = (ExcludedGroups::default(), test.sync.mirror("m").unwrap());
    let topics = BTreeSet::from(["t".to_owned()]);
    let mut search = Box::pin(excluded.search(&test.sync.context, &mirror, &topics));
    let early = timeout(Duration::from_millis(2500), &mut search).await;
    early.expect_err("it needs at least three responses");
    assert!(excluded.note().unwrap().contains("may have offsets"));
    search.await;
    assert!(excluded.note().unwrap().ends_with("says: other"));
}
