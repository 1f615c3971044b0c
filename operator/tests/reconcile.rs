//! Tests of the operator with a real API server, which `KUBECONFIG` names. Without one they are
//! skipped.
//!
//! The pods are never scheduled, so no broker runs in them. [`serving`] has fake brokers, and
//! [`steps`] and [`machines`] run real brokers as local processes.

mod entities;
mod fixture;
mod listeners;
mod machines;
mod object_storage;
mod overrides;
mod serving;
mod steps;

use chronik_operator::crd::ChronikCluster;
use fixture::{cluster, test_namespace};
use k8s_openapi::api::apps::v1::StatefulSet;
use k8s_openapi::api::core::v1::{ConfigMap, PersistentVolumeClaim, Secret, Service};
use k8s_openapi::api::policy::v1::PodDisruptionBudget;
use kube::ResourceExt;
use kube::api::{DeleteParams, Patch, PatchParams, PostParams};
use serde_json::{Value, json};

/// Makes a valid resource invalid.
type Change = fn(&mut Value);

#[tokio::test]
async fn what_cel_can_see_is_refused_with_a_sentence_that_says_what_to_do() {
    let Some(namespace) = test_namespace().await else {
        return;
    };
    let clusters = namespace.api::<ChronikCluster>();
    let good = cluster("good", json!({}));
    clusters
        .create(&PostParams::default(), &good)
        .await
        .expect("a valid spec is accepted");

    let cases: [(Change, &str); 23] = [
        (
            |it| it["spec"]["console"] = json!({ "listener": "kafka", "oidc": { "clientId": "c", "parameters": "a=b&scope=c" } }),
            "the console sets itself",
        ),
        (
            |it| it["spec"]["schemaRegistry"] = json!({ "listener": "other" }),
            "must be the name of a listener",
        ),
        (
            |it| it["spec"]["console"] = json!({ "listener": "kafka", "url": "https://a.example/b", "oidc": { "clientId": "c" } }),
            "authentication of type OAuthBearer",
        ),
        (
            |it| it["spec"]["console"] = json!({ "listener": "other" }),
            "must be the name of a listener",
        ),
        (
            |it| {
                it["spec"]["console"] = json!({ "listener": "kafka" });
                it["spec"]["listeners"] = json!([{ "name": "kafka", "port": 9591 }]);
            },
            "no listener can have its port",
        ),
        (
            |it| it["spec"]["metadataVoters"] = json!(2),
            "must be 1, 3 or 5",
        ),
        (
            |it| it["spec"]["metadataVoters"] = json!(5),
            "fewer replicas than metadataVoters",
        ),
        (
            |it| it["spec"]["pools"][0]["firstNodeId"] = json!(7),
            "firstNodeId can't change",
        ),
        (
            |it| it["spec"]["pools"][0]["storage"]["size"] = json!("much"),
            "must be a quantity of at least 256Mi",
        ),
        (
            |it| it["spec"]["pools"][0]["storage"]["size"] = json!("10"),
            "must be a quantity of at least 256Mi",
        ),
        (
            |it| it["spec"]["pools"][0]["resources"] = json!({ "limits": { "memory": "1GB" } }),
            "should match",
        ),
        (
            |it| it["spec"]["pools"][0]["template"] = json!({ "labels": { "team": "a b" } }),
            "should match",
        ),
        (
            |it| it["spec"]["pools"][0]["template"] = json!({ "labels": { "the team": "a" } }),
            "A key may have letters",
        ),
        (
            |it| {
                it["spec"]["pools"][0]["template"] =
                    json!({ "tolerations": [{ "key": "a", "operator": "Equals" }] });
            },
            "supported values",
        ),
        (
            |it| {
                it["spec"]["pools"][0]["template"]["topologySpreadConstraints"] = json!([{
                    "maxSkew": 3_000_000_000_u64, "topologyKey": "zone", "whenUnsatisfiable": "DoNotSchedule",
                }]);
            },
            "should be less than or equal to",
        ),
        (
            |it| it["spec"]["config"] = json!({ "node.id": "1" }),
            "Node ids, racks, listeners and folders are the operator's",
        ),
        (
            |it| it["spec"]["listeners"] = json!([{ "name": "kafka", "port": 9391 }]),
            "are taken",
        ),
        (
            |it| {
                let mut second = it["spec"]["pools"][0].clone();
                second["name"] = json!("second");
                second["firstNodeId"] = json!(2);
                it["spec"]["pools"]
                    .as_array_mut()
                    .expect("pools")
                    .push(second);
            },
            "Two pools would have the same node ids",
        ),
        (
            |it| it["spec"]["replicas"] = json!(5),
            "every pool has its own",
        ),
        (
            |it| {
                // The field of an existing resource would stay.
                it["metadata"]["name"] = json!("new");
                let pool = it["spec"]["pools"][0].as_object_mut();
                pool.expect("a pool").remove("replicas");
            },
            "A pool has no replicas",
        ),
        (
            |it| {
                it["metadata"]["name"] = json!("new");
                let storage = it["spec"]["pools"][0]["storage"].clone();
                it["spec"]["replicas"] = json!(3);
                it["spec"]["pools"] = json!([
                    { "name": "main", "firstNodeId": 0, "storage": storage },
                    { "name": "second", "firstNodeId": 10, "storage": storage },
                ]);
            },
            "Only one pool may have no replicas",
        ),
        (
            |it| it["spec"]["replicas"] = json!(0),
            "set spec.suspend to true",
        ),
        (
            |it| {
                it["metadata"]["name"] = json!("a-name-of-thirty-characters-00");
                it["spec"]["pools"][0]["name"] = json!("a-pool-of-twenty-two-c");
            },
            "may have 51 characters",
        ),
    ];
    for (change, sentence) in cases {
        let mut spec = serde_json::to_value(&good).expect("JSON");
        change(&mut spec);
        let name = spec["metadata"]["name"]
            .as_str()
            .expect("a name")
            .to_owned();
        let params = PatchParams::apply("test").dry_run().force();
        let refused = clusters
            .patch(&name, &params, &Patch::Apply(&spec))
            .await
            .expect_err(sentence)
            .to_string();
        assert!(refused.contains(sentence), "{refused}");
    }
    namespace.delete().await;
}

