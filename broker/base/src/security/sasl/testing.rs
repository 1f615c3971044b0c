//! Users and client messages for tests.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD as BASE64;

use super::{Exchange, SaslContext, Step};
use crate::security::jwt::JwtRules;
use crate::security::scram::{
    MockSaltKey, ScramAlteration, ScramCredential, ScramMechanism, ScramUsers,
};

/// Sets a password.
pub fn upsertion(user: &str, mechanism: ScramMechanism, password: &str) -> ScramAlteration {
    let salt = mechanism.hash(user.as_bytes());
    let credential = ScramCredential::from_password(mechanism, password.as_bytes(), salt, 4096);
    ScramAlteration {
        user: user.into(),
        mechanism,
        credential: Some(credential),
    }
}

/// Users with these names, mechanisms and passwords.
pub fn users(credentials: &[(&str, ScramMechanism, &str)]) -> ScramUsers {
    let mut users = ScramUsers::default();
    users.mock_salt_key = Some(MockSaltKey([7; 32]));
    for (user, mechanism, password) in credentials {
        users.alter(upsertion(user, *mechanism, password));
    }
    users
}

/// A step without signing keys, and with the broker's nonce of the example in RFC 7677.
pub fn step(exchange: &Exchange, message: &str, users: &ScramUsers) -> Step {
    let context = SaslContext {
        users,
        nonce: "%hvYDpWUa2RaTCAfuxFIlj)hNlF$k0",
        keys: None,
        token_rules: &JwtRules::default(),
        now_ms: 0,
    };
    exchange.step(message.as_bytes(), &context)
}

/// The final message of a SCRAM client, which puts `nonce_prefix` before the nonce.
pub fn scram_final(
    mechanism: ScramMechanism,
    password: &str,
    client_first_bare: &str,
    server_first: &str,
    nonce_prefix: &str,
) -> String {
    let values: Vec<&str> = server_first.split(',').map(|part| &part[2..]).collect();
    let salt = BASE64.decode(values[1]).unwrap();
    let salted = mechanism.salted_password(password.as_bytes(), &salt, values[2].parse().unwrap());
    let key = mechanism.client_key(&salted);
    let without_proof = format!("c=biws,r={nonce_prefix}{}", values[0]);
    let signed = format!("{client_first_bare},{server_first},{without_proof}");
    let signature = mechanism.hmac(&mechanism.hash(&key), signed.as_bytes());
    let proof: Vec<u8> = key.iter().zip(signature).map(|(a, b)| a ^ b).collect();
    format!("{without_proof},p={}", BASE64.encode(proof))
}
