//! The rules that the API server checks in users and topics.

use chronik_operator::crd::{ChronikTopic, ChronikUser};
use kube::api::{Api, DynamicObject, Patch, PatchParams};
use kube::core::ApiResource;
use serde_json::{Value, json};

use super::fixture::{TestNamespace, test_namespace};

/// The resources of one kind, with specs that need not be valid.
pub(crate) struct Resources {
    pub(crate) api: Api<DynamicObject>,
    kind: ApiResource,
}

impl Resources {
    pub(crate) fn of<K: kube::Resource<DynamicType = ()>>(namespace: &TestNamespace) -> Self {
        let kind = ApiResource::erase::<K>(&());
        Self {
            api: Api::namespaced_with(namespace.client(), namespace.name(), &kind),
            kind,
        }
    }

    /// Creates a resource or replaces its spec. Its cluster is `events`, unless the spec has another.
    pub(crate) async fn apply(&self, name: &str, mut spec: Value) -> Result<(), String> {
        if spec["cluster"].is_null() {
            spec["cluster"] = json!("events");
        }
        let object = DynamicObject::new(name, &self.kind).data(json!({ "spec": spec }));
        let params = PatchParams::apply("test");
        let applied = self.api.patch(name, &params, &Patch::Apply(&object)).await;
        applied.map(drop).map_err(|why| why.to_string())
    }

    async fn patch_status(&self, name: &str, status: Value) {
        let (params, patch) = (
            PatchParams::default(),
            Patch::Merge(json!({ "status": status })),
        );
        self.api
            .patch_status(name, &params, &patch)
            .await
            .expect("written");
    }

    async fn assert_refused(&self, name: &str, spec: Value, message: &str) {
        let why = self.apply(name, spec).await.expect_err(message);
        assert!(why.contains(message), "{why}");
    }
}

#[tokio::test]
async fn mistakes_in_users_are_refused_with_a_sentence_that_says_what_to_do() {
    let Some(namespace) = test_namespace().await else {
        return;
    };
    let users = Resources::of::<ChronikUser>(&namespace);
    let acl = |resource| json!({ "authorization": { "acls": [{ "resource": resource, "operations": ["Read"] }] } });
    let password = json!({ "valueFrom": { "secretKeyRef": { "name": "a", "key": "b" } } });
    for good in [
        json!({ "type": "cluster" }),
        json!({ "type": "group", "name": "*" }),
    ] {
        users.apply("app", acl(good)).await.expect("accepted");
    }
    for (spec, message) in [
        (
            json!({ "authentication": { "type": "scram-sha-512", "validityDays": 7 } }),
            "Only the type tls has validityDays",
        ),
        (
            json!({ "authentication": { "type": "tls", "validityDays": 7, "renewalDays": 7 } }),
            "must be less than validityDays",
        ),
        (json!({ "userName": "App" }), "userName can't change"),
        (json!({ "groupName": "sales" }), "groupName can't change"),
        (
            json!({ "authentication": { "type": "tls", "password": password } }),
            "has a password",
        ),
        (
            json!({ "authentication": { "type": "tls-external", "pkcs12": true } }),
            "has a PKCS#12 file",
        ),
        (
            json!({ "quotas": { "producerByteRate": 0 } }),
            "greater than or equal to 1",
        ),
        (acl(json!({ "type": "topic" })), "needs a name"),
        (
            acl(json!({ "type": "cluster", "name": "events" })),
            "has no name",
        ),
        (
            acl(json!({ "type": "topic", "name": "a*", "patternType": "prefix" })),
            "no wildcard",
        ),
    ] {
        users.assert_refused("app", spec, message).await;
    }
    let tls = json!({ "authentication": { "type": "tls", "validityDays": 7, "renewalDays": 2 } });
    users
        .apply(&"a".repeat(64), tls.clone())
        .await
        .expect("accepted");
    users
        .assert_refused(&"a".repeat(65), tls, "at most 64")
        .await;
    namespace.delete().await;
}

#[tokio::test]
async fn a_topic_keeps_its_name_and_the_partitions_that_it_has() {
    let Some(namespace) = test_namespace().await else {
        return;
    };
    let topics = Resources::of::<ChronikTopic>(&namespace);
    let partitions = |count: i32| json!({ "partitions": count });
    topics
        .apply("orders", partitions(600))
        .await
        .expect("accepted");
    topics.patch_status("orders", partitions(6)).await;
    topics
        .apply("orders", partitions(6))
        .await
        .expect("the topic never had 600");
    topics
        .assert_refused("orders", partitions(5), "can only grow")
        .await;
    topics
        .assert_refused("orders", json!({ "topicName": "a" }), "can't be renamed")
        .await;
    topics
        .assert_refused("other", json!({ "topicName": "a b" }), "should match")
        .await;
    namespace.delete().await;
}

#[tokio::test]
async fn the_cluster_of_a_resource_can_be_corrected_until_it_was_applied() {
    let Some(namespace) = test_namespace().await else {
        return;
    };
    for (resources, applied) in [
        (
            Resources::of::<ChronikTopic>(&namespace),
            json!({ "topicId": "a" }),
        ),
        (
            Resources::of::<ChronikUser>(&namespace),
            json!({ "username": "a" }),
        ),
    ] {
        for cluster in ["evnets", "events"] {
            resources
                .apply("a", json!({ "cluster": cluster }))
                .await
                .expect("accepted");
        }
        resources.patch_status("a", applied).await;
        resources
            .assert_refused("a", json!({ "cluster": "other" }), "cluster can't change")
            .await;
    }
    namespace.delete().await;
}
