//! The StatefulSet of a pool with additional volumes.

use super::*;

fn with_volumes() -> DesiredCluster {
    let mut pool = main_pool();
    pool["storage"]["additionalVolumes"] = json!([
        { "name": "b", "size": "1Ti", "storageClassName": "fast" },
        { "name": "c", "size": "2Ti" },
    ]);
    desired(json!({ "pools": [pool] }))
}

#[test]
fn each_volume_has_a_claim_template_a_mount_and_a_data_directory() {
    let mut desired = with_volumes();
    desired.allows_log_dirs = true;
    let set = object(&desired, Kind::StatefulSet, "events-main");
    let broker = &set["spec"]["template"]["spec"]["containers"][0];
    let variables = broker["env"].as_array().expect("variables").iter();
    let directories =
        variables.filter(|it| it["name"] == "CHRONIK_LOG_DIRS" || it["name"] == "CHRONIK_DATA_DIR");
    insta::assert_json_snapshot!(json!({
        "env": directories.collect::<Vec<_>>(),
        "volumeClaimTemplates": set["spec"]["volumeClaimTemplates"],
        "volumeMounts": broker["volumeMounts"],
    }));
}

#[test]
fn brokers_get_one_directory_until_the_cluster_version_allows_more() {
    let desired = with_volumes();
    assert_eq!(
        variable(&desired, "CHRONIK_DATA_DIR"),
        "/var/lib/chronik/data"
    );
    assert!(!template_of(&desired).to_string().contains("LOG_DIRS"));
}

#[test]
fn the_cluster_version_changes_nothing_for_a_pool_with_one_volume() {
    let mut newer = small();
    newer.allows_log_dirs = true;
    let set = |desired| object(desired, Kind::StatefulSet, "events-main");
    assert_eq!(set(&newer), set(&small()));
}