#[tokio::test]
async fn additional_volumes_need_usable_names_and_sizes() {
    let Some(namespace) = test_namespace().await else {
        return;
    };
    let clusters = namespace.api::<ChronikCluster>();
    let volume = |name: &str, size: &str| json!({ "name": name, "size": size });
    for (volumes, refusal) in [
        (json!([volume("b", "1Gi"), volume("disk2", "1Ti")]), None),
        (
            json!([volume("disk-2", "1Gi")]),
            Some("lower-case letters and digits"),
        ),
        (json!([volume("b", "10")]), Some("at least 256Mi")),
        (
            json!([volume("b", "1Gi"), volume("b", "2Gi")]),
            Some("uplicate"),
        ),
        (
            json!([volume("own", "1Gi")]),
            Some("template.volumes has a volume of that name"),
        ),
    ] {
        let mut spec = serde_json::to_value(cluster("volumes", json!({}))).expect("JSON");
        let pool = &mut spec["spec"]["pools"][0];
        pool["storage"]["additionalVolumes"] = volumes;
        pool["template"] = json!({ "volumes": [{ "name": "volume-own", "emptyDir": {} }] });
        let params = PatchParams::apply("test").dry_run();
        let applied = clusters
            .patch("volumes", &params, &Patch::Apply(&spec))
            .await;
        match refusal {
            None => drop(applied.expect("a valid spec is accepted")),
            Some(sentence) => {
                let refused = applied.expect_err(sentence).to_string();
                assert!(refused.contains(sentence), "{refused}");
            }
        }
    }
    namespace.delete().await;
}

