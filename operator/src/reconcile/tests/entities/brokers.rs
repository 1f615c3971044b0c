//! An admin service in memory, with the calls for users and topics.

use std::collections::BTreeMap;
use std::sync::Arc;

use axum::Router;
use jiff::Timestamp;
use parking_lot::{Mutex, MutexGuard};
use prost::Message;
use tokio::task::JoinSet;
use tonic::Status;
use tonic::metadata::MetadataValue;
use tonic::transport::{Identity, ServerTlsConfig};

use super::mirror_service::{self, MirrorState};
use crate::admin::proto::{
    Acl, AcquireOperatorLeaseRequest, AcquireOperatorLeaseResponse, AlterAclsRequest,
    AlterAclsResponse, ApplyTopicRequest, ApplyTopicResponse, DeleteTopicRequest,
    DeleteTopicResponse, DescribeAclsRequest, DescribeAclsResponse, ErrorReason, ListUsersRequest,
    ListUsersResponse, SetUserPasswordRequest, SetUserPasswordResponse, SetUserQuotasRequest,
    SetUserQuotasResponse, User,
};
use crate::admin::reason::REASON_KEY;
use crate::admin::{BrokerConnections, Credentials, NodeAddress};
use crate::certificates::{
    CA, CERTIFICATE, CaPurpose, ClusterCa, KEY, node_certificates, operator_certificate,
};
use crate::reconcile::tests::grpc::{admin_route, serve};

pub(super) const CLUSTER_ID: &str = "c1";

#[derive(Default)]
pub(super) struct Metadata {
    pub(super) epoch: u64,
    /// The number of requests so far.
    pub(super) requests: usize,
    pub(super) passwords: BTreeMap<String, String>,
    pub(super) acls: Vec<Acl>,
    pub(super) quotas: BTreeMap<String, BTreeMap<String, f64>>,
    pub(super) topics: BTreeMap<String, Topic>,
    pub(super) mirroring: MirrorState,
}

#[derive(Debug, Clone, Default, PartialEq)]
pub(super) struct Topic {
    pub(super) id: String,
    pub(super) partitions: u32,
    pub(super) configs: BTreeMap<String, String>,
}

pub(super) struct FakeBrokers {
    metadata: Arc<Mutex<Metadata>>,
    credentials: Credentials,
    port: u16,
    _server: JoinSet<()>,
}

impl FakeBrokers {
    pub(super) fn start() -> Self {
        let now = Timestamp::now();
        let ca = ClusterCa::load_or_create(CaPurpose::Nodes, None, CLUSTER_ID, now, false);
        let ca = ca.expect("an authority");
        let node = node_certificates(&ca, CLUSTER_ID, &[("a".to_owned(), 0)], None, now);
        let node = node.expect("a certificate");
        let own = operator_certificate(&ca, CLUSTER_ID, None, now).expect("a certificate");
        let tls =
            ServerTlsConfig::new().identity(Identity::from_pem(&node["a.crt"], &node["a.key"]));
        let metadata = Arc::default();
        let routes = Router::new()
            .merge(route("AcquireOperatorLease", &metadata, Metadata::acquire))
            .merge(route("SetUserPassword", &metadata, Metadata::set_password))
            .merge(route("ListUsers", &metadata, Metadata::list_users))
            .merge(route("DescribeAcls", &metadata, Metadata::describe_acls))
            .merge(route("AlterAcls", &metadata, Metadata::alter_acls))
            .merge(route("SetUserQuotas", &metadata, Metadata::set_quotas))
            .merge(route("ApplyTopic", &metadata, Metadata::apply_topic))
            .merge(route("DeleteTopic", &metadata, Metadata::delete_topic))
            .merge(mirror_service::routes(&metadata));
        let (port, server) = serve(([127, 0, 0, 1], 0).into(), tls, routes);
        Self {
            metadata,
            credentials: Credentials {
                cluster_id: CLUSTER_ID.to_owned(),
                authorities: own[CA].clone(),
                certificate: own[CERTIFICATE].clone(),
                key: own[KEY].clone(),
            },
            port,
            _server: server,
        }
    }

    pub(super) fn connections(&self) -> BrokerConnections {
        let mut connections = BrokerConnections::new(self.credentials.clone(), self.port);
        let address = NodeAddress {
            node: 0,
            pod: "a".to_owned(),
            ip: "127.0.0.1".to_owned(),
        };
        let updated = connections.update(self.credentials.clone(), &[address]);
        updated.expect("an address");
        connections
    }

    pub(super) fn metadata(&self) -> MutexGuard<'_, Metadata> {
        self.metadata.lock()
    }
}

type Handler<I, O> = fn(&mut Metadata, I) -> Result<O, Status>;

fn route<I, O>(name: &str, metadata: &Arc<Mutex<Metadata>>, handler: Handler<I, O>) -> Router
where
    I: Message + Default + 'static,
    O: Message + 'static,
{
    let metadata = Arc::clone(metadata);
    admin_route(name, move |request| {
        let mut metadata = metadata.lock();
        metadata.requests += 1;
        handler(&mut metadata, request)
    })
}

