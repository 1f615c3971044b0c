//! The fuzz targets for what a client sends to log in, and for the keys of an identity provider.

use std::sync::LazyLock;

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use chronik_base::security::jwt::{Jwt, JwtRules, KeySet};
use chronik_base::security::sasl::{Exchange, SaslContext, SaslMechanism, Step};
use chronik_base::security::scram::{ScramAlteration, ScramCredential, ScramMechanism, ScramUsers};
use ring::rand::SystemRandom;
use ring::signature::{ECDSA_P256_SHA256_FIXED_SIGNING, EcdsaKeyPair, KeyPair as _};

use super::seeds::Seed;

/// Separates the messages of an exchange. It never occurs in UTF-8.
const SEPARATOR: u8 = 0xff;

/// The user `u`, whose keys fit no password. One iteration keeps PLAIN fast.
static USERS: LazyLock<ScramUsers> = LazyLock::new(|| {
    let mut users = ScramUsers::default();
    for mechanism in ScramMechanism::VALUES {
        let credential = ScramCredential::from_salted_password(mechanism, b"x", vec![1], 1);
        users.alter(ScramAlteration {
            user: "u".into(),
            mechanism,
            credential: Some(credential),
        });
    }
    users
});

/// A private key, and the key set with its public key.
static SIGNER: LazyLock<(EcdsaKeyPair, KeySet)> = LazyLock::new(|| {
    let (algorithm, random) = (&ECDSA_P256_SHA256_FIXED_SIGNING, SystemRandom::new());
    let pkcs8 = EcdsaKeyPair::generate_pkcs8(algorithm, &random).expect("a key can be made");
    let key = EcdsaKeyPair::from_pkcs8(algorithm, pkcs8.as_ref(), &random).expect("it is valid");
    let (x, y) = key.public_key().as_ref()[1..].split_at(32);
    let keys = KeySet::parse(ec_key_set(x, y).as_bytes()).expect("it is valid");
    (key, keys)
});

fn ec_key_set(x: &[u8], y: &[u8]) -> String {
    let (x, y) = (URL_SAFE_NO_PAD.encode(x), URL_SAFE_NO_PAD.encode(y));
    format!(r#"{{"keys":[{{"kty":"EC","crv":"P-256","kid":"k","x":"{x}","y":"{y}"}}]}}"#)
}

/// A token with a right signature, if the header names ES256.
fn signed(header: &[u8], claims: &[u8]) -> String {
    let signed = [header, claims]
        .map(|part| URL_SAFE_NO_PAD.encode(part))
        .join(".");
    let signature = SIGNER.0.sign(&SystemRandom::new(), signed.as_bytes());
    format!(
        "{signed}.{}",
        URL_SAFE_NO_PAD.encode(signature.expect("it signs"))
    )
}

/// The messages of a client without a credential, which must never be authenticated. The first byte
/// chooses the mechanism.
pub fn sasl(data: &[u8]) {
    let Some((&choice, messages)) = data.split_first() else {
        return;
    };
    let mechanism = SaslMechanism::VALUES[usize::from(choice) % SaslMechanism::VALUES.len()];
    let context = SaslContext {
        users: &USERS,
        nonce: "s",
        keys: Some(&SIGNER.1),
        token_rules: &JwtRules::default(),
        now_ms: 0,
    };
    let mut exchange = Exchange::new(mechanism);
    for message in messages.split(|byte| *byte == SEPARATOR) {
        match exchange.step(message, &context) {
            Step::Challenge { next, .. } => exchange = next,
            Step::Authenticated(done) => panic!("authenticated without a credential: {done:?}"),
            Step::Failed(failure) => {
                assert!(
                    !failure.cause.to_string().contains('\n'),
                    "one line in the log"
                );
                assert!(!failure.client_message(mechanism, false).is_empty());
                return;
            }
        }
    }
}

/// The header and the claims of a token. They get a right signature, so that the claims are read.
pub fn jwt(data: &[u8]) {
    let mut parts = data.splitn(2, |byte| *byte == SEPARATOR);
    let token = signed(
        parts.next().unwrap_or_default(),
        parts.next().unwrap_or_default(),
    );
    let rules = JwtRules {
        issuer: Some("i".to_owned()),
        audiences: vec!["a".to_owned()],
        groups_claim: Some("g.h".to_owned()),
        clock_skew_ms: 30_000,
        ..JwtRules::default()
    };
    if let Ok(jwt) = Jwt::verify(&token, &SIGNER.1) {
        assert_ne!(jwt.subject(&rules), Ok(""));
        assert!(jwt.groups(&rules).unwrap_or_default().bytes() < 32 << 10);
        assert_ne!(jwt.check_claims(&rules, 1_000_000), Ok(0));
    }
}

/// A key set, which must not verify the signatures of another key.
pub fn jwks(data: &[u8]) {
    static TOKENS: LazyLock<[String; 3]> = LazyLock::new(|| {
        ["ES256", "RS256", "PS512"]
            .map(|name| signed(format!(r#"{{"alg":"{name}"}}"#).as_bytes(), b"{}"))
    });
    if let Ok(keys) = KeySet::parse(data) {
        assert!(
            TOKENS
                .iter()
                .all(|token| Jwt::verify(token, &keys).is_err())
        );
    }
}

pub(crate) fn seeds() -> Vec<Seed> {
    let header = r#"{"alg":"ES256","kid":"k"}"#;
    let claims = r#"{"sub":"u","iss":"i","aud":["a"],"iat":1,"nbf":2.5,"exp":2000}"#;
    let parts =
        |first: &str, second: &str| [first.as_bytes(), &[SEPARATOR], second.as_bytes()].concat();
    let scram = |choice: char, proof: String| {
        parts(
            &format!("{choice}n,a=u,n=u,r=c,x=y"),
            &format!("c=biws,r=cs,p={proof}"),
        )
    };
    let bearer = format!(
        "\x03n,,\x01auth=Bearer {}.e30.AA\x01\x01",
        URL_SAFE_NO_PAD.encode(header)
    );
    let rsa = format!(
        r#"{{"keys":[{{"kty":"RSA","use":"sig","e":"AQAB","n":"{}"}}]}}"#,
        "_".repeat(344)
    );
    let seeds = [
        ("sasl", "plain", b"\0u\0u\0p".to_vec()),
        ("sasl", "scram-256", scram('\x01', "A".repeat(43) + "=")),
        ("sasl", "scram-512", scram('\x02', "A".repeat(86) + "==")),
        ("sasl", "oauthbearer", bearer.into()),
        ("jwt", "valid", parts(header, claims)),
        ("jwks", "ec", ec_key_set(&[1; 32], &[2; 32]).into()),
        ("jwks", "rsa", rsa.into()),
    ];
    let seed = |(target, name, bytes): (&'static str, &str, Vec<u8>)| Seed {
        target,
        name: name.to_owned(),
        bytes,
    };
    seeds.map(seed).into()
}
