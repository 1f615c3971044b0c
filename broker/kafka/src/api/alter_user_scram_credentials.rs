//! AlterUserScramCredentials (KIP-554): sets and deletes the credentials of users. The client sends
//! salted passwords, from which the broker computes the keys that it stores.

use std::collections::{BTreeMap, BTreeSet};

use chronik_base::security::scram::{
    ITERATIONS, MockSaltKey, ScramAlteration, ScramCredential, ScramMechanism,
};
use chronik_core::metadata::{Capability, ClusterVersion, Command, Outcome};
use chronik_protocol::ErrorCode;
use chronik_protocol::message;
use kafka_wire::alter_user_scram_credentials_request::{
    ScramCredentialDeletion, ScramCredentialUpsertion,
};
use kafka_wire::alter_user_scram_credentials_response::AlterUserScramCredentialsResult;
use kafka_wire::{AlterUserScramCredentialsRequest, AlterUserScramCredentialsResponse};

use crate::RequestContext;
use crate::common::controller_client::ControllerClient;
use crate::common::errors::{ApiError, error_fields};
use crate::session::Session;

/// The longest salt. Every login of the user, even by an impostor, is answered with it.
const MAX_SALT_BYTES: usize = 1024;

pub async fn handle(
    context: &RequestContext,
    request: AlterUserScramCredentialsRequest,
) -> AlterUserScramCredentialsResponse {
    respond(
        ControllerClient::new(&context.broker),
        &context.session,
        &request,
    )
    .await
}

pub(super) fn error_response(
    request: &AlterUserScramCredentialsRequest,
    error: &ApiError,
    _: i16,
) -> AlterUserScramCredentialsResponse {
    let deleted = request.deletions.iter().map(|it| it.name.as_str());
    let upserted = request.upsertions.iter().map(|it| it.name.as_str());
    let users: BTreeSet<&str> = deleted.chain(upserted).collect();
    let outcome = Err(error.clone());
    message!(AlterUserScramCredentialsResponse {
        results: users.iter().map(|user| result(user, &outcome)).collect()
    })
}

async fn respond(
    controller: ControllerClient<'_>,
    session: &Session,
    request: &AlterUserScramCredentialsRequest,
) -> AlterUserScramCredentialsResponse {
    let planned = plan(request, controller.metadata.image().cluster_version());
    let valid = planned.values().flatten().cloned().collect();
    let mut applied = apply(controller, session, valid).await.into_iter();
    let results = planned.into_iter().map(|(user, alteration)| {
        let outcome =
            alteration.and_then(|_| applied.next().expect("each alteration has an outcome"));
        result(user, &outcome)
    });
    message!(AlterUserScramCredentialsResponse {
        results: results.collect()
    })
}

fn result(user: &str, outcome: &Result<(), ApiError>) -> AlterUserScramCredentialsResult {
    let (error_code, error_message) = error_fields(outcome);
    message!(AlterUserScramCredentialsResult {
        user: user.into(),
        error_code,
        error_message
    })
}

/// The alteration of each user. As in Kafka, a request may name a user only once, even with two
/// mechanisms, and a user's first error counts.
fn plan(
    request: &AlterUserScramCredentialsRequest,
    version: ClusterVersion,
) -> BTreeMap<&str, Result<ScramAlteration, ApiError>> {
    let deletions = request.deletions.iter();
    let upsertions = request.upsertions.iter();
    let requested = (deletions.map(|it| (it.name.as_str(), deletion(it))))
        .chain(upsertions.map(|it| (it.name.as_str(), upsertion(it))));
    let mut planned = BTreeMap::new();
    for (user, alteration) in requested {
        let alteration = match planned.get(user) {
            Some(Err(_)) => continue,
            Some(Ok(_)) => Err(ApiError::new(
                ErrorCode::DuplicateResource,
                "A user credential cannot be altered twice in the same request",
            )),
            None if !version.supports(Capability::Security) => Err(ApiError::new(
                ErrorCode::UnsupportedVersion,
                "The cluster's version does not support SCRAM: run `chronik cluster upgrade`",
            )),
            None => alteration,
        };
        planned.insert(user, alteration);
    }
    planned
}

fn deletion(deletion: &ScramCredentialDeletion) -> Result<ScramAlteration, ApiError> {
    Ok(ScramAlteration {
        mechanism: check_user_and_mechanism(&deletion.name, deletion.mechanism)?,
        user: deletion.name.as_str().into(),
        credential: None,
    })
}

