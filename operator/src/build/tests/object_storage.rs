//! The settings, Secrets and labels for an object store.

use k8s_openapi::api::apps::v1::StatefulSet;

use super::*;

fn with_store(mut spec: Value) -> DesiredCluster {
    spec["pools"] = json!([main_pool()]);
    desired(spec)
}

fn s3() -> Value {
    json!({
        "url": "s3://backups/events", "endpoint": "https://store:9000", "region": "eu-1",
        "credentials": "Keys", "secretName": "keys", "caSecretName": "store-tls",
    })
}

/// The broker's variables that a cluster without a store lacks.
fn added_variables(cluster: &DesiredCluster) -> Vec<String> {
    let all = |cluster| template_of(cluster)["spec"]["containers"][0]["env"].take();
    let (usual, all) = (all(&small()), all(cluster));
    let added = all.as_array().expect("variables").iter();
    let added = added.skip(usual.as_array().expect("variables").len());
    added
        .map(|it| format!("{}={}", it["name"], it["value"]).replace('"', ""))
        .collect()
}

#[test]
fn each_field_is_a_variable_and_each_secret_a_directory() {
    let cluster = with_store(json!({
        "objectStorage": s3(),
        "backup": { "enabled": false, "interval": "1m30s", "retention": "7d" },
        "restore": { "backup": "1-42", "readOnly": true },
    }));
    assert_eq!(
        added_variables(&cluster),
        [
            "CHRONIK_REMOTE_URL=s3://backups/events",
            "CHRONIK_REMOTE_ENDPOINT=https://store:9000",
            "CHRONIK_REMOTE_REGION=eu-1",
            "CHRONIK_REMOTE_CREDENTIALS=keys",
            "CHRONIK_REMOTE_KEYS_DIR=/etc/chronik/store/keys",
            "CHRONIK_REMOTE_CA_FILE=/etc/chronik/store/ca/ca.crt",
            "CHRONIK_REMOTE_LOG_STORAGE_SYSTEM_ENABLE=true",
            "CHRONIK_FOLLOWER_FETCH_LAST_TIERED_OFFSET_ENABLE=true",
            "CHRONIK_BACKUP_ENABLE=false",
            "CHRONIK_BACKUP_INTERVAL_MS=90000",
            "CHRONIK_BACKUP_RETENTION_MS=604800000",
            "CHRONIK_RESTORE_BACKUP=1-42",
            "CHRONIK_RESTORE_READ_ONLY=true",
        ]
    );
    let pod = &template_of(&cluster)["spec"];
    // With a `subPath` the kubelet would not update the files.
    assert_eq!(
        pod["containers"][0]["volumeMounts"]
            .as_array()
            .expect("mounts")[4..6],
        [
            json!({ "name": "chronik-store-keys", "mountPath": "/etc/chronik/store/keys", "readOnly": true }),
            json!({ "name": "chronik-store-ca", "mountPath": "/etc/chronik/store/ca", "readOnly": true }),
        ]
    );
    assert_eq!(pod["volumes"][4]["secret"], json!({ "secretName": "keys" }));
    let only_ca = json!([{ "key": "ca.crt", "path": "ca.crt" }]);
    assert_eq!(pod["volumes"][5]["secret"]["items"], only_ca);
}

#[test]
fn nothing_but_the_pods_changes() {
    let others = |cluster| {
        let mut objects = build(cluster);
        objects.retain(|it| it.kind != Kind::StatefulSet);
        objects
    };
    let cluster = with_store(json!({ "objectStorage": s3() }));
    assert_eq!(others(&cluster), others(&small()));
    let policy = object(&cluster, Kind::NetworkPolicy, "events-nodes");
    assert_eq!(policy["spec"]["policyTypes"], json!(["Ingress"]));
}

