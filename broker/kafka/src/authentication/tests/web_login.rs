//! Logins with the password that a browser sends.

use std::net::IpAddr;

use super::*;
use crate::{WebAuthenticator, WebLoginError};

const ADDRESS: IpAddr = IpAddr::V4(Ipv4Addr::LOCALHOST);
const SHA_256: SaslMechanism = SaslMechanism::Scram(ScramMechanism::Sha256);

async fn start(mechanism: SaslMechanism) -> (TestListener, WebAuthenticator) {
    let mut config = config(None);
    config.mechanisms.retain(|it| it.mechanism == mechanism);
    let listener = TestListener::start(config).await;
    let authenticator = WebAuthenticator(Arc::clone(&listener.acceptor));
    (listener, authenticator)
}

#[tokio::test(start_paused = true)]
async fn a_password_counts_only_where_a_kafka_client_could_use_it() {
    for (mechanism, user, password, is_accepted) in [
        (SHA_256, "alice", "secret", true),
        (SHA_256, "alice", "wrong", false),
        (SHA_256, "alice\0secret", "", false),
        (SHA_256, "bob", "secret", false),
        (SaslMechanism::Plain, "bob", "secret", true),
        (SaslMechanism::OAuthBearer, "alice", "secret", false),
    ] {
        let (_listener, authenticator) = start(mechanism).await;
        let login = authenticator.check_password(user, password, ADDRESS).await;
        let expected = is_accepted.then(|| format!("User:{user}"));
        assert_eq!(
            login.map(|it| it.identity.principal.to_string()),
            expected.ok_or(WebLoginError::Refused),
            "{mechanism} {user}"
        );
    }
}

#[tokio::test(start_paused = true)]
async fn a_login_is_revoked_by_a_new_password_of_its_user_only() {
    let (listener, authenticator) = start(SHA_256).await;
    let login = authenticator.check_password("alice", "secret", ADDRESS);
    let login = login.await.unwrap();
    for (user, is_revoked) in [("bob", false), ("alice", true)] {
        listener
            .alter(upsertion(user, ScramMechanism::Sha256, "new"))
            .await;
        let image = listener.test.broker.metadata.image();
        assert_eq!(login.is_revoked(image.scram_users()), is_revoked);
    }
}
