//! The operations that a client is authorized for, as a bit field of responses (KIP-430).

use chronik_base::security::acl::AclOperation::{self, Describe};
use chronik_base::security::authorizer::Resource;

use super::Access;

impl Access<'_> {
    /// The allowed operations on a resource. The bit of an operation is its code.
    pub(crate) fn operations(self, resource: Resource<'_>) -> i32 {
        let supported = resource.resource_type().operations().iter();
        let bit = |operation: &AclOperation| 1_i32 << operation.code();
        let Some(client) = self.0 else {
            return supported.map(bit).sum();
        };
        let (image, groups) = (client.image(), client.groups());
        let authorizer = client.authorizer(image.acls(), &groups);
        let allowed = supported.filter(|it| authorizer.decide(**it, resource).allows());
        allowed.map(bit).sum()
    }

    /// As in Kafka, a client that may not describe the cluster learns of no operation on it.
    pub(crate) fn cluster_operations(self) -> i32 {
        if self.allows(Describe, Resource::Cluster) {
            self.operations(Resource::Cluster)
        } else {
            0
        }
    }
}
