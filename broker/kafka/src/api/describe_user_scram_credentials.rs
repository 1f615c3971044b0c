//! DescribeUserScramCredentials (KIP-554): lists users with their mechanisms and iterations. Salts
//! and keys are never shown.

use std::collections::HashMap;

use chronik_base::security::scram::{ScramMechanism, ScramUsers};
use chronik_protocol::ErrorCode;
use chronik_protocol::message;
use kafka_wire::describe_user_scram_credentials_response::{
    CredentialInfo, DescribeUserScramCredentialsResult,
};
use kafka_wire::{DescribeUserScramCredentialsRequest, DescribeUserScramCredentialsResponse};

use crate::RequestContext;
use crate::common::errors::ApiError;

pub async fn handle(
    context: &RequestContext,
    request: DescribeUserScramCredentialsRequest,
) -> DescribeUserScramCredentialsResponse {
    let named = request.users.iter().flatten();
    let names: Vec<&str> = named.map(|user| user.name.as_str()).collect();
    message!(DescribeUserScramCredentialsResponse {
        results: describe(context.broker.metadata.image().scram_users(), &names)
    })
}

/// As in Kafka, there is a result without a name for each requested user.
pub(super) fn error_response(
    request: &DescribeUserScramCredentialsRequest,
    error: &ApiError,
    _: i16,
) -> DescribeUserScramCredentialsResponse {
    let result = message!(DescribeUserScramCredentialsResult {
        error_code: error.code.code(),
        error_message: error.message_field(),
    });
    message!(DescribeUserScramCredentialsResponse {
        error_code: error.code.code(),
        error_message: error.message_field(),
        results: vec![result; request.users.as_ref().map_or(0, Vec::len)],
    })
}

/// Without names, all users are described.
fn describe(users: &ScramUsers, names: &[&str]) -> Vec<DescribeUserScramCredentialsResult> {
    if names.is_empty() {
        let mut all: Vec<&str> = users.iter().map(|(user, _, _)| &**user).collect();
        all.dedup();
        return all.iter().map(|user| describe_user(users, user)).collect();
    }
    let mut counts: HashMap<&str, usize> = HashMap::new();
    for name in names {
        *counts.entry(name).or_default() += 1;
    }
    let results = names.iter().filter_map(|name| {
        Some(match counts.remove(name)? {
            1 => describe_user(users, name),
            _ => failure(
                name,
                ErrorCode::DuplicateResource,
                "Cannot describe SCRAM credentials for the same user twice in a single request",
            ),
        })
    });
    results.collect()
}

fn describe_user(users: &ScramUsers, user: &str) -> DescribeUserScramCredentialsResult {
    let info = |mechanism: ScramMechanism| {
        let iterations = users.credential(user, mechanism)?.iterations as i32;
        Some(message!(CredentialInfo {
            mechanism: mechanism.code(),
            iterations
        }))
    };
    let credential_infos: Vec<_> = ScramMechanism::VALUES
        .into_iter()
        .filter_map(info)
        .collect();
    if credential_infos.is_empty() {
        let reason = "Attempt to describe a user credential that does not exist";
        return failure(user, ErrorCode::ResourceNotFound, reason);
    }
    message!(DescribeUserScramCredentialsResult {
        user: user.into(),
        credential_infos
    })
}

fn failure(user: &str, code: ErrorCode, reason: &str) -> DescribeUserScramCredentialsResult {
    let error = ApiError::new(code, format!("{reason}: {user}"));
    message!(DescribeUserScramCredentialsResult {
        user: user.into(),
        error_code: code.code(),
        error_message: error.message_field(),
    })
}

#[cfg(test)]
mod tests {
    use chronik_base::security::sasl::testing::users;
    use chronik_base::security::scram::ScramMechanism::{Sha256, Sha512};

    use super::*;

    #[test]
    fn each_user_has_one_result() {
        let users = users(&[("a", Sha512, "x"), ("a", Sha256, "x"), ("b", Sha512, "x")]);
        let described = |names: &[&str]| -> Vec<String> {
            let line = |result: DescribeUserScramCredentialsResult| {
                let infos = result.credential_infos.iter();
                let infos: Vec<_> = infos.map(|it| (it.mechanism, it.iterations)).collect();
                format!("{} {} {infos:?}", result.user.as_str(), result.error_code)
            };
            describe(&users, names).into_iter().map(line).collect()
        };
        assert_eq!(
            described(&[]),
            ["a 0 [(1, 4096), (2, 4096)]", "b 0 [(2, 4096)]"]
        );
        assert_eq!(
            described(&["a", "c", "b", "a"]),
            ["a 92 []", "c 91 []", "b 0 [(2, 4096)]"]
        );
    }
}