fn upsertion(upsertion: &ScramCredentialUpsertion) -> Result<ScramAlteration, ApiError> {
    let mechanism = check_user_and_mechanism(&upsertion.name, upsertion.mechanism)?;
    let (salt, salted) = (&upsertion.salt, &upsertion.salted_password);
    let iterations = u32::try_from(upsertion.iterations).unwrap_or(0);
    let unacceptable = |reason| Err(ApiError::new(ErrorCode::UnacceptableCredential, reason));
    if iterations < *ITERATIONS.start() {
        return unacceptable("Too few iterations");
    }
    if iterations > *ITERATIONS.end() {
        return unacceptable("Too many iterations");
    }
    if salt.is_empty() || salt.len() > MAX_SALT_BYTES {
        return unacceptable("The salt must have 1 to 1024 bytes");
    }
    if salted.is_empty() {
        return unacceptable("The salted password must not be empty");
    }
    let credential =
        ScramCredential::from_salted_password(mechanism, salted, salt.to_vec(), iterations);
    Ok(ScramAlteration {
        user: upsertion.name.as_str().into(),
        mechanism,
        credential: Some(credential),
    })
}

fn check_user_and_mechanism(user: &str, mechanism: i8) -> Result<ScramMechanism, ApiError> {
    if user.is_empty() {
        let reason = "Username must not be empty";
        return Err(ApiError::new(ErrorCode::UnacceptableCredential, reason));
    }
    ScramMechanism::from_code(mechanism).ok_or_else(|| {
        ApiError::new(
            ErrorCode::UnsupportedSaslMechanism,
            "Unknown SCRAM mechanism",
        )
    })
}

/// Returns an outcome for each alteration.
async fn apply(
    controller: ControllerClient<'_>,
    session: &Session,
    alterations: Vec<ScramAlteration>,
) -> Vec<Result<(), ApiError>> {
    let count = alterations.len();
    if count == 0 {
        return Vec::new();
    }
    let command = Command::AlterScramCredentials {
        alterations,
        mock_salt_key: MockSaltKey(rand::random()),
    };
    match controller.propose_audited(session, command).await {
        Ok(Outcome::Alterations(outcomes)) => {
            let outcomes = outcomes.into_iter();
            outcomes.map(|it| it.map_err(ApiError::from)).collect()
        }
        Ok(other) => unreachable!("altering credentials has no outcome like {other:?}"),
        Err(error) => vec![Err(error); count],
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use chronik_base::security::scram::ScramMechanism::Sha256;

    use super::*;
    use crate::test_controller::TestController;

    fn set(user: &str, mechanism: i8, iterations: i32) -> ScramCredentialUpsertion {
        message!(ScramCredentialUpsertion {
            name: user.into(),
            mechanism,
            iterations,
            salt: Bytes::from_static(b"salt"),
            salted_password: Sha256.salted_password(b"secret", b"salt", 4096).into(),
        })
    }

    fn request(
        deleted: &[&str],
        upsertions: Vec<ScramCredentialUpsertion>,
    ) -> AlterUserScramCredentialsRequest {
        let deletion = |user: &&str| {
            message!(ScramCredentialDeletion {
                name: (*user).into(),
                mechanism: 1
            })
        };
        message!(AlterUserScramCredentialsRequest {
            deletions: deleted.iter().map(deletion).collect(),
            upsertions
        })
    }

    async fn codes(
        controller: &TestController,
        request: AlterUserScramCredentialsRequest,
    ) -> String {
        let session = Session::anonymous(([127, 0, 0, 1], 9).into());
        let results = respond(controller.client(), &session, &request)
            .await
            .results;
        let codes = results
            .iter()
            .map(|it| format!("{}={}", it.user.as_str(), it.error_code));
        codes.collect::<Vec<_>>().join(" ")
    }

    #[tokio::test]
    async fn each_user_is_judged_separately() {
        let controller = TestController::new(&[]);
        let mut unsalted = set("unsalted", 1, 4096);
        unsalted.salt = Bytes::new();
        let upsertions = vec![
            set("", 1, 4096),
            set("few", 1, 4095),
            set("good", 1, 4096),
            set("many", 1, 16385),
            set("md5", 3, 4096),
            set("twice", 1, 4096),
            set("twice", 2, 4096),
            unsalted,
        ];
        assert_eq!(
            codes(&controller, request(&["absent"], upsertions)).await,
            "=93 absent=91 few=93 good=0 many=93 md5=33 twice=92 unsalted=93"
        );
        let image = controller.image();
        assert_eq!(image.scram_users().iter().count(), 1);
        let stored = image.scram_users().credential("good", Sha256).unwrap();
        assert!(stored.matches_password(Sha256, b"secret"));

        let both = request(&["good"], vec![set("good", 2, 4096)]);
        assert_eq!(codes(&controller, both).await, "good=92");
        assert_eq!(
            codes(&controller, request(&["good"], vec![])).await,
            "good=0"
        );
        assert_eq!(controller.image().scram_users().iter().count(), 0);
    }

    #[test]
    fn an_older_cluster_stores_no_credentials() {
        let request = request(&[], vec![set("a", 1, 4096)]);
        let planned = plan(&request, ClusterVersion::COORDINATORS);
        assert_eq!(
            planned["a"].as_ref().unwrap_err().code,
            ErrorCode::UnsupportedVersion
        );
    }
}
