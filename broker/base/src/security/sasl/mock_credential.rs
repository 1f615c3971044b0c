//! Credentials for users that don't exist (RFC 5802, section 5.1). A login with one takes the same
//! steps and the same time as a login with a wrong password, so it does not show which users exist.

use crate::security::scram::{ITERATIONS, ScramCredential, ScramMechanism, ScramUsers};

/// The characters of the salts that Kafka's Java tools create.
const BASE_36: &[u8; 36] = b"0123456789abcdefghijklmnopqrstuvwxyz";
/// The length of a salt while no user has a credential for the mechanism.
const DEFAULT_SALT_BYTES: usize = 32;
/// How many credentials are searched for one to imitate.
const MAX_SEARCHED: usize = 64;

/// A credential that no password matches. Its salt is the same on every node and at every login.
///
/// It has the iterations and the form of salt of the first real credential, because the tools that
/// create users differ in both.
pub(super) fn mock_credential(
    users: &ScramUsers,
    user: &str,
    mechanism: ScramMechanism,
) -> ScramCredential {
    // Without a key there has never been a user, so there is none to hide.
    let key = users.mock_salt_key.map_or([0; 32], |key| key.0);
    let input = [mechanism.name().as_bytes(), user.as_bytes()].concat();
    let mut salt = ScramMechanism::Sha512.hmac(&key, &input);
    let model = users
        .iter()
        .take(MAX_SEARCHED)
        .find_map(|(_, other, credential)| (other == mechanism).then_some(credential));
    salt.truncate(model.map_or(DEFAULT_SALT_BYTES, |model| model.salt.len()));
    if model.is_some_and(|model| model.salt.iter().all(|byte| BASE_36.contains(byte))) {
        for byte in &mut salt {
            *byte = BASE_36[usize::from(*byte) % BASE_36.len()];
        }
    }
    ScramCredential {
        salt,
        stored_key: vec![0; mechanism.hash_len()],
        server_key: vec![0; mechanism.hash_len()],
        iterations: model.map_or(*ITERATIONS.start(), |model| model.iterations),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::security::sasl::testing::users;
    use crate::security::scram::ScramMechanism::{Sha256, Sha512};
    use crate::security::scram::{MockSaltKey, ScramAlteration};

    #[test]
    fn the_salt_depends_only_on_key_user_and_mechanism() {
        let mut users = users(&[]);
        let salt =
            |users: &ScramUsers, user, mechanism| mock_credential(users, user, mechanism).salt;
        let first = salt(&users, "a", Sha256);
        assert_eq!(first, salt(&users, "a", Sha256));
        assert_ne!(first, salt(&users, "b", Sha256));
        assert_ne!(first, salt(&users, "a", Sha512));
        users.mock_salt_key = Some(MockSaltKey([8; 32]));
        assert_ne!(first, salt(&users, "a", Sha256));
    }

    #[test]
    fn it_looks_like_the_real_credentials() {
        let mut users = users(&[]);
        let salt = b"1x9zq0c7k2m4n6p8r0t2v4w6y".to_vec();
        users.alter(ScramAlteration {
            user: "alice".into(),
            mechanism: Sha512,
            credential: Some(ScramCredential::from_salted_password(
                Sha512, b"x", salt, 8192,
            )),
        });
        let mock = mock_credential(&users, "bob", Sha512);
        assert_eq!((mock.iterations, mock.salt.len()), (8192, 25));
        assert!(mock.salt.iter().all(|byte| BASE_36.contains(byte)));
    }
}
