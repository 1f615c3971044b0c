//! The ACLs of a cluster.

use imbl::OrdSet;

use super::{AclBinding, AclBindingFilter};

/// A set of ACLs. A clone is cheap, because it shares its data with the original.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Acls {
    bindings: OrdSet<AclBinding>,
}

impl Acls {
    /// All ACLs, ordered by their patterns.
    pub fn iter(&self) -> impl Iterator<Item = &AclBinding> {
        self.bindings.iter()
    }

    pub fn matching(&self, filter: &AclBindingFilter) -> impl Iterator<Item = &AclBinding> {
        self.iter().filter(|binding| filter.matches(binding))
    }

    pub fn len(&self) -> usize {
        self.bindings.len()
    }

    pub fn is_empty(&self) -> bool {
        self.bindings.is_empty()
    }

    pub fn insert(&mut self, binding: AclBinding) {
        self.bindings.insert(binding);
    }

    pub fn remove(&mut self, binding: &AclBinding) {
        self.bindings.remove(binding);
    }
}