impl Metadata {
    pub(super) fn check(&self, epoch: Option<u64>) -> Result<(), Status> {
        if epoch == Some(self.epoch) {
            return Ok(());
        }
        Err(Status::permission_denied("another operator has the lease"))
    }

    #[expect(clippy::unnecessary_wraps, reason = "all handlers have one type")]
    fn acquire(
        &mut self,
        _: AcquireOperatorLeaseRequest,
    ) -> Result<AcquireOperatorLeaseResponse, Status> {
        self.epoch += 1;
        Ok(AcquireOperatorLeaseResponse { epoch: self.epoch })
    }

    fn set_password(
        &mut self,
        request: SetUserPasswordRequest,
    ) -> Result<SetUserPasswordResponse, Status> {
        self.check(request.operator_epoch)?;
        let changed = self.passwords.remove(&request.user) != request.password;
        self.passwords
            .extend(request.password.map(|it| (request.user, it)));
        Ok(SetUserPasswordResponse { changed })
    }

    #[expect(clippy::unnecessary_wraps, reason = "all handlers have one type")]
    fn list_users(&mut self, _: ListUsersRequest) -> Result<ListUsersResponse, Status> {
        let user = |name: &String| User {
            name: name.clone(),
            credentials: Vec::new(),
        };
        Ok(ListUsersResponse {
            users: self.passwords.keys().map(user).collect(),
        })
    }

    #[expect(clippy::unnecessary_wraps, reason = "all handlers have one type")]
    fn describe_acls(&mut self, _: DescribeAclsRequest) -> Result<DescribeAclsResponse, Status> {
        Ok(DescribeAclsResponse {
            acls: self.acls.clone(),
            authorizer_enabled: false,
        })
    }

    fn alter_acls(&mut self, request: AlterAclsRequest) -> Result<AlterAclsResponse, Status> {
        self.check(request.operator_epoch)?;
        if request.create.iter().any(|it| it.host == "nowhere") {
            return Err(Status::invalid_argument("invalid host"));
        }
        let before = self.acls.clone();
        for filter in request.delete {
            self.acls.retain(|acl| acl.principal != filter.principal());
        }
        self.acls.extend(request.create);
        let without = |all: &[Acl], others: &[Acl]| {
            all.iter()
                .filter(|it| !others.contains(it))
                .cloned()
                .collect()
        };
        Ok(AlterAclsResponse {
            created: without(&self.acls, &before),
            deleted: without(&before, &self.acls),
            authorizer_enabled: false,
        })
    }

    fn set_quotas(
        &mut self,
        request: SetUserQuotasRequest,
    ) -> Result<SetUserQuotasResponse, Status> {
        self.check(request.operator_epoch)?;
        let before = self.quotas.clone();
        self.quotas
            .insert(request.user, request.quotas.into_iter().collect());
        self.quotas.retain(|_, quotas| !quotas.is_empty());
        Ok(SetUserQuotasResponse {
            changed: self.quotas != before,
        })
    }

    fn apply_topic(&mut self, request: ApplyTopicRequest) -> Result<ApplyTopicResponse, Status> {
        self.check(request.operator_epoch)?;
        if self.mirroring.is_mirror_topic(&request.topic) {
            // Real brokers use other words. Only the reason counts.
            let mut status = Status::failed_precondition("a mirror includes this topic");
            let reason = MetadataValue::from_static(ErrorReason::MirrorTopic.as_str_name());
            status.metadata_mut().insert(REASON_KEY, reason);
            return Err(status);
        }
        if request.configs.values().any(|it| it == "forever") {
            return Err(Status::invalid_argument("invalid value"));
        }
        let before = self.topics.get(&request.topic).cloned();
        let topic = self.topics.entry(request.topic).or_insert_with(|| Topic {
            id: format!("id-{}", self.requests),
            partitions: 1,
            ..Topic::default()
        });
        let partitions = request.partitions.unwrap_or(topic.partitions);
        if partitions < topic.partitions && !request.keep_surplus_partitions {
            return Err(Status::invalid_argument("partitions can't be removed"));
        }
        let partitions = partitions.max(topic.partitions);
        topic.partitions = partitions;
        topic
            .configs
            .retain(|name, _| !request.reset.contains(name));
        topic.configs.extend(request.configs);
        Ok(ApplyTopicResponse {
            topic_id: topic.id.clone(),
            partitions,
            replication_factor: 1,
            created: before.is_none(),
            changed: before.as_ref() != Some(&*topic),
            ..ApplyTopicResponse::default()
        })
    }

    fn delete_topic(&mut self, request: DeleteTopicRequest) -> Result<DeleteTopicResponse, Status> {
        self.check(request.operator_epoch)?;
        self.topics
            .retain(|name, topic| *name != request.topic || topic.id != request.topic_id());
        Ok(DeleteTopicResponse::default())
    }
}
