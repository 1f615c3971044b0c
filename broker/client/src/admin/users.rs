//! The SCRAM credentials of users (KIP-554).

use bytes::Bytes;
use chronik_base::security::acl::{AclOperation, ResourceType};
use chronik_base::security::scram::ScramMechanism;
use chronik_protocol::message;
use kafka_wire::alter_user_scram_credentials_request::{
    ScramCredentialDeletion, ScramCredentialUpsertion,
};
use kafka_wire::{AlterUserScramCredentialsRequest, DescribeUserScramCredentialsRequest};
use kafka_wire_core::StrBytes;

use super::super::error::{Needs, check};
use super::super::{ClientError, NetworkClient};
use super::single;

/// A user with a password.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ScramUser {
    pub name: String,
    /// The mechanisms, each with its iterations.
    pub credentials: Vec<(ScramMechanism, u32)>,
}

/// Lists the users that have a password, ordered by name.
pub async fn list_users(client: &NetworkClient) -> Result<Vec<ScramUser>, ClientError> {
    // Null also means all users, but Apache Kafka never answers if it has to refuse that.
    let users = Some(Vec::new());
    let request = message!(DescribeUserScramCredentialsRequest { users });
    let response = client.any_broker().await?.send(&request).await?;
    check(
        || "list users".to_owned(),
        response.error_code,
        response.error_message.as_deref(),
    )
    .needs(AclOperation::Describe, ResourceType::Cluster, "")?;
    let mut users = Vec::new();
    for user in response.results {
        check(
            || format!("describe user {}", user.user),
            user.error_code,
            user.error_message.as_deref(),
        )?;
        let credentials = user.credential_infos.iter().filter_map(|it| {
            Some((
                ScramMechanism::from_code(it.mechanism)?,
                u32::try_from(it.iterations).ok()?,
            ))
        });
        users.push(ScramUser {
            name: user.user.to_string(),
            credentials: credentials.collect(),
        });
    }
    users.sort_by(|one, other| one.name.cmp(&other.name));
    Ok(users)
}

/// Sets a user's password for one mechanism. Only its salted hash is sent. A request can change only
/// one credential of a user.
pub async fn set_credential(
    client: &NetworkClient,
    user: &str,
    (mechanism, iterations): (ScramMechanism, u32),
    password: &str,
) -> Result<(), ClientError> {
    let salt: [u8; 32] = rand::random();
    let upsertion = message!(ScramCredentialUpsertion {
        name: StrBytes::from(user),
        mechanism: mechanism.code(),
        iterations: iterations as i32,
        salt: Bytes::copy_from_slice(&salt),
        salted_password: mechanism
            .salted_password(password.as_bytes(), &salt, iterations)
            .into(),
    });
    let request = message!(AlterUserScramCredentialsRequest {
        upsertions: vec![upsertion]
    });
    alter(client, &request, || {
        format!("set the {mechanism} password of user {user}")
    })
    .await
}

pub async fn delete_credential(
    client: &NetworkClient,
    user: &str,
    mechanism: ScramMechanism,
) -> Result<(), ClientError> {
    let deletion = message!(ScramCredentialDeletion {
        name: StrBytes::from(user),
        mechanism: mechanism.code()
    });
    let request = message!(AlterUserScramCredentialsRequest {
        deletions: vec![deletion]
    });
    alter(client, &request, || {
        format!("delete the {mechanism} password of user {user}")
    })
    .await
}

/// Uses the connection that is open, because users who change their own password can't open
/// another.
async fn alter(
    client: &NetworkClient,
    request: &AlterUserScramCredentialsRequest,
    attempt: impl Fn() -> String,
) -> Result<(), ClientError> {
    let response = client.any_broker().await?.send(request).await?;
    let result = single(response.results, &attempt)?;
    check(attempt, result.error_code, result.error_message.as_deref()).needs(
        AclOperation::Alter,
        ResourceType::Cluster,
        "",
    )
}
