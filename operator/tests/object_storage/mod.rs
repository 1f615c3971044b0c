//! The rules of the API server for `spec.objectStorage`, `spec.backup` and `spec.restore`.

use chronik_operator::crd::ChronikCluster;
use kube::api::{Api, Patch, PatchParams};
use serde_json::{Value, json};

use crate::fixture::{cluster, test_namespace};

/// Applies a cluster with these further fields, and asserts the refusal. An empty one means none.
async fn assert_answer(clusters: &Api<ChronikCluster>, name: &str, fields: &Value, refusal: &str) {
    let mut object = serde_json::to_value(cluster(name, json!({}))).expect("JSON");
    for (field, value) in fields.as_object().expect("fields") {
        object["spec"][field] = value.clone();
    }
    let params = PatchParams::apply("test");
    match clusters.patch(name, &params, &Patch::Apply(&object)).await {
        Ok(_) => assert_eq!(refusal, "", "{fields} was accepted"),
        Err(why) => assert!(
            !refusal.is_empty() && why.to_string().contains(refusal),
            "{fields}: {why}"
        ),
    }
}

#[tokio::test]
async fn a_store_needs_the_fields_of_its_kind() {
    let Some(namespace) = test_namespace().await else {
        return;
    };
    let clusters = namespace.api::<ChronikCluster>();
    let cases = json!([
        [{ "url": "s3://b/p/", "region": "eu-1", "credentials": "PodIdentity" }, ""],
        [{ "url": "s3://b", "endpoint": "http://[::1]:9000", "credentials": "Keys", "secretName": "k" }, ""],
        [{ "url": "gs://my_bucket/a/b", "credentials": "Instance" }, ""],
        [{ "url": "az://c/p", "azureAccount": "acme", "credentials": "WebIdentity" }, ""],
        [{ "url": "file:///mnt/store" }, ""],
        [{ "url": "https://b.example.org/p", "credentials": "Instance" }, "belongs in endpoint"],
        [{ "url": "s3://b/p", "region": "eu-1" }, "never guessed"],
        [{ "url": "s3://b/p", "credentials": "Instance" }, "Set the region"],
        [{ "url": "s3://b", "endpoint": "store:9000/b", "credentials": "Instance" }, "belongs in url"],
        [{ "url": "gs://b", "credentials": "Keys" }, "secretName names"],
        [{ "url": "gs://b", "credentials": "Instance", "secretName": "k" }, "secretName names"],
        [{ "url": "gs://b", "credentials": "Instance", "region": "eu-1" }, "Only s3:// has a region"],
        [{ "url": "gs://b", "credentials": "WebIdentity" }, "use Instance"],
        [{ "url": "gs://b", "credentials": "PodIdentity" }, "needs s3://"],
        [{ "url": "az://c", "credentials": "Instance" }, "storage account"],
        [{ "url": "file:///mnt/store", "credentials": "Instance" }, "has no credentials"],
    ]);
    for case in cases.as_array().expect("cases") {
        let (fields, refusal) = (json!({ "objectStorage": case[0] }), case[1].as_str());
        assert_answer(&clusters, "store", &fields, refusal.expect("text")).await;
    }
    namespace.delete().await;
}

#[tokio::test]
async fn backups_and_restores_need_a_store_and_a_restore_can_only_be_removed() {
    let Some(namespace) = test_namespace().await else {
        return;
    };
    let clusters = namespace.api::<ChronikCluster>();
    let with =
        |field: &str, value| json!({ "objectStorage": { "url": "file:///store" }, field: value });
    let restore = |backup: &str| with("restore", json!({ "backup": backup }));
    let fixed = "can't be added or changed";
    for (name, fields, refusal) in [
        ("old", json!({ "backup": {} }), "backup needs objectStorage"),
        (
            "old",
            with("backup", json!({ "interval": "5" })),
            "must be a duration",
        ),
        (
            "old",
            with("backup", json!({ "retention": "0d" })),
            "above zero",
        ),
        (
            "old",
            with("backup", json!({ "interval": "1m30s", "retention": "7d" })),
            "",
        ),
        ("old", restore("latest"), fixed),
        (
            "new",
            json!({ "restore": { "backup": "latest" } }),
            "restore needs objectStorage",
        ),
        ("new", restore("yesterday"), "chronik backup list"),
        (
            "new",
            with(
                "restore",
                json!({ "backup": "latest", "url": "file:///live", "takeOver": true }),
            ),
            "only one of",
        ),
        (
            "copy",
            with(
                "restore",
                json!({ "backup": "latest", "url": "file:///live" }),
            ),
            "",
        ),
        ("copy", with("backup", json!({})), ""),
        ("copy", restore("latest"), fixed),
        ("new", restore("000001-0000000000004711"), ""),
        ("new", restore("latest"), fixed),
        // A restored cluster can give its store up.
        (
            "new",
            json!({ "restore": { "backup": "000001-0000000000004711" } }),
            "",
        ),
    ] {
        assert_answer(&clusters, name, &fields, refusal).await;
    }
    namespace.delete().await;
}
