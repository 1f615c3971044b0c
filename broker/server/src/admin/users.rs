//! The passwords and quotas of users.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use chronik_base::io::blocking;
use chronik_base::security::quota::{EntityName, QuotaAlteration, QuotaEntity, QuotaKey};
use chronik_base::security::scram::{
    ITERATIONS, MockSaltKey, ScramAlteration, ScramCredential, ScramMechanism, ScramUsers,
};
use chronik_core::metadata::Command;
use chronik_core::metadata::audit::Requester;
use tonic::Status;

use super::proto::{
    ListUsersResponse, SetUserPasswordRequest, SetUserPasswordResponse, SetUserQuotasRequest,
    SetUserQuotasResponse, User, UserCredential,
};
use super::refusal::invalid;
use super::service::AdminService;

/// The longest string of Kafka's protocol, in bytes.
const MAX_NAME_BYTES: usize = i16::MAX as usize;

impl AdminService {
    pub(super) async fn users(&self) -> Result<ListUsersResponse, Status> {
        let image = self.latest_image("list users", None).await?;
        let mut users: BTreeMap<&str, Vec<UserCredential>> = BTreeMap::new();
        for (user, mechanism, credential) in image.scram_users().iter() {
            users.entry(user).or_default().push(UserCredential {
                mechanism: mechanism.name().to_owned(),
                iterations: credential.iterations,
            });
        }
        let users = users.into_iter().map(|(name, credentials)| User {
            name: name.to_owned(),
            credentials,
        });
        Ok(ListUsersResponse {
            users: users.collect(),
        })
    }

    pub(super) async fn set_password(
        &self,
        requester: &Requester,
        request: SetUserPasswordRequest,
    ) -> Result<SetUserPasswordResponse, Status> {
        let user = user_name("set a password", &request.user)?;
        let verb = if request.password.is_some() {
            "set"
        } else {
            "delete"
        };
        let attempt = format!("{verb} the password of user {user}");
        let epoch = request.operator_epoch;
        let password = Password::of(request).map_err(|why| invalid(&attempt, why))?;
        let image = self.latest_image(&attempt, epoch).await?;
        let alterations =
            blocking(move || alterations(image.scram_users(), &user, password.as_ref())).await;
        let changed = !alterations.is_empty();
        if changed {
            // The only alteration that can fail is the deletion of a credential that is gone.
            let command = Command::AlterScramCredentials {
                alterations,
                mock_salt_key: MockSaltKey(rand::random()),
            };
            self.propose_audited(&attempt, requester, epoch, command)
                .await?;
        }
        Ok(SetUserPasswordResponse { changed })
    }

    pub(super) async fn set_quotas(
        &self,
        requester: &Requester,
        request: SetUserQuotasRequest,
    ) -> Result<SetUserQuotasResponse, Status> {
        let user = user_name("set quotas", &request.user)?;
        let attempt = format!("set the quotas of user {user}");
        let entity = QuotaEntity::User(EntityName::Name(user));
        let mut wanted = BTreeMap::new();
        for (name, value) in &request.quotas {
            let quota = QuotaAlteration::validate(entity.clone(), name, Some(*value))
                .map_err(|why| invalid(&attempt, why))?;
            wanted.insert(quota.key, quota.value);
        }
        let image = self.latest_image(&attempt, request.operator_epoch).await?;
        let alterations: Vec<QuotaAlteration> = QuotaKey::VALUES
            .into_iter()
            .map(|key| QuotaAlteration {
                entity: entity.clone(),
                key,
                value: wanted.remove(&key).flatten(),
            })
            .filter(|it| image.client_quotas().get(&entity, it.key) != it.value)
            .collect();
        let changed = !alterations.is_empty();
        if changed {
            let command = Command::AlterClientQuotas(alterations);
            self.propose_audited(&attempt, requester, request.operator_epoch, command)
                .await?;
        }
        Ok(SetUserQuotasResponse { changed })
    }
}

fn user_name(attempt: &str, name: &str) -> Result<Arc<str>, Status> {
    if name.is_empty() || name.len() > MAX_NAME_BYTES {
        let why = format!("the user's name must have 1 to {MAX_NAME_BYTES} bytes");
        return Err(invalid(attempt, why));
    }
    Ok(name.into())
}

/// A password, and how it is to be stored.
struct Password {
    text: String,
    mechanisms: BTreeSet<ScramMechanism>,
    iterations: u32,
}

impl Password {
    /// `None` if the request deletes the password.
    fn of(request: SetUserPasswordRequest) -> Result<Option<Self>, String> {
        let Some(text) = request.password else {
            return Ok(None);
        };
        if text.is_empty() {
            return Err("the password is empty".to_owned());
        }
        let iterations = request.iterations.unwrap_or(*ITERATIONS.start());
        if !ITERATIONS.contains(&iterations) {
            let (min, max) = ITERATIONS.into_inner();
            return Err(format!(
                "the iterations must be {min} to {max}, but they are {iterations}"
            ));
        }
        let mechanism = |name: &String| {
            ScramMechanism::from_name(name).ok_or_else(|| {
                format!("{name:?} is not a mechanism; use SCRAM-SHA-256 or SCRAM-SHA-512")
            })
        };
        let mechanisms = if request.mechanisms.is_empty() {
            ScramMechanism::VALUES.into()
        } else {
            request
                .mechanisms
                .iter()
                .map(mechanism)
                .collect::<Result<_, _>>()?
        };
        Ok(Some(Self {
            text,
            mechanisms,
            iterations,
        }))
    }

    fn is_stored_in(&self, mechanism: ScramMechanism, credential: &ScramCredential) -> bool {
        credential.iterations == self.iterations
            && credential.matches_password(mechanism, self.text.as_bytes())
    }

    fn new_credential(&self, mechanism: ScramMechanism) -> ScramCredential {
        let salt = rand::random::<[u8; 32]>().to_vec();
        ScramCredential::from_password(mechanism, self.text.as_bytes(), salt, self.iterations)
    }
}

/// The alterations after which the user has this password and no other. Takes milliseconds.
fn alterations(
    users: &ScramUsers,
    user: &Arc<str>,
    password: Option<&Password>,
) -> Vec<ScramAlteration> {
    let wanted = |mechanism| password.filter(|it| it.mechanisms.contains(&mechanism));
    let is_as_wanted = |mechanism| match (wanted(mechanism), users.credential(user, mechanism)) {
        (Some(password), Some(stored)) => password.is_stored_in(mechanism, stored),
        (password, stored) => password.is_none() && stored.is_none(),
    };
    if ScramMechanism::VALUES.into_iter().all(is_as_wanted) {
        return vec![];
    }
    // All mechanisms are written, so that two concurrent requests can't leave two passwords.
    let alteration = |mechanism| ScramAlteration {
        user: Arc::clone(user),
        mechanism,
        credential: wanted(mechanism).map(|password| password.new_credential(mechanism)),
    };
    ScramMechanism::VALUES.map(alteration).into()
}
