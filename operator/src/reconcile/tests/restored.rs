//! Objects without an owner are adopted: those that Velero has restored, and those whose resource was
//! deleted with `--cascade=orphan`.

use serde_json::{Value, json};

use super::reconciler::{Reconciler, condition};
use super::{ApiServer, cluster, create_pods};
use crate::build::Kind;

/// Creates a cluster with the image `chronik:0`.
async fn start() -> (ApiServer, Reconciler) {
    let server = ApiServer::new();
    let image = json!({ "image": "chronik:0" });
    server.put("chronikclusters", cluster("events", &image));
    let operator = Reconciler::new(&server);
    operator.settle().await;
    create_pods(&server, "events-main");
    operator.settle().await;
    (server, operator)
}

/// The objects that a cluster owns, with their kinds in the plural.
fn owned_objects(server: &ApiServer) -> Vec<(&'static str, Value)> {
    let kinds = Kind::WATCHED.into_iter().map(|kind| kind.api().3);
    kinds
        .flat_map(|plural| server.list(plural).into_iter().map(move |it| (plural, it)))
        .collect()
}

/// Names and content of objects, without what the API server adds.
fn content(objects: &[(&'static str, Value)]) -> Vec<Value> {
    let content = |(_, object): &(&str, Value)| {
        json!([object["metadata"]["name"], object["data"], object["spec"]])
    };
    objects.iter().map(content).collect()
}

/// Creates the resource again, without the image, which the nodes keep. All objects must have the same
/// content as before, and the resource as their owner.
async fn check_adoption(server: &ApiServer, before: &[(&'static str, Value)]) {
    server.put("chronikclusters", cluster("events", &json!({})));
    let pods = server.list("pods");
    Reconciler::new(server).settle().await;
    let cluster = server.get("chronikclusters", "events").expect("it exists");
    assert_eq!(
        condition(server, "Stalled")["status"],
        "False",
        "{cluster:#}"
    );
    let after = owned_objects(server);
    assert_eq!(content(&after), content(before));
    for (_, object) in &after {
        let owners = &object["metadata"]["ownerReferences"];
        assert_eq!(owners[0]["uid"], cluster["metadata"]["uid"], "{object:#}");
    }
    let names = |pods: Vec<Value>| pods.into_iter().map(|it| it["metadata"]["uid"].clone());
    assert!(
        names(server.list("pods")).eq(names(pods)),
        "a pod was replaced"
    );
}

#[tokio::test]
async fn a_resource_that_was_deleted_without_its_objects_finds_them_again() {
    let (server, operator) = start().await;
    let before = owned_objects(&server);
    drop(operator);
    server.delete_only("chronikclusters", "events");
    check_adoption(&server, &before).await;
}

/// Velero keeps only these fields of the metadata, and adds two labels.
fn restored_by_velero(object: &Value) -> Value {
    let mut restored = object.clone();
    let metadata = &object["metadata"];
    restored["metadata"] = json!({
        "name": metadata["name"], "labels": metadata["labels"], "annotations": metadata["annotations"],
    });
    let labels = &mut restored["metadata"]["labels"];
    labels["velero.io/backup-name"] = json!("daily-20261221030000");
    labels["velero.io/restore-name"] = json!("daily-20261221030000-20261221174212");
    restored["status"] = json!({});
    restored
}

#[tokio::test]
async fn a_cluster_that_velero_has_restored_goes_on() {
    let (server, operator) = start().await;
    let before = owned_objects(&server);
    drop(operator);
    let mut backup = before.clone();
    for plural in ["persistentvolumeclaims", "pods"] {
        backup.extend(server.list(plural).into_iter().map(|it| (plural, it)));
    }
    server.delete("chronikclusters", "events");
    for (plural, object) in &backup {
        server.delete(plural, object["metadata"]["name"].as_str().expect("a name"));
    }
    for (plural, object) in &backup {
        server.put(plural, restored_by_velero(object));
    }
    check_adoption(&server, &before).await;
}
