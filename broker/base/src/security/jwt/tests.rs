//! Tests of signatures, key sets and claims.

use proptest::prelude::*;
use serde_json::json;

use super::testing::{TestIssuer, rules};
use super::*;

/// Public keys, and a signature of each algorithm that OpenSSL made with their private keys.
const OPENSSL: &str = include_str!("testdata/openssl.json");

fn openssl_tokens() -> (KeySet, Vec<String>) {
    let document: Value = serde_json::from_str(OPENSSL).unwrap();
    let token = |entry: &Value| {
        let header = URL_SAFE_NO_PAD.encode(entry["header"].as_str().unwrap());
        let claims = URL_SAFE_NO_PAD.encode(r#"{"sub":"alice"}"#);
        format!("{header}.{claims}.{}", entry["signature"].as_str().unwrap())
    };
    let tokens = document["signatures"].as_array().unwrap().iter().map(token);
    (KeySet::parse(OPENSSL.as_bytes()).unwrap(), tokens.collect())
}

fn key_set(keys: Value) -> KeySet {
    KeySet::parse(json!({"keys": keys}).to_string().as_bytes()).unwrap()
}

#[test]
fn the_signatures_of_all_algorithms_are_verified() {
    let (keys, tokens) = openssl_tokens();
    assert_eq!(tokens.len(), 8);
    for token in tokens {
        let jwt = Jwt::verify(&token, &keys).unwrap();
        assert_eq!(jwt.subject(&rules()), Ok("alice"));
    }
}

proptest! {
    #[test]
    fn a_token_with_any_other_character_is_refused(
        token in 0..8usize,
        at in any::<prop::sample::Index>(),
        other in "[A-Za-z0-9_.=-]",
    ) {
        let (keys, tokens) = openssl_tokens();
        let mut changed = tokens[token].clone();
        let at = at.index(changed.len());
        changed.replace_range(at..=at, &other);
        prop_assert_eq!(Jwt::verify(&changed, &keys).is_ok(), changed == tokens[token]);
    }
}

#[test]
fn the_header_cannot_choose_a_weak_algorithm_or_its_own_key() {
    let (issuer, stranger) = (TestIssuer::new("k"), TestIssuer::new("k"));
    for (signer, header, error) in [
        (&issuer, json!({"alg": "none"}), "is not supported"),
        (
            &issuer,
            json!({"alg": "HS256", "kid": "k"}),
            "is not supported",
        ),
        (&issuer, json!({"alg": "RS256", "kid": "k"}), "unknown key"),
        (&issuer, json!({"alg": "ES384", "kid": "k"}), "unknown key"),
        (
            &issuer,
            json!({"alg": "ES256", "kid": "x\n"}),
            r#"with the id "x\n""#,
        ),
        (
            &issuer,
            json!({"alg": "ES256", "crit": ["b64"]}),
            "critical",
        ),
        (
            &stranger,
            json!({"alg": "ES256", "jwk": stranger.jwk()}),
            "wrong signature",
        ),
    ] {
        let token = signer.sign(&header, &json!({}));
        let found = Jwt::verify(&token, &issuer.key_set()).unwrap_err();
        assert!(found.to_string().contains(error), "{header}: {found}");
    }
}

#[test]
fn a_token_without_a_key_id_may_be_signed_with_any_key() {
    let (first, second) = (TestIssuer::new("1"), TestIssuer::new("2"));
    let token = second.sign(&json!({"alg": "ES256"}), &json!({}));
    assert!(Jwt::verify(&token, &key_set(json!([first.jwk(), second.jwk()]))).is_ok());
}

#[test]
fn a_key_is_only_used_as_its_parameters_allow() {
    let issuer = TestIssuer::new("k");
    let token = issuer.token("alice", 1, json!({}));
    for (name, value, is_used) in [
        ("use", json!("sig"), true),
        ("use", json!("enc"), false),
        ("key_ops", json!(["verify"]), true),
        ("key_ops", json!(["encrypt"]), false),
        ("alg", json!("ES256"), true),
        ("alg", json!("ECDH-ES"), false),
    ] {
        let mut jwk = issuer.jwk();
        jwk[name] = value;
        assert_eq!(
            Jwt::verify(&token, &key_set(json!([jwk]))).is_ok(),
            is_used,
            "{jwk}"
        );
    }
}

#[test]
fn keys_that_cannot_be_used_are_skipped() {
    let keys = key_set(json!([
        {"kid": "short", "kty": "RSA", "n": "AQAB", "e": "AQAB"},
        {"kid": "shared", "kty": "oct", "k": "AQAB"},
        7,
        TestIssuer::new("k").jwk(),
    ]));
    assert_eq!((keys.usable(), keys.skipped().len()), (1, 3));
    assert_eq!(
        keys.skipped()[0],
        r#""short": an RSA key must have 2048 to 8192 bits"#
    );
    for document in ["", "<html>", "{}", r#"{"keys": 1}"#] {
        assert!(KeySet::parse(document.as_bytes()).is_err(), "{document}");
    }
}

#[test]
fn claims_are_checked() {
    let issuer = TestIssuer::new("k");
    let invalid = |name: &str| Err(JwtError::InvalidClaim(name.to_owned()));
    let check = |changes: Value, rules: &JwtRules| {
        let jwt = Jwt::verify(&issuer.token("alice", 1100, changes), &issuer.key_set())?;
        jwt.subject(rules)?;
        jwt.check_claims(rules, 1_000_000)
    };
    for (changes, expected) in [
        (json!({}), Ok(100_000)),
        (json!({"exp": 1000.5}), Ok(500)),
        (json!({"exp": 990}), Ok(20_000)),
        (json!({"exp": 970}), Err(JwtError::Expired { seconds: 30 })),
        (json!({"exp": null}), invalid("exp")),
        (json!({"exp": "1100"}), invalid("exp")),
        (json!({"iat": null}), invalid("iat")),
        (json!({"sub": null}), invalid("sub")),
        (json!({"sub": " "}), invalid("sub")),
        (json!({"nbf": 1030}), Ok(100_000)),
        (
            json!({"nbf": 1031}),
            Err(JwtError::NotYetValid { seconds: 31 }),
        ),
        (json!({"aud": ["web", "kafka"]}), Ok(100_000)),
        (
            json!({"aud": ["web"]}),
            Err(JwtError::WrongAudience(r#"["web"]"#.into())),
        ),
        (
            json!({"aud": null}),
            Err(JwtError::WrongAudience("null".into())),
        ),
        (
            json!({"iss": "other"}),
            Err(JwtError::WrongIssuer(r#""other""#.into())),
        ),
        (
            json!({"iss": null}),
            Err(JwtError::WrongIssuer("null".into())),
        ),
    ] {
        assert_eq!(check(changes.clone(), &rules()), expected, "{changes}");
    }
    let lenient = JwtRules {
        subject_claim: "email".to_owned(),
        ..JwtRules::default()
    };
    let changes = json!({"iss": null, "aud": "web", "sub": null, "email": "a"});
    assert_eq!(check(changes, &lenient), Ok(100_000));
}

#[test]
fn a_name_that_the_provider_has_not_verified_is_refused() {
    let issuer = TestIssuer::new("k");
    let check = |name_claim: &str, changes: Value| {
        let rules = JwtRules {
            subject_claim: name_claim.to_owned(),
            ..rules()
        };
        let jwt = Jwt::verify(&issuer.token("alice", 1100, changes), &issuer.key_set())?;
        jwt.check_claims(&rules, 1_000_000)
    };
    for claim in ["email", "phone_number", "https://example.com/email"] {
        for (flag, is_accepted) in [
            (json!(true), true),
            (json!("true"), true),
            (json!("True"), true),
            // The issuer leaves the claim out.
            (Value::Null, true),
            (json!(false), false),
            (json!("false"), false),
            (json!(""), false),
            (json!(0), false),
            (json!([false]), false),
        ] {
            let changes = json!({claim: "a", format!("{claim}_verified"): flag});
            let checked = check(claim, changes.clone());
            assert_eq!(checked.is_ok(), is_accepted, "{changes}");
            assert_eq!(check("sub", changes), Ok(100_000));
        }
    }
    let refused = check("email", json!({"email": "a@b", "email_verified": false}));
    assert_eq!(
        refused.unwrap_err().to_string(),
        r#"the provider has not verified the user name "a@b": the token's email_verified is false"#
    );
}

/// A token of alice with these further claims.
fn with_claims(claims: Value) -> Jwt {
    let issuer = TestIssuer::new("k");
    Jwt::verify(&issuer.token("alice", 1000, claims), &issuer.key_set()).unwrap()
}

#[test]
fn groups_are_a_list_or_a_name_and_none_is_ever_dropped() {
    let numbers = |count: usize| (0..count).map(|it| it.to_string()).collect::<Vec<_>>();
    let groups = |claim: &str, claims| {
        let rules = JwtRules {
            groups_claim: Some(claim.to_owned()),
            ..rules()
        };
        let groups = with_claims(claims).groups(&rules);
        groups.map_or_else(|why| why.to_string(), |it| it.names().join("|"))
    };
    for (claim, claims, expected) in [
        ("groups", json!({"groups": ["b", "/a", "b"]}), "/a|b"),
        ("groups", json!({"groups": "a, b"}), "a, b"),
        ("groups", json!({"roles": ["a"]}), ""),
        ("realm.roles", json!({"realm": {"roles": ["a"]}}), "a"),
        (
            "of.a.b.roles",
            json!({"of": {"a.b": {"roles": ["a"]}}}),
            "a",
        ),
        (
            "https://a.example/g",
            json!({"https://a.example/g": ["a"]}),
            "a",
        ),
    ] {
        assert_eq!(groups(claim, claims), expected, "{claim}");
    }
    assert_eq!(
        groups("groups", json!({"groups": numbers(256)}))
            .split('|')
            .count(),
        256
    );
    for (claims, cause) in [
        (json!({"groups": ["a", 1]}), "is missing or invalid"),
        (json!({"groups": {"a": true}}), "is missing or invalid"),
        (json!({"groups": numbers(257)}), "257 groups"),
        (
            json!({"groups": ["a".repeat(16 << 10), "b"]}),
            "16385 bytes",
        ),
        (
            json!({"_claim_names": {"groups": "src1"}}),
            "left the groups out",
        ),
        (json!({"hasgroups": true}), "left the groups out"),
    ] {
        let error = groups("groups", claims);
        assert!(error.contains(cause), "{error}");
    }
    let ignored = with_claims(json!({"groups": ["a"]})).groups(&rules());
    assert_eq!(ignored, Ok(Groups::default()));
}

#[test]
fn each_required_claim_must_have_one_of_its_values() {
    let required = [
        ("hd", vec!["a.example", "b.example"]),
        ("staff", vec!["true"]),
    ];
    let required = required.map(|(name, values)| {
        (
            name.to_owned(),
            values.into_iter().map(str::to_owned).collect(),
        )
    });
    let rules = JwtRules {
        required_claims: required.into(),
        ..rules()
    };
    for (claims, is_accepted) in [
        (json!({"hd": "b.example", "staff": true}), true),
        (
            json!({"hd": ["c.example", "a.example"], "staff": "true"}),
            true,
        ),
        (json!({"hd": "a.example.org", "staff": true}), false),
        (json!({"hd": [], "staff": true}), false),
        (json!({"hd": "a.example", "staff": false}), false),
        (json!({"staff": true}), false),
    ] {
        let checked = with_claims(claims.clone()).check_claims(&rules, 0);
        assert_eq!(checked.is_ok(), is_accepted, "{claims}");
    }
}

#[test]
fn another_claim_names_the_audience_only_on_request() {
    let other = JwtRules {
        audience_claim: Some("client_id".to_owned()),
        ..rules()
    };
    for (claims, expected) in [
        (json!({"aud": null, "client_id": "kafka"}), [false, true]),
        (json!({"aud": null, "client_id": "billing"}), [false, false]),
        (json!({}), [true, true]),
    ] {
        let token = with_claims(claims);
        assert_eq!(
            [&rules(), &other].map(|it| token.check_claims(it, 0).is_ok()),
            expected
        );
    }
}

#[test]
fn user_info_adds_only_the_missing_claims_about_the_user() {
    let rules = JwtRules {
        subject_claim: "email".to_owned(),
        groups_claim: Some("groups".to_owned()),
        ..rules()
    };
    for is_verified in [true, false] {
        let mut token = with_claims(json!({"groups": ["own"], "email_verified": true}));
        assert!(token.is_incomplete(&rules));
        let info = json!({"email": "a@b", "email_verified": is_verified, "groups": ["other"], "exp": 9999});
        token.complete(&rules, info.as_object().unwrap());
        assert!(!token.is_incomplete(&rules));
        assert_eq!(token.subject(&rules), Ok("a@b"));
        assert_eq!(token.groups(&rules).unwrap().names(), ["own"]);
        assert_eq!(
            token.check_claims(&rules, 0).ok(),
            is_verified.then_some(1_000_000)
        );
    }
}
