//! What a caller may see, according to the same authorizer and ACLs as for Kafka requests.

use std::sync::Arc;

use chronik_base::security::acl::AclOperation;
use chronik_base::security::authorizer::{Authorizer, AuthorizerConfig, Resource};
use chronik_console::backend::Caller;
use chronik_core::metadata::Image;

pub(super) struct Rights<'a> {
    /// `None` without an authorizer, which allows everything.
    config: Option<&'a AuthorizerConfig>,
    pub(super) image: Arc<Image>,
    caller: &'a Caller,
}

impl<'a> Rights<'a> {
    pub(super) fn new(
        config: Option<&'a AuthorizerConfig>,
        image: Arc<Image>,
        caller: &'a Caller,
    ) -> Self {
        Self {
            config,
            image,
            caller,
        }
    }

    pub(super) fn allows(&self, operation: AclOperation, resource: Resource<'_>) -> bool {
        self.config.is_none_or(|config| {
            let authorizer = Authorizer {
                config,
                acls: self.image.acls(),
                principal: &self.caller.principal,
                groups: &self.caller.groups,
                address: self.caller.address,
            };
            authorizer.decide(operation, resource).allows()
        })
    }

    pub(super) fn sees_topic(&self, topic: &str) -> bool {
        self.allows(AclOperation::Describe, Resource::Topic(topic))
    }

    pub(super) fn sees_group(&self, group: &str) -> bool {
        self.allows(AclOperation::Describe, Resource::Group(group))
    }
}
