//! Settings that can change while the broker runs must also take effect then.

use chronik_config::{
    ConfigLayers, PoolSettings, PoolSizes, Resources, UpdateMode, broker_definitions,
};

use crate::network::limits::ConnectionLimits;

/// Shows everything that is derived from the settings again after each change.
fn applied(layers: &ConfigLayers) -> String {
    let broker = layers.broker_config();
    let pools = PoolSizes::new(Resources::default(), &PoolSettings::new(layers, None));
    let topic = layers.topic_config(|_| None);
    format!(
        "{pools:?} {topic:?} {:?} {:?} {:?} {:?} {:?} {} {:?}",
        topic.log_config(&broker, 0),
        layers.group_config(|_| None),
        broker.log_manager_options(&pools),
        ConnectionLimits::from_settings(&broker),
        // Read from the newest metadata for each change of a topic.
        (
            &broker.chronik_topic_rules_exempt,
            broker.chronik_topic_rules_max_partitions,
            broker.chronik_topic_rules_max_retention_bytes,
            broker.chronik_topic_rules_max_retention_ms,
            broker.chronik_topic_rules_min_insync_replicas,
            broker.chronik_topic_rules_min_replicas,
            broker.chronik_topic_rules_min_retention_bytes,
            broker.chronik_topic_rules_min_retention_ms,
        ),
        // Read for each batch that begins a transaction. `transactions.rs` tests its effect.
        broker.transaction_partition_verification_enable,
        // Read from the newest metadata for each request, heartbeat, download, upload or dead letter.
        (
            broker.chronik_health_enable,
            broker.chronik_mirror_throttled_rate,
            broker.rebuild_options(),
            broker.chronik_schema_registry_enable,
            broker.errors_deadletterqueue_auto_create_topics_enable,
            &broker.errors_deadletterqueue_topic_name_prefix,
            broker.remote_fetch_max_wait_ms,
            broker.remote_list_offsets_request_timeout_ms,
            broker.remote_log_manager_copy_max_bytes_per_second,
            broker.remote_log_manager_fetch_max_bytes_per_second,
        ),
    )
}

#[test]
fn every_dynamic_setting_applies_at_once() {
    const VALUES: [&str; 9] = [
        "7",
        "1048577",
        "0.25",
        "true",
        "false",
        "gzip",
        "compact",
        "LogAppendTime",
        "127.0.0.1:7",
    ];
    let layers = ConfigLayers::default();
    let before = applied(&layers);
    let dynamic = broker_definitions()
        .iter()
        .filter(|it| it.has_dynamic_effect() && it.update_mode != UpdateMode::ReadOnly);
    let mut count = 0;
    for setting in dynamic {
        let changes = |value: &str| {
            let changed = [(setting.name.to_owned(), value.to_owned())].into();
            applied(&layers.with_dynamic([].into(), changed)) != before
        };
        let valid = VALUES
            .into_iter()
            .filter(|value| setting.parse(value).is_ok());
        assert!(valid.clone().any(changes), "{} is inert", setting.name);
        count += 1;
    }
    assert!(count > 20, "only {count} settings are dynamic");
}
