//! Remembers what the client of a connection is allowed, so that Produce and Fetch do not search
//! the ACLs for each request.

use std::collections::HashMap;
use std::sync::{Arc, Weak};

use chronik_base::security::acl::{AclOperation, Acls};
use chronik_base::security::authorizer::Resource;
use parking_lot::Mutex;

/// The memory of a cache, enough for about 1000 topics. A full cache is emptied.
const MAX_BYTES: usize = 128 << 10;
/// The memory of an entry without its name.
const ENTRY_BYTES: usize = 64;

/// The operations that were allowed on a connection. Denials are not stored, so a client without
/// permissions takes no memory.
#[derive(Debug, Default)]
pub(crate) struct DecisionCache(Mutex<Decisions>);

#[derive(Debug, Default)]
struct Decisions {
    /// The ACLs that allowed the operations. The reference keeps their address from being reused.
    acls: Weak<Acls>,
    /// For each resource name, the bits of the allowed operations.
    allowed: HashMap<Box<str>, u64>,
    bytes: usize,
}

impl DecisionCache {
    pub(crate) fn is_allowed(
        &self,
        acls: &Arc<Acls>,
        operation: AclOperation,
        resource: Resource<'_>,
    ) -> bool {
        let decisions = self.0.lock();
        let allowed = decisions.allowed.get(resource.name());
        decisions.are_of(acls) && allowed.is_some_and(|it| it & bit(operation, resource) != 0)
    }

    pub(super) fn clear(&self) {
        *self.0.lock() = Decisions::default();
    }

    pub(crate) fn insert(&self, acls: &Arc<Acls>, operation: AclOperation, resource: Resource<'_>) {
        let bytes = ENTRY_BYTES + resource.name().len();
        if bytes > MAX_BYTES {
            return;
        }
        let decisions = &mut *self.0.lock();
        if !decisions.are_of(acls) || decisions.bytes + bytes > MAX_BYTES {
            *decisions = Decisions {
                acls: Arc::downgrade(acls),
                ..Decisions::default()
            };
        }
        let entry = decisions.allowed.entry(resource.name().into());
        *entry.or_insert_with(|| {
            decisions.bytes += bytes;
            0
        }) |= bit(operation, resource);
    }
}

impl Decisions {
    fn are_of(&self, acls: &Arc<Acls>) -> bool {
        std::ptr::eq(self.acls.as_ptr(), Arc::as_ptr(acls))
    }
}

/// Each type of resource has 16 bits, one for each operation.
fn bit(operation: AclOperation, resource: Resource<'_>) -> u64 {
    let first = match resource {
        Resource::Topic(_) => 0,
        Resource::Group(_) => 16,
        Resource::Cluster => 32,
        Resource::TransactionalId(_) => 48,
    };
    1 << (first + operation.code())
}

#[cfg(test)]
mod tests {
    use chronik_base::security::acl::CLUSTER_NAME;

    use super::*;

    #[test]
    fn a_decision_holds_for_one_operation_one_resource_and_one_set_of_acls() {
        let name = CLUSTER_NAME;
        let resources = [
            Resource::Topic(name),
            Resource::Topic("other"),
            Resource::Group(name),
            Resource::Cluster,
            Resource::TransactionalId(name),
        ];
        let all = || {
            let operations = AclOperation::VALUES.iter();
            operations.flat_map(|operation| resources.map(|resource| (*operation, resource)))
        };
        for (operation, resource) in all() {
            let (cache, acls) = (DecisionCache::default(), Arc::default());
            cache.insert(&acls, operation, resource);
            let allowed = all().filter(|it| cache.is_allowed(&acls, it.0, it.1));
            assert_eq!(allowed.collect::<Vec<_>>(), [(operation, resource)]);
            drop(acls);
            assert!(!cache.is_allowed(&Arc::default(), operation, resource));
        }
    }

    #[test]
    fn its_memory_is_bounded() {
        let (cache, acls) = (DecisionCache::default(), Arc::default());
        let names = (0..10_000).map(|index| format!("{index:200}"));
        for name in names.chain(["x".repeat(MAX_BYTES)]) {
            cache.insert(&acls, AclOperation::Read, Resource::Topic(&name));
        }
        let decisions = cache.0.lock();
        let sizes = decisions.allowed.keys().map(|it| ENTRY_BYTES + it.len());
        assert!((1..=MAX_BYTES).contains(&sizes.sum()));
    }
}