#[tokio::test]
async fn a_cluster_is_made_kept_and_then_left_alone() {
    let Some(namespace) = test_namespace().await else {
        return;
    };
    let operator = namespace.start_operator();
    namespace.create_cluster("events", json!({})).await;
    let set = namespace
        .wait::<StatefulSet>("events-main", "created", |it| it.is_some())
        .await
        .expect("it exists");
    assert_eq!(set.spec.expect("a spec").replicas, Some(3));
    let secret = namespace
        .wait::<Secret>("events-main-tls", "created", |it| it.is_some())
        .await
        .expect("it exists");
    assert!(secret.data.expect("data").contains_key("events-main-2.key"));

    // The operator restores objects that others change or delete.
    namespace
        .api::<Service>()
        .delete("events-bootstrap", &DeleteParams::default())
        .await
        .expect("deleted");
    namespace
        .wait::<Service>("events-bootstrap", "created again", |it| {
            it.is_some_and(|it| it.metadata.deletion_timestamp.is_none())
        })
        .await;
    let patch = json!({ "spec": { "minAvailable": 0 } });
    let budgets = namespace.api::<PodDisruptionBudget>();
    budgets
        .patch(
            "events-nodes",
            &PatchParams::default(),
            &Patch::Merge(&patch),
        )
        .await
        .expect("patched");
    let keeps_all = |it: Option<&PodDisruptionBudget>| {
        let available = it
            .and_then(|it| it.spec.as_ref())
            .and_then(|spec| spec.min_available.clone());
        available == Some(k8s_openapi::apimachinery::pkg::util::intstr::IntOrString::Int(3))
    };
    namespace
        .wait::<PodDisruptionBudget>("events-nodes", "as it was", keeps_all)
        .await;
    let patch = json!({ "metadata": { "labels": { "app.kubernetes.io/managed-by": null } } });
    let services = namespace.api::<Service>();
    services
        .patch(
            "events-nodes",
            &PatchParams::default(),
            &Patch::Merge(&patch),
        )
        .await
        .expect("patched");
    namespace
        .wait::<Service>("events-nodes", "labelled again", |it| {
            it.is_some_and(|it| it.labels().contains_key("app.kubernetes.io/managed-by"))
        })
        .await;

    // The operator deletes objects that it owns and no longer needs.
    let owner = namespace
        .get::<StatefulSet>("events-main")
        .await
        .owner_references()
        .to_vec();
    let orphan: ConfigMap = serde_json::from_value(json!({
        "metadata": {
            "name": "former", "ownerReferences": owner,
            "labels": { "app.kubernetes.io/instance": "events", "app.kubernetes.io/managed-by": "chronik-operator" },
        },
    }))
    .expect("a ConfigMap");
    namespace
        .api::<ConfigMap>()
        .create(&PostParams::default(), &orphan)
        .await
        .expect("created");
    namespace
        .wait::<ConfigMap>("former", "gone", |it| it.is_none())
        .await;

    // The pods fit no machine. This is only reported after some seconds.
    namespace
        .wait::<ChronikCluster>("events", "told why no pod runs", |it| {
            let status = it.and_then(|it| it.status.as_ref());
            let mut conditions = status.into_iter().flat_map(|status| &status.conditions);
            conditions.any(|condition| condition.message.contains("can't be scheduled"))
        })
        .await;
    namespace.await_no_writes().await;
    // Another operator writes nothing, either.
    operator.crash().await;
    let before = namespace.resource_versions().await;
    let operator = namespace.start_operator();
    namespace.await_reconciliations(&operator, 3).await;
    assert_eq!(namespace.resource_versions().await, before);
    operator.crash().await;
    namespace.delete().await;
}

#[tokio::test]
async fn what_belongs_to_somebody_else_is_never_touched() {
    let Some(namespace) = test_namespace().await else {
        return;
    };
    let operator = namespace.start_operator();
    let service: Service = serde_json::from_value(json!({
        "metadata": { "name": "events-bootstrap" }, "spec": { "ports": [{ "port": 1 }] },
    }))
    .expect("a Service");
    let theirs = namespace
        .api::<Service>()
        .create(&PostParams::default(), &service)
        .await
        .expect("created");
    let clusters = namespace.api::<ChronikCluster>();
    namespace.create_cluster("events", json!({})).await;
    namespace.await_stalled("events", "ForeignObject").await;
    assert_eq!(
        namespace
            .get::<Service>("events-bootstrap")
            .await
            .resource_version(),
        theirs.resource_version()
    );
    namespace
        .api::<Service>()
        .delete("events-bootstrap", &DeleteParams::default())
        .await
        .expect("deleted");
    namespace.await_created("events").await;

    // Somebody else's volume claim has the name that a pod's claim would get.
    let claim: PersistentVolumeClaim = serde_json::from_value(json!({
        "metadata": { "name": "data-other-main-1" },
        "spec": { "accessModes": ["ReadWriteOnce"], "resources": { "requests": { "storage": "1Gi" } } },
    }))
    .expect("a claim");
    namespace
        .api::<PersistentVolumeClaim>()
        .create(&PostParams::default(), &claim)
        .await
        .expect("created");
    namespace.create_cluster("other", json!({})).await;
    namespace.await_stalled("other", "ForeignVolume").await;
    assert!(
        namespace
            .api::<StatefulSet>()
            .get_opt("other-main")
            .await
            .expect("answered")
            .is_none()
    );
    namespace
        .api::<PersistentVolumeClaim>()
        .delete("data-other-main-1", &DeleteParams::default())
        .await
        .expect("deleted");
    namespace
        .wait::<StatefulSet>("other-main", "created", |it| it.is_some())
        .await;

    // Two clusters would have a StatefulSet with the same name.
    namespace
        .create_cluster("events-main", json!({ "pools": [fixture::pool("x", 0)] }))
        .await;
    namespace
        .wait::<StatefulSet>("events-main-x", "created", |it| it.is_some())
        .await;
    namespace
        .create_cluster("third", json!({ "pools": [fixture::pool("main-x", 0)] }))
        .await;
    namespace
        .wait::<StatefulSet>("third-main-x", "created", |it| it.is_some())
        .await;
    let both =
        json!({ "spec": { "pools": [fixture::pool("main", 0), fixture::pool("main-x", 50)] } });
    let params = PatchParams::default();
    clusters
        .patch("events", &params, &Patch::Merge(&both))
        .await
        .expect("patched");
    namespace.await_stalled("events", "Foreign").await;
    let owner = namespace
        .get::<StatefulSet>("events-main-x")
        .await
        .owner_references()[0]
        .name
        .clone();
    assert_eq!(owner, "events-main");
    operator.crash().await;
    namespace.delete().await;
}