#[test]
fn pods_with_a_workload_identity_have_no_token_for_the_api_server() {
    let label = "azure.workload.identity/use";
    let store = json!({ "url": "az://c/p", "azureAccount": "acme", "credentials": "WebIdentity" });
    let azure = with_store(json!({ "objectStorage": store }));
    assert_eq!(variable(&azure, "CHRONIK_REMOTE_AZURE_ACCOUNT"), "acme");
    assert_eq!(
        variable(&azure, "CHRONIK_REMOTE_CREDENTIALS"),
        "web-identity"
    );
    let pod = template_of(&azure);
    assert_eq!(pod["metadata"]["labels"][label], "true");
    assert_eq!(pod["spec"]["automountServiceAccountToken"], false);

    let store = json!({ "url": "s3://b/p", "region": "eu-1", "credentials": "WebIdentity" });
    let amazon = template_of(&with_store(json!({ "objectStorage": store })));
    assert_eq!(amazon["metadata"]["labels"][label], Value::Null);
}

#[test]
fn the_config_can_turn_tiering_off() {
    let config = json!({ "remote.log.storage.system.enable": false });
    let cluster = with_store(json!({ "objectStorage": s3(), "config": config }));
    assert!(!added_variables(&cluster).concat().contains("SYSTEM_ENABLE"));

    let config = json!({ "follower.fetch.last.tiered.offset.enable": false });
    let dynamic = with_store(json!({ "objectStorage": s3(), "config": config }));
    let usual = with_store(json!({ "objectStorage": s3() }));
    assert_eq!(hash_of(&dynamic), hash_of(&usual), "no node restarts");
}

#[test]
fn brokers_of_older_releases_get_no_store_and_those_that_have_one_keep_it() {
    let new = with_store(json!({ "objectStorage": s3() }));
    let mut old = new.clone();
    old.cluster_version = Some(3);
    assert!(old.store_awaits_version());
    assert_eq!(hash_of(&old), hash_of(&small()));

    let set = object(&new, Kind::StatefulSet, "events-main");
    let set: StatefulSet = serde_json::from_value(set).expect("a StatefulSet");
    old.existing = ExistingObjects::new("events", [].iter(), [&set].into_iter(), &[]);
    assert_eq!(hash_of(&old), hash_of(&new));
}

fn restored(restore: &Value) -> DesiredCluster {
    with_store(json!({ "objectStorage": s3(), "restore": restore }))
}

fn restore_variables(cluster: &DesiredCluster) -> Vec<String> {
    let mut variables = added_variables(cluster);
    variables.retain(|it| it.starts_with("CHRONIK_RESTORE_"));
    variables
}

#[test]
fn only_its_field_makes_a_restore_take_a_used_prefix() {
    let more = |mut restore: Value| {
        restore["backup"] = json!("latest");
        restore_variables(&restored(&restore)).split_off(1)
    };
    assert_eq!(
        more(json!({ "readOnly": false, "takeOver": false })),
        [""; 0]
    );
    assert_eq!(
        more(json!({ "takeOver": true })),
        ["CHRONIK_RESTORE_TAKE_OVER=true"]
    );
    assert_eq!(
        more(json!({ "url": "s3://b/live" })),
        ["CHRONIK_RESTORE_URL=s3://b/live"]
    );
}

#[test]
fn the_removal_of_a_restore_restarts_no_pod_and_waits_until_the_cluster_has_formed() {
    let after = |before: &DesiredCluster, cluster_version| {
        let set = object(before, Kind::StatefulSet, "events-main");
        let set: StatefulSet = serde_json::from_value(set).expect("a StatefulSet");
        let mut after = with_store(json!({ "objectStorage": s3() }));
        after.existing = ExistingObjects::new("events", [].iter(), [&set].into_iter(), &[]);
        after.cluster_version = cluster_version;
        after
    };
    for restore in [
        json!({ "backup": "1-42", "readOnly": true }),
        json!({ "backup": "latest", "takeOver": true }),
        json!({ "backup": "latest", "url": "s3://b/live" }),
    ] {
        let first = restored(&restore);
        assert_eq!(template_of(&after(&first, None)), template_of(&first));

        let removed = after(&first, Some(5));
        assert_eq!(hash_of(&removed), hash_of(&first));
        assert_eq!(restore_variables(&removed), [""; 0]);
        let mut later = after(&removed, Some(5));
        assert_eq!(template_of(&later), template_of(&removed));

        later.image = "chronik:other".to_owned();
        assert_ne!(hash_of(&later), hash_of(&first));
        assert!(
            !template_of(&later)
                .to_string()
                .to_lowercase()
                .contains("restore")
        );
    }
}
