//! Asks the authorizer about requests. A handler gets an [`Access`] from its context, and checks
//! each resource before it looks the resource up. So a client cannot tell a forbidden resource from
//! a missing one.

mod audit;
pub(super) mod operations;

use std::hash::BuildHasher as _;
use std::sync::Arc;

use chronik_base::ids::TopicId;
use chronik_base::security::Groups;
use chronik_base::security::acl::{AclOperation, Acls, ResourceType};
use chronik_base::security::authorizer::{Authorizer, AuthorizerConfig, Resource};
use chronik_coordinator::group::TopicFilter;
use chronik_core::metadata::Image;
use chronik_protocol::ErrorCode;
use chronik_protocol::fields::TopicRef;

pub use self::audit::Requester;
use crate::RequestContext;
use crate::common::errors::ApiError;

/// No topic has a name this long. The rest of a name would only cost time in Produce and Fetch, which
/// ask for each partition, and room in the audit log.
const MAX_NAME_BYTES: usize = 256;

fn shortened(name: &str) -> &str {
    &name[..name.floor_char_boundary(MAX_NAME_BYTES)]
}

impl RequestContext {
    pub(super) fn access(&self) -> Access<'_> {
        let config = self.broker.settings.config().authorizer.as_ref();
        let config = config.filter(|_| !self.session.is_admin_port);
        Access(config.map(|config| Client {
            config,
            context: self,
        }))
    }
}

/// What the client of a request may do. Without an authorizer, that is everything.
///
/// Each check uses the newest ACLs. The `authorize` methods report a denial to the audit log, and
/// return Kafka's error code for it.
#[derive(Clone, Copy)]
pub(super) struct Access<'a>(Option<Client<'a>>);

/// A client of a node that has an authorizer.
#[derive(Clone, Copy)]
struct Client<'a> {
    config: &'a AuthorizerConfig,
    context: &'a RequestContext,
}

impl Access<'_> {
    #[cfg(test)]
    pub(super) const UNRESTRICTED: Self = Self(None);

    pub(super) fn has_authorizer(self) -> bool {
        self.0.is_some()
    }

    #[inline]
    pub(super) fn authorize(
        self,
        operation: AclOperation,
        resource: Resource<'_>,
    ) -> Result<(), ErrorCode> {
        let Some(client) = self.0 else { return Ok(()) };
        client.authorize(&client.image(), operation, resource)
    }

    pub(super) fn authorize_cluster(self, operation: AclOperation) -> Result<(), ErrorCode> {
        self.authorize(operation, Resource::Cluster)
    }

    pub(super) fn authorize_group(
        self,
        operation: AclOperation,
        group: &str,
    ) -> Result<(), ErrorCode> {
        self.authorize(operation, Resource::Group(group))
    }

    pub(super) fn authorize_transactional_id(
        self,
        operation: AclOperation,
        id: &str,
    ) -> Result<(), ErrorCode> {
        self.authorize(operation, Resource::TransactionalId(id))
    }

    pub(super) fn authorize_topic(
        self,
        operation: AclOperation,
        topic: &str,
    ) -> Result<(), ErrorCode> {
        self.authorize(operation, Resource::Topic(topic))
    }

    /// Fails unless the operation is allowed on all these topics.
    pub(super) fn authorize_topics<'t>(
        self,
        operation: AclOperation,
        topics: impl IntoIterator<Item = &'t str>,
    ) -> Result<(), ErrorCode> {
        let Some(client) = self.0 else { return Ok(()) };
        let image = client.image();
        let mut topics = topics.into_iter().map(Resource::Topic);
        topics.try_for_each(|topic| client.authorize(&image, operation, topic))
    }

    /// An unknown id fails with `UnknownTopicId`, because there is no name to look up ACLs for.
    #[inline]
    pub(super) fn authorize_topic_ref(
        self,
        operation: AclOperation,
        requested: &TopicRef,
    ) -> Result<(), ErrorCode> {
        let Some(client) = self.0 else { return Ok(()) };
        let image = client.image();
        let name = match requested {
            TopicRef::Name(name) => shortened(name.as_str()),
            TopicRef::Id(id) => {
                let topic = TopicId::from_bytes(id.to_bytes()).and_then(|id| image.topic_by_id(id));
                &topic.ok_or(ErrorCode::UnknownTopicId)?.name
            }
        };
        client.authorize(&image, operation, Resource::Topic(name))
    }

    /// Creating a topic needs CREATE on the cluster or on the topic.
    pub(super) fn authorize_topic_creation(self, topic: &str) -> Result<(), ErrorCode> {
        if self.allows(AclOperation::Create, Resource::Cluster) {
            return Ok(());
        }
        self.authorize_topic(AclOperation::Create, topic)
    }

    /// An idempotent producer needs WRITE on any topic, or IDEMPOTENT_WRITE on the cluster
    /// (KIP-679).
    pub(super) fn authorize_idempotent_producer(self) -> Result<(), ErrorCode> {
        let Some(client) = self.0 else { return Ok(()) };
        let (image, groups) = (client.image(), client.groups());
        let authorizer = client.authorizer(image.acls(), &groups);
        let rule = authorizer.decide_for_any_topic(AclOperation::Write);
        if !rule.allows() {
            return self.authorize_cluster(AclOperation::IdempotentWrite);
        }
        let operation = AclOperation::IdempotentWrite;
        audit::log_allowed(client.context.into(), operation, Resource::Cluster, rule);
        Ok(())
    }

    /// Selects the topics that the client may describe, also after its request has ended. `None` if
    /// there is no authorizer.
    pub(super) fn topic_filter(self) -> Option<TopicFilter> {
        let Client { config, context } = self.0?;
        let (config, principal) = (config.clone(), context.session.principal.clone());
        let (groups, address) = (context.session.groups(), context.session.peer.ip());
        let fingerprint = foldhash::quality::FixedState::default().hash_one(groups.as_slice());
        Some(TopicFilter::new(fingerprint, move |image, topic| {
            let authorizer = Authorizer {
                config: &config,
                acls: image.acls(),
                principal: &principal,
                groups: &groups,
                address,
            };
            authorizer
                .decide(AclOperation::Describe, Resource::Topic(topic))
                .allows()
        }))
    }

    /// Whether an operation is allowed. For lists that leave out what is forbidden, and for the
    /// first of two alternatives: neither is a denial.
    pub(super) fn allows(self, operation: AclOperation, resource: Resource<'_>) -> bool {
        let Some(client) = self.0 else { return true };
        client.assert_declared(operation, resource);
        let (image, groups) = (client.image(), client.groups());
        let rule = client
            .authorizer(image.acls(), &groups)
            .decide(operation, resource);
        if rule.allows() {
            audit::log_allowed(client.context.into(), operation, resource, rule);
        }
        rule.allows()
    }
}