#[tokio::test]
async fn a_resource_that_is_made_again_finds_the_id_of_its_volumes() {
    let Some(namespace) = test_namespace().await else {
        return;
    };
    let operator = namespace.start_operator();
    let claims = namespace.api::<PersistentVolumeClaim>();
    let claim = |name: &str, pool: &str, cluster_id: &str| -> PersistentVolumeClaim {
        serde_json::from_value(json!({
            "metadata": {
                "name": name,
                "labels": {
                    "app.kubernetes.io/name": "chronik", "app.kubernetes.io/instance": "events",
                    "app.kubernetes.io/managed-by": "chronik-operator", "chronik.io/pool": pool,
                },
                "annotations": { "chronik.io/cluster-id": cluster_id, "chronik.io/first-node-id": "0" },
            },
            "spec": { "accessModes": ["ReadWriteOnce"], "resources": { "requests": { "storage": "1Gi" } } },
        }))
        .expect("a claim")
    };
    claims
        .create(
            &PostParams::default(),
            &claim("data-events-main-0", "main", "kept"),
        )
        .await
        .expect("created");
    claims
        .create(
            &PostParams::default(),
            &claim("data-events-old-0", "old", "strange"),
        )
        .await
        .expect("created");
    namespace.create_cluster("events", json!({})).await;
    namespace
        .await_stalled("events", "VolumesOfSeveralClusters")
        .await;
    claims
        .delete("data-events-old-0", &DeleteParams::default())
        .await
        .expect("deleted");
    let made = namespace.await_created("events").await;
    let status = made.status.expect("a status");
    assert_eq!(status.cluster_id.as_deref(), Some("kept"));
    assert_eq!(status.initial_voters, [0, 1, 2]);
    let set = namespace
        .wait::<StatefulSet>("events-main", "created", |it| it.is_some())
        .await
        .expect("it exists");
    let template = set
        .spec
        .expect("a spec")
        .volume_claim_templates
        .expect("claims")[0]
        .clone();
    assert_eq!(template.annotations()["chronik.io/cluster-id"], "kept");
    operator.crash().await;
    namespace.delete().await;
}

/// It had another limit, and Kubernetes accepts only one.
#[tokio::test]
async fn the_disruption_budget_of_an_earlier_operator_is_changed() {
    let Some(namespace) = test_namespace().await else {
        return;
    };
    let labels = json!({
        "app.kubernetes.io/name": "chronik", "app.kubernetes.io/instance": "events",
        "app.kubernetes.io/managed-by": "chronik-operator",
    });
    let selector = json!({
        "matchLabels": { "app.kubernetes.io/name": "chronik", "app.kubernetes.io/instance": "events" },
    });
    let earlier = json!({
        "apiVersion": "policy/v1", "kind": "PodDisruptionBudget",
        "metadata": { "name": "events-nodes", "labels": labels },
        "spec": { "maxUnavailable": 1, "selector": selector, "unhealthyPodEvictionPolicy": "AlwaysAllow" },
    });
    let params = PatchParams::apply("chronik-operator").force();
    namespace
        .api::<PodDisruptionBudget>()
        .patch("events-nodes", &params, &Patch::Apply(&earlier))
        .await
        .expect("applied");
    namespace.create_cluster("events", json!({})).await;
    let operator = namespace.start_operator();
    namespace
        .wait::<PodDisruptionBudget>("events-nodes", "changed", |it| {
            let spec = it.and_then(|it| it.spec.as_ref());
            spec.is_some_and(|spec| spec.min_available.is_some() && spec.max_unavailable.is_none())
        })
        .await;
    operator.crash().await;
    namespace.delete().await;
}

#[tokio::test]
async fn two_operators_take_turns() {
    let Some(namespace) = test_namespace().await else {
        return;
    };
    let (first, second) = (namespace.start_operator(), namespace.start_operator());
    namespace.create_cluster("events", json!({})).await;
    namespace
        .wait::<StatefulSet>("events-main", "created", |it| it.is_some())
        .await;
    first.crash().await;
    namespace
        .api::<Service>()
        .delete("events-bootstrap", &DeleteParams::default())
        .await
        .expect("deleted");
    namespace
        .wait::<Service>("events-bootstrap", "created again", |it| {
            it.is_some_and(|it| it.metadata.deletion_timestamp.is_none())
        })
        .await;
    second.crash().await;
    namespace.delete().await;
}
