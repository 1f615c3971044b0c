//! Listeners of all types: what the API server refuses in the spec, and accepts of the operator's objects.

use chronik_operator::crd::ChronikCluster;
use k8s_openapi::api::core::v1::{PersistentVolumeClaim, Secret, Service};
use k8s_openapi::api::networking::v1::Ingress;
use kube::ResourceExt;
use kube::api::{DeleteParams, ListParams, Patch, PatchParams, PostParams};
use serde_json::{Value, json};

use crate::fixture::{cluster, test_namespace};

/// An internal listener, and a second one with these fields.
fn with_second(fields: &Value) -> Value {
    let mut second = json!({ "name": "second", "port": 9093 });
    for (name, value) in fields.as_object().into_iter().flatten() {
        second[name] = value.clone();
    }
    json!({ "listeners": [{ "name": "kafka" }, second] })
}

#[tokio::test]
async fn listeners_that_cannot_work_are_refused() {
    let Some(namespace) = test_namespace().await else {
        return;
    };
    let login = |fields: Value| json!({ "tls": true, "authentication": fields });
    let second = [
        (json!({ "port": 9092 }), "the same port"),
        (
            json!({ "type": "Ingress", "tls": true }),
            "needs tls: true and a hostTemplate",
        ),
        (
            json!({ "type": "Ingress", "hostTemplate": "k{nodeId}.example" }),
            "needs tls: true and a hostTemplate",
        ),
        (
            json!({ "type": "NodePort", "hostTemplate": "k.example" }),
            "should match",
        ),
        (
            json!({ "authentication": { "type": "Tls" } }),
            "of type Tls needs tls: true",
        ),
        (
            json!({ "certificate": { "secretName": "own" } }),
            "only used with tls: true",
        ),
        (
            json!({ "bootstrapHost": "k.example" }),
            "are for listeners of other types than Internal",
        ),
        (
            json!({ "type": "Route", "tls": true }),
            "needs tls: true and a hostTemplate",
        ),
        (
            json!({ "type": "TLSRoute", "tls": true, "hostTemplate": "k{nodeId}.example" }),
            "needs parentRefs",
        ),
        (
            json!({ "type": "ClusterIP", "parentRefs": [{ "name": "a" }] }),
            "Other types have none",
        ),
        (
            json!({ "advertisedHost": "k.example" }),
            "advertisedHost and advertisedPortBase are for",
        ),
        (
            json!({ "type": "ClusterIP", "advertisedHost": "k.example", "hostTemplate": "k{nodeId}.example" }),
            "Set either advertisedHost",
        ),
        (
            json!({ "type": "ClusterIP", "externalTrafficPolicy": "Local" }),
            "externalTrafficPolicy is for",
        ),
        (
            json!({ "type": "NodePort", "sourceRanges": ["192.0.2.0/24"] }),
            "sourceRanges and loadBalancerIP are for",
        ),
        (
            json!({ "type": "LoadBalancer", "sourceRanges": ["192.0.2.1"] }),
            "should match",
        ),
        (
            json!({ "type": "NodePort", "bootstrap": { "loadBalancerIP": "192.0.2.1" } }),
            "sourceRanges and loadBalancerIP are for",
        ),
        (
            json!({ "type": "ClusterIP", "nodes": [{ "id": 0, "nodePort": 31000 }] }),
            "preferredAddressType and nodePort are for",
        ),
        (
            json!({ "type": "ClusterIP", "nodes": [{ "id": 0 }, { "id": 0 }] }),
            "Duplicate",
        ),
        (
            json!({ "type": "ClusterIP", "nodes": [{ "id": 0, "labels": { "chronik.io/cluster": "a" } }] }),
            "reserved for the operator",
        ),
        (
            json!({ "type": "ClusterIP", "ipFamilies": ["IPv4", "IPv6"] }),
            "Two ipFamilies need",
        ),
        (json!({ "type": "NodePort", "class": "a" }), "class is for"),
        (
            json!({ "type": "LoadBalancer", "nodePortBase": 31000 }),
            "are for listeners of type NodePort",
        ),
        (
            login(json!({ "type": "OAuthBearer", "issuer": "a" })),
            "needs jwksUrl, issuer and audience",
        ),
        (
            login(json!({ "type": "ScramSha512", "issuer": "a" })),
            "are for authentication of type OAuthBearer",
        ),
        (
            login(json!({ "type": "Tls", "maxSessionSeconds": 60 })),
            "maxSessionSeconds is for",
        ),
    ];
    let others = [
        (
            json!({ "listeners": [{ "name": "kafka", "type": "NodePort" }] }),
            "must have the type Internal",
        ),
        (
            json!({ "authorization": { "superUsers": ["a;User:b"] } }),
            "should match",
        ),
    ];
    let second = second.map(|(fields, message)| (with_second(&fields), message));
    let clusters = namespace.api::<ChronikCluster>();
    for (spec, message) in second.into_iter().chain(others) {
        let created = clusters
            .create(&PostParams::default(), &cluster("wrong", spec.clone()))
            .await;
        let why = created.expect_err(&spec.to_string()).to_string();
        assert!(why.contains(message), "{spec}: {why}");
    }
    namespace.delete().await;
}

