//! Passwords and quotas.

use chronik_base::logging::testing::CapturedLog;
use chronik_base::security::quota::{EntityName, QuotaEntity, QuotaKey, QuotaValue};
use chronik_base::security::scram::ScramMechanism;
use tonic::{Code, Request, Status};

use super::super::proto::admin_server::Admin;
use super::super::proto::*;
use super::fixture::Cluster;

fn password(password: Option<&str>, mechanisms: &[&str]) -> SetUserPasswordRequest {
    SetUserPasswordRequest {
        user: "alice".to_owned(),
        password: password.map(str::to_owned),
        mechanisms: mechanisms.iter().map(|&name| name.to_owned()).collect(),
        ..Default::default()
    }
}

async fn set(cluster: &Cluster, request: SetUserPasswordRequest) -> Result<bool, Status> {
    Ok(cluster
        .service()
        .set_user_password(Request::new(request))
        .await?
        .into_inner()
        .changed)
}

async fn listed(cluster: &Cluster) -> Vec<String> {
    let response = cluster
        .service()
        .list_users(Request::new(ListUsersRequest {}))
        .await;
    let mut lines = Vec::new();
    for user in response.unwrap().into_inner().users {
        let line =
            |it: &UserCredential| format!("{} {} {}", user.name, it.mechanism, it.iterations);
        lines.extend(user.credentials.iter().map(line));
    }
    lines
}

async fn set_quotas(
    cluster: &Cluster,
    quotas: &[(&str, f64)],
    epoch: Option<u64>,
) -> Result<bool, Status> {
    let request = SetUserQuotasRequest {
        operator_epoch: epoch,
        user: "alice".to_owned(),
        quotas: quotas
            .iter()
            .map(|&(name, value)| (name.to_owned(), value))
            .collect(),
    };
    Ok(cluster
        .service()
        .set_user_quotas(Request::new(request))
        .await?
        .into_inner()
        .changed)
}

#[tokio::test]
async fn a_password_replaces_all_credentials_and_a_repeated_request_writes_nothing() {
    let cluster = Cluster::of(1).await;
    let slower = SetUserPasswordRequest {
        iterations: Some(4097),
        ..password(Some("two"), &["SCRAM-SHA-512"])
    };
    for (request, expected) in [
        (
            password(Some("one"), &[]),
            &["alice SCRAM-SHA-256 4096", "alice SCRAM-SHA-512 4096"][..],
        ),
        (
            password(Some("one"), &["SCRAM-SHA-512"]),
            &["alice SCRAM-SHA-512 4096"],
        ),
        (
            password(Some("two"), &["SCRAM-SHA-512"]),
            &["alice SCRAM-SHA-512 4096"],
        ),
        (slower, &["alice SCRAM-SHA-512 4097"]),
        (password(None, &[]), &[]),
    ] {
        assert!(set(&cluster, request.clone()).await.unwrap());
        assert_eq!(listed(&cluster).await, expected);
        let (image, mechanism) = (cluster.image(), ScramMechanism::Sha512);
        if let Some(text) = &request.password {
            let stored = image.scram_users().credential("alice", mechanism).unwrap();
            assert!(stored.matches_password(mechanism, text.as_bytes()));
        }
        assert!(!set(&cluster, request).await.unwrap());
        assert_eq!(cluster.image().index(), image.index());
    }
}

#[tokio::test]
async fn an_invalid_password_is_refused_and_never_shown() {
    let cluster = Cluster::of(1).await;
    let (stale, _) = (cluster.lease().await, cluster.lease().await);
    let good = || password(Some("secret"), &[]);
    assert!(!format!("{:?}", good()).contains("secret"));
    for (request, why) in [
        (password(Some(""), &[]), "is empty"),
        (password(Some("secret"), &["PLAIN"]), "not a mechanism"),
        (
            SetUserPasswordRequest {
                iterations: Some(4095),
                ..good()
            },
            "4096 to 16384",
        ),
        (
            SetUserPasswordRequest {
                user: String::new(),
                ..good()
            },
            "name must have",
        ),
        (
            SetUserPasswordRequest {
                operator_epoch: Some(stale),
                ..good()
            },
            "lease is stale",
        ),
    ] {
        let message = set(&cluster, request)
            .await
            .unwrap_err()
            .message()
            .to_owned();
        assert!(
            message.contains(why) && !message.contains("secret"),
            "{message}"
        );
    }
    assert!(listed(&cluster).await.is_empty());
}

#[tokio::test]
async fn quotas_replace_the_earlier_ones() {
    let log = CapturedLog::json();
    let cluster = Cluster::of(1).await;
    let (stale, current) = (Some(cluster.lease().await), Some(cluster.lease().await));
    let alice = QuotaEntity::User(EntityName::Name("alice".into()));
    let quota = |key| {
        cluster
            .image()
            .client_quotas()
            .get(&alice, key)
            .map(QuotaValue::get)
    };
    let both = [("producer_byte_rate", 1000.0), ("request_percentage", 12.5)];
    assert!(set_quotas(&cluster, &both, current).await.unwrap());
    assert!(set_quotas(&cluster, &both[1..], current).await.unwrap());
    assert_eq!(quota(QuotaKey::ProducerByteRate), None);
    assert_eq!(quota(QuotaKey::RequestPercentage), Some(12.5));

    let index = cluster.image().index();
    assert!(!set_quotas(&cluster, &both[1..], current).await.unwrap());
    let refused = set_quotas(&cluster, &both, stale).await.unwrap_err();
    assert_eq!(refused.code(), Code::PermissionDenied);
    for bad in [
        ("speed", 1.0),
        ("producer_byte_rate", 0.0),
        ("request_percentage", f64::NAN),
        ("connection_creation_rate", 1.0),
    ] {
        let refused = set_quotas(&cluster, &[bad], None).await.unwrap_err();
        assert_eq!(refused.code(), Code::InvalidArgument, "{bad:?}");
    }
    assert_eq!(cluster.image().index(), index);

    assert!(set_quotas(&cluster, &[], None).await.unwrap());
    assert!(cluster.image().client_quotas().is_empty());
    let lines = log.audit_fields();
    let messages: Vec<_> = lines.iter().map(|line| &line["message"]).collect();
    assert_eq!(
        messages,
        [
            "set a quota",
            "set a quota",
            "removed a quota",
            "removed a quota"
        ]
    );
}