impl<'a> Client<'a> {
    fn image(self) -> Arc<Image> {
        self.context.broker.metadata.image()
    }

    fn groups(self) -> Groups {
        self.context.session.groups()
    }

    fn authorizer<'b>(self, acls: &'b Acls, groups: &'b Groups) -> Authorizer<'b>
    where
        'a: 'b,
    {
        Authorizer {
            config: self.config,
            acls,
            principal: &self.context.session.principal,
            groups,
            address: self.context.session.peer.ip(),
        }
    }

    fn authorize(
        self,
        image: &Image,
        operation: AclOperation,
        resource: Resource<'_>,
    ) -> Result<(), ErrorCode> {
        self.assert_declared(operation, resource);
        let (context, acls) = (self.context, image.acls());
        let cache = &context.session.decisions;
        // The cache does not have the rule, which the log needs.
        if !audit::logs_allowed() && cache.is_allowed(acls, operation, resource) {
            return Ok(());
        }
        let groups = self.groups();
        let rule = self.authorizer(acls, &groups).decide(operation, resource);
        if rule.allows() {
            cache.insert(acls, operation, resource);
            audit::log_allowed(context.into(), operation, resource, rule);
            return Ok(());
        }
        audit::record_denial(context.into(), &groups, operation, resource, rule);
        Err(match resource {
            Resource::Topic(_) => ErrorCode::TopicAuthorizationFailed,
            Resource::Group(_) => ErrorCode::GroupAuthorizationFailed,
            Resource::Cluster => ErrorCode::ClusterAuthorizationFailed,
            Resource::TransactionalId(_) => ErrorCode::TransactionalIdAuthorizationFailed,
        })
    }

    /// Keeps the table of APIs true to the handlers.
    fn assert_declared(self, operation: AclOperation, resource: Resource<'_>) {
        let (api, asked): (_, (ResourceType, _)) =
            (self.context.api, (resource.resource_type(), operation));
        debug_assert!(
            api.operations.contains(&asked),
            "the row of {api:?} in APIS lacks {asked:?}"
        );
    }
}

/// Adds Kafka's message to the error code of a denial.
pub(super) fn denial(code: ErrorCode) -> ApiError {
    let resource = match code {
        ErrorCode::TopicAuthorizationFailed => "Topic",
        ErrorCode::GroupAuthorizationFailed => "Group",
        ErrorCode::ClusterAuthorizationFailed => "Cluster",
        ErrorCode::TransactionalIdAuthorizationFailed => "Transactional Id",
        _ => return ApiError::without_message(code),
    };
    ApiError::new(code, format!("{resource} authorization failed."))
}
