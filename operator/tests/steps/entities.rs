//! Users and topics in real brokers, while the operator is killed at its writes.

use std::time::Instant;

use chronik_operator::admin::proto::admin_client::AdminClient;
use chronik_operator::admin::proto::{
    DescribeAclsRequest, ListUsersRequest, SetUserPasswordRequest, SetUserQuotasRequest,
};
use chronik_operator::certificates::{CERTIFICATE, KEY, tls_server_name};
use chronik_operator::crd::{ChronikCluster, ChronikTopic, ChronikUser};
use chronik_operator::names;
use k8s_openapi::api::core::v1::{ConfigMap, Secret};
use kube::api::DeleteParams;
use serde_json::{Value, json};
use tonic::transport::{Certificate, Channel, ClientTlsConfig, Endpoint, Identity};

use super::kill_plan::KillPlan;
use super::{CLUSTER_NAME, CrashTest};
use crate::entities::Resources;
use crate::fixture::pods::tls_identity;
use crate::fixture::programs::Programs;
use crate::fixture::test_namespace;

/// Each part of the test causes at least this many different writes.
const MIN_WRITES: usize = 4;

struct EntityTest {
    test: CrashTest,
    admin: AdminClient<Channel>,
    users: Resources,
    topics: Resources,
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs Kubernetes and the programs of this build: tests/k8s/run"]
async fn users_and_topics_follow_their_resources() {
    let Some(namespace) = test_namespace().await else {
        return;
    };
    let test = CrashTest::start(namespace, Programs::find().broker).await;
    let (users, topics) = (
        Resources::of::<ChronikUser>(&test.namespace),
        Resources::of::<ChronikTopic>(&test.namespace),
    );
    topics.apply("kept", json!({})).await.expect("accepted");
    test.create().await;
    test.await_settled().await;
    let entities = EntityTest {
        admin: connect(&test).await,
        test,
        users,
        topics,
    };
    // The brokers refuse this topic until all three have joined, and the status says so until the
    // operator has retried.
    let is_ready = async || ready_condition(&entities.topics, "kept").await["status"] == "True";
    entities.test.until("kept is ready", is_ready).await;
    entities.with_kills("create", entities.create()).await;
    entities.with_kills("change", entities.change()).await;
    entities.repair().await;
    entities.with_kills("delete", entities.delete()).await;

    let test = entities.test;
    drop(test.operator);
    test.kubelet.shut_down().await;
    test.namespace.delete().await;
}

/// A client of the admin service of node 0, with the operator's certificate.
async fn connect(test: &CrashTest) -> AdminClient<Channel> {
    let secret = names::operator_secret(CLUSTER_NAME);
    let own = tls_identity(&test.namespace.api(), &secret, CERTIFICATE, KEY).await;
    let own = own.expect("the operator has a certificate");
    let cluster: ChronikCluster = test.namespace.get(CLUSTER_NAME).await;
    let id = cluster.status.and_then(|it| it.cluster_id).expect("an id");
    let tls = ClientTlsConfig::new()
        .domain_name(tls_server_name(&id, 0))
        .ca_certificate(Certificate::from_pem(&own.authorities))
        .identity(Identity::from_pem(&own.certificate, &own.key));
    let address = format!("https://{}:{}", test.environment.ip(0), names::GRPC_PORT);
    let endpoint = Endpoint::from_shared(address).and_then(|it| it.tls_config(tls));
    AdminClient::new(endpoint.expect("an address").connect_lazy())
}

/// The condition `Ready` of a resource; `null` until the operator has seen its newest spec.
async fn ready_condition(resources: &Resources, name: &str) -> Value {
    let object = resources.api.get(name).await.expect("the resource exists");
    let status = &object.data["status"];
    if status["observedGeneration"].as_i64() == object.metadata.generation {
        status["conditions"][0].clone()
    } else {
        Value::Null
    }
}

impl EntityTest {
    async fn with_kills(&self, name: &str, part: impl Future<Output = ()>) {
        let plan = super::plan_kills(name, MIN_WRITES);
        let begun = Instant::now();
        self.test.interceptor.set_plan(plan);
        part.await;
        let (writes, kills) = self.test.interceptor.counts();
        println!(
            "{name}: {kills} kills, {writes} writes in {:.1?}",
            begun.elapsed()
        );
        assert!(kills > 0, "{name} needs at least {MIN_WRITES} writes");
        self.test.interceptor.set_plan(KillPlan::Never);
    }

    async fn create(&self) {
        let acls = json!([
            { "resource": { "type": "topic", "name": "orders" }, "operations": ["Read", "Write"] },
            { "resource": { "type": "group", "name": "shop-", "patternType": "prefix" }, "operations": ["Read"] },
        ]);
        let config =
            json!({ "retention.ms": 604_800_001, "cleanup.policy": ["compact", "delete"] });
        self.apply(
            acls,
            json!({ "partitions": 2, "replicas": 2, "config": config }),
        )
        .await;
        assert_eq!(
            self.acls().await,
            ["READ orders", "READ shop-", "WRITE orders"]
        );
        assert!(!self.set_password(&self.password().await).await);
        assert!(!self.set_quotas(&[("producer_byte_rate", 1000.0)]).await);
        assert!(self.describe_orders().await.contains("604800001"));
    }