#[tokio::test]
async fn a_listener_can_change_between_all_external_types() {
    let Some(namespace) = test_namespace().await else {
        return;
    };
    let operator = namespace.start_operator();
    let clusters = namespace.api::<ChronikCluster>();
    let spec = |kind: &str, class: Option<&str>| {
        with_second(&json!({
            "labels": { "endpoint": "k-{nodeId}" }, "ipFamilyPolicy": "PreferDualStack", "nodes": [{ "id": 0, "labels": { "zone": "a" } }],
            "type": kind, "class": class, "tls": true, "authentication": { "type": "Tls" },
            "hostTemplate": "k-{nodeId}.example.com", "allowedPeers": [{ "ipBlock": { "cidr": "192.0.2.0/24", "except": ["192.0.2.0/25"] } }],
        }))
    };
    let created = cluster("open", spec("LoadBalancer", Some("example.com/balancer")));
    clusters
        .create(&PostParams::default(), &created)
        .await
        .expect("the spec is accepted");
    namespace.await_created("open").await;
    for (kind, class, service_type) in [
        ("NodePort", None, "NodePort"),
        ("Ingress", Some("nginx"), "ClusterIP"),
        ("LoadBalancer", None, "LoadBalancer"),
    ] {
        let change = Patch::Merge(json!({ "spec": spec(kind, class) }));
        let changed = clusters
            .patch("open", &PatchParams::default(), &change)
            .await;
        changed.expect("the spec is accepted");
        let has_type = |it: Option<&Service>| {
            it.and_then(|it| it.spec.as_ref()?.type_.as_deref()) == Some(service_type)
        };
        namespace
            .wait("open-second-2", service_type, has_type)
            .await;
        namespace.await_no_writes().await;
        let service = namespace.get::<Service>("open-second-2").await;
        assert_eq!(
            service.spec.expect("a spec").load_balancer_source_ranges,
            (kind == "LoadBalancer").then(|| vec!["192.0.2.128/25".to_owned()])
        );
        let ingress = namespace.api::<Ingress>().get_opt("open-second").await;
        assert_eq!(
            ingress.expect("it can be read").is_some(),
            kind == "Ingress"
        );
    }
    operator.crash().await;
    namespace.delete().await;
}

#[tokio::test]
async fn the_authorities_of_applications_last_as_long_as_the_volume_claims() {
    const LASTING: [&str; 3] = [
        "kept-listeners-authority",
        "kept-clients-authority",
        "kept-cluster-ca-cert",
    ];
    let Some(namespace) = test_namespace().await else {
        return;
    };
    let operator = namespace.start_operator();
    let clusters = namespace.api::<ChronikCluster>();
    let spec = with_second(&json!({ "tls": true, "authentication": { "type": "Tls" } }));
    let mut generations = Vec::new();
    for deletion in [DeleteParams::background(), DeleteParams::foreground()] {
        let resource = cluster("kept", spec.clone());
        let created = clusters.create(&PostParams::default(), &resource).await;
        let uid = created.expect("the spec is accepted").uid().expect("a UID");
        let has_all_owners = |it: Option<&Secret>| {
            let owners = it.map_or(&[][..], ResourceExt::owner_references);
            owners.len() == 4 && owners.iter().any(|owner| owner.uid == uid)
        };
        let mut contents = Vec::new();
        for name in LASTING {
            let secret = namespace
                .wait(name, "owned by the cluster and its claims", has_all_owners)
                .await;
            contents.push(secret.expect("it exists").data);
        }
        generations.push(contents);
        namespace.await_no_writes().await;
        clusters.delete("kept", &deletion).await.expect("deleted");
        namespace
            .wait::<ChronikCluster>("kept", "gone", |it| it.is_none())
            .await;
        for name in LASTING {
            let has_only_claims =
                |it: Option<&Secret>| it.is_some_and(|it| it.owner_references().len() == 3);
            namespace
                .wait(name, "owned by the claims", has_only_claims)
                .await;
        }
    }
    assert_eq!(generations[0], generations[1]);

    let claims = namespace.api::<PersistentVolumeClaim>();
    let deleted = claims
        .delete_collection(&DeleteParams::default(), &ListParams::default())
        .await;
    deleted.expect("claims can be deleted");
    for name in LASTING {
        namespace
            .wait::<Secret>(name, "gone", |it| it.is_none())
            .await;
    }
    operator.crash().await;
    namespace.delete().await;
}
