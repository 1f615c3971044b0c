//! The groups that an identity provider has put a user into.

use std::sync::Arc;

use super::Principal;

/// Microsoft Entra ID puts up to 200 groups into a token.
const MAX_GROUPS: usize = 256;
/// All names together. Each connection keeps them.
const MAX_NAME_BYTES: usize = 16 << 10;
/// The memory of a group without its name.
const ENTRY_BYTES: usize = 48;

/// Principals of the type `Group`, sorted and distinct. A clone is cheap.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Groups(Arc<[Principal]>);

/// No group can be left out instead, because an ACL may deny it something.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error(
    "{count} groups with {bytes} bytes of names exceed the limit of {MAX_GROUPS} groups and {MAX_NAME_BYTES} bytes"
)]
pub struct TooManyGroups {
    count: usize,
    bytes: usize,
}

impl Groups {
    pub fn new(names: &[impl AsRef<str>]) -> Result<Self, TooManyGroups> {
        let names = names.iter().map(AsRef::as_ref);
        let (count, bytes) = (names.len(), names.clone().map(str::len).sum::<usize>());
        if count > MAX_GROUPS || bytes > MAX_NAME_BYTES {
            return Err(TooManyGroups { count, bytes });
        }
        let mut groups: Vec<_> = names.map(Principal::group).collect();
        groups.sort_unstable();
        groups.dedup();
        Ok(Self(groups.into()))
    }

    pub fn as_slice(&self) -> &[Principal] {
        &self.0
    }

    pub fn contains(&self, principal: &Principal) -> bool {
        self.0.binary_search(principal).is_ok()
    }

    /// The names without the type, as [`Self::new`] takes them.
    pub fn names(&self) -> Vec<String> {
        self.0.iter().map(|it| it.name().to_owned()).collect()
    }

    /// About how much memory they take.
    pub fn bytes(&self) -> usize {
        self.0.iter().map(|it| ENTRY_BYTES + it.name().len()).sum()
    }
}

/// An authenticated user. Groups are only set for OAuth logins.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Identity {
    pub principal: Principal,
    pub groups: Groups,
}

impl From<Principal> for Identity {
    fn from(principal: Principal) -> Self {
        let groups = Groups::default();
        Self { principal, groups }
    }
}