    async fn change(&self) {
        let before = self.password().await;
        let secrets = self.test.namespace.api::<Secret>();
        secrets
            .delete("app", &DeleteParams::default())
            .await
            .expect("deleted");
        let acls =
            json!([{ "resource": { "type": "cluster" }, "operations": ["DescribeConfigs"] }]);
        self.apply(acls, json!({ "partitions": 3, "replicas": 3 }))
            .await;
        assert_eq!(self.acls().await, ["DESCRIBE_CONFIGS kafka-cluster"]);
        assert_ne!(self.password().await, before);
        assert!(!self.set_password(&self.password().await).await);
        let topic: ChronikTopic = self.test.namespace.get("orders").await;
        let status = topic.status.expect("a status");
        assert_eq!((status.partitions, status.replicas), (Some(3), Some(3)));
        assert!(!self.describe_orders().await.contains("604800001"));
    }

    /// The same operator finds what was changed by hand.
    async fn repair(&self) {
        self.test
            .environment
            .chronik(&["topic", "delete", "kept"])
            .await;
        let request = SetUserPasswordRequest {
            user: "app".to_owned(),
            ..SetUserPasswordRequest::default()
        };
        self.admin
            .clone()
            .set_user_password(request)
            .await
            .expect("deleted");
        let is_repaired = async || self.user_count().await == 1 && self.has_topic("kept").await;
        self.test
            .until("the user and the topic are back", is_repaired)
            .await;
        assert!(!self.set_password(&self.password().await).await);
    }

    async fn delete(&self) {
        self.test.interceptor.kill();
        for (resources, name) in [
            (&self.topics, "kept"),
            (&self.topics, "orders"),
            (&self.users, "app"),
        ] {
            let deleted = resources.api.delete(name, &DeleteParams::default()).await;
            deleted.expect("deleted");
        }
        for ledger in ["events-chronikusers", "events-chroniktopics"] {
            let is_empty = async || {
                let map: ConfigMap = self.test.namespace.get(ledger).await;
                map.data.is_some_and(|data| data["ledger.json"] == "{}")
            };
            self.test.until("the ledger is empty", is_empty).await;
        }
        assert_eq!((self.user_count().await, self.acls().await.len()), (0, 0));
        assert!(!self.set_quotas(&[]).await);
        let is_deleted = async || !self.has_topic("orders").await;
        self.test.until("the topic is deleted", is_deleted).await;
        assert!(self.has_topic("kept").await);
    }

    /// Applies the user `app` and the topic `orders`, and waits until they are ready.
    async fn apply(&self, acls: Value, mut topic: Value) {
        let user = json!({
            "authentication": { "type": "scram-sha-512" },
            "authorization": { "type": "simple", "acls": acls },
            "quotas": { "producerByteRate": 1000 },
        });
        topic["deletionPolicy"] = json!("Delete");
        self.users.apply("app", user).await.expect("accepted");
        self.topics.apply("orders", topic).await.expect("accepted");
        self.await_ready(&self.users, "app").await;
        self.await_ready(&self.topics, "orders").await;
    }

    async fn await_ready(&self, resources: &Resources, name: &str) {
        let is_ready = async || {
            let condition = ready_condition(resources, name).await;
            assert_ne!(condition["reason"], "Refused", "{condition}");
            condition["status"] == "True"
        };
        self.test.until(&format!("{name} is ready"), is_ready).await;
    }

    async fn password(&self) -> String {
        let secret: Secret = self.test.namespace.get("app").await;
        let password = secret.data.and_then(|mut data| data.remove("password"));
        String::from_utf8(password.expect("a password").0).expect("text")
    }

    /// Returns whether the brokers had another password.
    async fn set_password(&self, password: &str) -> bool {
        let request = SetUserPasswordRequest {
            user: "app".to_owned(),
            password: Some(password.to_owned()),
            mechanisms: vec!["SCRAM-SHA-512".to_owned()],
            ..SetUserPasswordRequest::default()
        };
        let response = self.admin.clone().set_user_password(request).await;
        response.expect("an answer").into_inner().changed
    }

    /// Returns whether the brokers had other quotas.
    async fn set_quotas(&self, quotas: &[(&str, f64)]) -> bool {
        let request = SetUserQuotasRequest {
            operator_epoch: None,
            user: "app".to_owned(),
            quotas: quotas
                .iter()
                .map(|(name, limit)| ((*name).to_owned(), *limit))
                .collect(),
        };
        let response = self.admin.clone().set_user_quotas(request).await;
        response.expect("an answer").into_inner().changed
    }

    async fn user_count(&self) -> usize {
        let response = self.admin.clone().list_users(ListUsersRequest {}).await;
        response.expect("an answer").into_inner().users.len()
    }

    /// The operations and the names of all ACLs, sorted.
    async fn acls(&self) -> Vec<String> {
        let response = self
            .admin
            .clone()
            .describe_acls(DescribeAclsRequest::default())
            .await;
        let acls = response.expect("an answer").into_inner().acls.into_iter();
        let mut acls: Vec<_> = acls
            .map(|it| format!("{} {}", it.operation, it.name))
            .collect();
        acls.sort();
        acls
    }

    async fn has_topic(&self, name: &str) -> bool {
        let list = self.test.environment.chronik(&["topic", "list"]).await;
        list.split_whitespace().any(|word| word == name)
    }

    async fn describe_orders(&self) -> String {
        self.test
            .environment
            .chronik(&["topic", "describe", "orders"])
            .await
    }
}
