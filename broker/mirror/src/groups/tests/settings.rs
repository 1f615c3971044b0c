//! Tests of the settings of groups.

use chronik_core::metadata::ConfigResource;

use super::*;

impl Fixture {
    pub(super) fn settings(&self) -> Vec<String> {
        let image = self.node.plane.image();
        let resource = ConfigResource::Group("g".into());
        let settings = image.configs(&resource);
        settings.map(|(name, it)| format!("{name}={it}")).collect()
    }
}

#[tokio::test(start_paused = true)]
async fn mirror_rule_14_a_group_has_its_valid_settings_before_its_members_join() {
    let test = Fixture::start(false).await;
    test.set("g", 4, false);
    test.round().await;
    test.source.0.lock().settings = vec![
        ("consumer.session.timeout.ms", "1"),
        ("share.isolation.level", "read_committed"),
    ];
    until(async || test.joins("g").await).await;
    assert_eq!(test.settings(), ["share.isolation.level=read_committed"]);

    test.source.0.lock().settings = vec![("share.isolation.level", "read_uncommitted")];
    test.sync.sync_now("m").await.unwrap();
    assert_eq!(test.settings(), ["share.isolation.level=read_committed"]);
    let warning = test.status("g").settings_warning;
    assert!(
        warning.starts_with("consumer.session.timeout.ms is not copied"),
        "{warning}"
    );
}

#[tokio::test(start_paused = true)]
async fn mirror_rule_14_settings_that_may_not_be_read_are_only_a_warning() {
    let test = Fixture::start(false).await;
    test.source.0.lock().settings_error = ErrorCode::GroupAuthorizationFailed.code();
    test.set("g", 4, false);
    test.sync.sync_now("m").await.unwrap();
    assert!(
        test.status("g")
            .settings_warning
            .contains("DescribeConfigs")
    );
    until(async || test.joins("g").await).await;
}
