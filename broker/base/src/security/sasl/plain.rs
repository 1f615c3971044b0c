//! PLAIN (RFC 4616): the client sends its password. It is checked against the user's SCRAM
//! credentials, so that users are stored in one place and no password is stored at all.

use std::hint::black_box;

use super::mock_credential::mock_credential;
use super::{Authenticated, FailureCause, LoginFailure};
use crate::security::Groups;
use crate::security::scram::{ScramMechanism, ScramUsers};

/// Takes milliseconds.
pub(super) fn authenticate(
    message: &str,
    users: &ScramUsers,
) -> Result<Authenticated, LoginFailure> {
    let fields: Vec<&str> = message.splitn(4, '\0').collect();
    let [authorization_id, user, password] = fields[..] else {
        return Err(FailureCause::PlainFieldCount(fields.len()).into());
    };
    if user.is_empty() {
        return Err(FailureCause::EmptyUser.into());
    }
    let failure = |cause| LoginFailure::of_user(user, cause);
    if password.is_empty() {
        return Err(failure(FailureCause::EmptyPassword));
    }
    check_password(users, user, password.as_bytes()).map_err(failure)?;
    if !authorization_id.is_empty() && authorization_id != user {
        let id = authorization_id.to_owned();
        return Err(failure(FailureCause::OtherAuthorizationId(id)));
    }
    Ok(Authenticated {
        user: user.to_owned(),
        groups: Groups::default(),
        response: Vec::new(),
        valid_for_ms: None,
    })
}

/// The password of any of the user's credentials is right. A failure always costs one hash for each
/// mechanism, whichever credentials exist.
fn check_password(users: &ScramUsers, user: &str, password: &[u8]) -> Result<(), FailureCause> {
    let mut cause = FailureCause::UnknownUser;
    for mechanism in ScramMechanism::VALUES {
        match users.credential(user, mechanism) {
            Some(credential) if credential.matches_password(mechanism, password) => return Ok(()),
            Some(_) => cause = FailureCause::WrongPassword,
            None => {
                let mock = mock_credential(users, user, mechanism);
                black_box(mock.matches_password(mechanism, password));
            }
        }
    }
    Err(cause)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::security::sasl::SaslMechanism;
    use crate::security::sasl::testing::users;
    use crate::security::scram::ScramMechanism::{Sha256, Sha512};

    #[test]
    fn the_password_of_either_credential_is_accepted() {
        let users = users(&[("tim", Sha256, "old"), ("tim", Sha512, "new")]);
        for message in ["\0tim\0old", "\0tim\0new", "tim\0tim\0new"] {
            assert_eq!(authenticate(message, &users).unwrap().user, "tim");
        }
    }

    #[test]
    fn each_failure_has_its_cause_and_kafkas_text() {
        let users = users(&[("tim", Sha512, "secret")]);
        let invalid = "Authentication failed: Invalid username or password";
        for (message, cause, text) in [
            ("\0tim\0wrong", FailureCause::WrongPassword, invalid),
            ("\0tom\0secret", FailureCause::UnknownUser, invalid),
            ("\0\0secret", FailureCause::EmptyUser, "username not"),
            ("\0tim\0", FailureCause::EmptyPassword, "password not"),
            ("tim\0secret", FailureCause::PlainFieldCount(2), "got 2"),
            ("\0tim\0secret\0", FailureCause::PlainFieldCount(4), "got 4"),
            (
                "admin\0tim\0secret",
                FailureCause::OtherAuthorizationId("admin".into()),
                "different from username",
            ),
        ] {
            let failure = authenticate(message, &users).unwrap_err();
            assert_eq!(failure.cause, cause);
            let sent = failure.client_message(SaslMechanism::Plain, false);
            assert!(sent.contains(text), "{sent}");
        }
    }
}
