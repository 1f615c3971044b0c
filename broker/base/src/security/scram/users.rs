//! The users of a cluster that have a password.

use std::fmt;
use std::sync::Arc;

use imbl::OrdMap;

use super::{ScramCredential, ScramMechanism};

/// The random key from which the salts of unknown users are computed. All nodes have the same key,
/// so that the salt does not show whether a user exists.
#[derive(Clone, Copy, PartialEq, Eq)]
pub struct MockSaltKey(pub [u8; 32]);

impl fmt::Debug for MockSaltKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("[hidden]")
    }
}

/// Sets or deletes one credential of a user.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ScramAlteration {
    pub user: Arc<str>,
    pub mechanism: ScramMechanism,
    /// `None` deletes it.
    pub credential: Option<ScramCredential>,
}

/// The SCRAM credentials of all users. A clone is cheap, because it shares its data.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ScramUsers {
    credentials: OrdMap<(Arc<str>, ScramMechanism), Arc<ScramCredential>>,
    /// `None` until the first credential is stored.
    pub mock_salt_key: Option<MockSaltKey>,
}

impl ScramUsers {
    pub fn credential_count(&self) -> usize {
        self.credentials.len()
    }

    pub fn credential(
        &self,
        user: &str,
        mechanism: ScramMechanism,
    ) -> Option<&Arc<ScramCredential>> {
        self.credentials.get(&(Arc::from(user), mechanism))
    }

    /// All credentials, ordered by user and mechanism.
    pub fn iter(&self) -> impl Iterator<Item = (&Arc<str>, ScramMechanism, &ScramCredential)> {
        self.credentials
            .iter()
            .map(|((user, mechanism), credential)| (user, *mechanism, &**credential))
    }

    /// Returns `false` if the credential to delete does not exist.
    pub fn alter(&mut self, alteration: ScramAlteration) -> bool {
        let key = (alteration.user, alteration.mechanism);
        match alteration.credential {
            Some(credential) => {
                self.credentials.insert(key, Arc::new(credential));
                true
            }
            None => self.credentials.remove(&key).is_some(),
        }
    }
}
