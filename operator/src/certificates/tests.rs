//! Certificates are kept until they are due for renewal, and nodes trust each other at every moment
//! of a CA's rotation.

use jiff::{SignedDuration, Timestamp};
use proptest::prelude::*;

use super::authority::{APPLICATION_SECONDS, PROPAGATION_SECONDS, RotationPhase};
use super::certificate::parse;
use super::clients::{ClientsCa, ClientsCaError, USER_CERTIFICATE};
use super::listeners::ListenerFiles;
use super::*;

fn start() -> Timestamp {
    Timestamp::from_second(1_800_000_000).expect("a time")
}

fn after(seconds: i64) -> Timestamp {
    start() + SignedDuration::from_secs(seconds)
}

const DAY: i64 = 24 * 3600;

fn nodes(
    ca: &ClusterCa,
    pods: &[(&str, i32)],
    secret: Option<&SecretData>,
    now: Timestamp,
) -> SecretData {
    let pods: Vec<(String, i32)> = pods
        .iter()
        .map(|(pod, node)| ((*pod).to_owned(), *node))
        .collect();
    node_certificates(ca, "c1", &pods, secret, now).expect("certificates can be issued")
}

fn ca(secret: Option<&SecretData>, now: Timestamp) -> ClusterCa {
    ClusterCa::load_or_create(CaPurpose::Nodes, secret, "c1", now, false)
        .expect("a CA can be issued")
}

#[test]
fn a_certificate_names_its_node_and_nobody_else() {
    let made = nodes(&ca(None, start()), &[("a-0", 7)], None, start());
    let names: Vec<&str> = made.keys().map(String::as_str).collect();
    assert_eq!(names, ["a-0.crt", "a-0.key", CA]);
    let content = parse(&made["a-0.crt"]).expect("a certificate");
    assert_eq!(content.uris, ["chronik://c1/node/7"]);
    let operator =
        operator_certificate(&ca(None, start()), "c1", None, start()).expect("a certificate");
    assert_eq!(
        parse(&operator[CERTIFICATE]).expect("a certificate").uris,
        ["chronik://c1/operator"]
    );
}

#[test]
fn keys_are_on_the_curve_p256() {
    let authority = ca(None, start());
    let made = nodes(&authority, &[("a-0", 0)], None, start());
    let pem = std::str::from_utf8(&made["a-0.key"]).expect("PEM is text");
    let key = rcgen::KeyPair::from_pem(pem).expect("a key");
    assert!(key.is_compatible(&rcgen::PKCS_ECDSA_P256_SHA256));
}

#[test]
fn what_is_good_stays_as_it_is_and_what_is_due_is_made_anew() {
    let current = ca(None, start());
    let first = nodes(&current, &[("a-0", 0), ("a-1", 1)], None, start());
    let later = |days| {
        nodes(
            &ca(Some(current.data()), after(days * DAY)),
            &[("a-0", 0), ("a-1", 1)],
            Some(&first),
            after(days * DAY),
        )
    };
    assert_eq!(later(200), first);
    assert_ne!(
        later(250)["a-0.crt"],
        first["a-0.crt"],
        "less than a third of a year is left"
    );
}

#[test]
fn pods_that_are_gone_lose_their_certificates_and_new_ones_get_theirs() {
    let current = ca(None, start());
    let first = nodes(&current, &[("a-0", 0), ("a-1", 1)], None, start());
    let second = nodes(&current, &[("a-0", 0), ("a-2", 2)], Some(&first), start());
    assert_eq!(second["a-0.crt"], first["a-0.crt"]);
    assert!(!second.contains_key("a-1.key") && second.contains_key("a-2.key"));
}

#[test]
fn a_certificate_of_another_node_or_cluster_is_not_kept() {
    let current = ca(None, start());
    let first = nodes(&current, &[("a-0", 0)], None, start());
    let renamed = nodes(&current, &[("a-0", 5)], Some(&first), start());
    assert_eq!(
        parse(&renamed["a-0.crt"]).expect("a certificate").uris,
        ["chronik://c1/node/5"]
    );
}

#[test]
fn a_certificate_without_its_private_key_is_replaced() {
    let current = ca(None, start());
    let first = nodes(&current, &[("a-0", 0), ("a-1", 1)], None, start());
    let other_key = first["a-1.key"].clone();
    for wrong_key in [other_key, b"damaged".to_vec()] {
        let mut secret = first.clone();
        secret.insert("a-0.key".to_owned(), wrong_key.clone());
        let second = nodes(&current, &[("a-0", 0), ("a-1", 1)], Some(&secret), start());
        assert_ne!(second["a-0.crt"], first["a-0.crt"]);
        assert_ne!(second["a-0.key"], wrong_key);
        assert_eq!(second["a-1.crt"], first["a-1.crt"]);
    }
}

/// During a rotation, some nodes have the Secrets of the current phase and others still those of the
/// phase before. They must trust each other.
#[test]
fn an_authority_is_succeeded_in_steps_that_overlap() {
    let pods = [("a-0", 0)];
    let trusts = |data: &SecretData, certificate: &[u8]| {
        let issuer = parse(certificate).expect("a certificate").issuer;
        let bundle = String::from_utf8(data[CA].clone()).expect("PEM");
        bundle
            .split_inclusive("-----END CERTIFICATE-----\n")
            .any(|pem| parse(pem.as_bytes()).is_some_and(|it| it.subject == issuer))
    };
    let mut current = ca(None, start());
    let mut before = nodes(&current, &pods, None, start());
    let first = before["a-0.crt"].clone();
    let mut phases = vec![current.phase()];
    for round in 0..40 {
        let now = after(round * PROPAGATION_SECONDS / 4);
        current = ClusterCa::load_or_create(
            CaPurpose::Nodes,
            Some(current.data()),
            "c1",
            now,
            round == 1,
        )
        .expect("a CA");
        let data = nodes(&current, &pods, Some(&before), now);
        assert!(
            trusts(&data, &before["a-0.crt"]) && trusts(&before, &data["a-0.crt"]),
            "round {round}"
        );
        if phases.last() != Some(&current.phase()) {
            phases.push(current.phase());
        }
        before = data;
    }
    assert_eq!(
        phases,
        [
            RotationPhase::Idle,
            RotationPhase::NextTrusted,
            RotationPhase::PreviousTrusted,
            RotationPhase::Idle
        ]
    );
    assert_ne!(before["a-0.crt"], first);
    assert!(
        !trusts(&before, &first),
        "the previous CA is no longer trusted"
    );
}

#[test]
fn an_authority_begins_its_succession_when_a_third_of_its_time_is_left() {
    let current = ca(None, start());
    assert_eq!(
        ca(Some(current.data()), after(3 * 365 * DAY)).phase(),
        RotationPhase::Idle
    );
    assert_eq!(
        ca(Some(current.data()), after(4 * 365 * DAY)).phase(),
        RotationPhase::NextTrusted
    );
}

fn ca_for(
    purpose: CaPurpose,
    before: Option<&ClusterCa>,
    now: Timestamp,
    rotate: bool,
) -> ClusterCa {
    ClusterCa::load_or_create(purpose, before.map(ClusterCa::data), "c1", now, rotate)
        .expect("a CA")
}

/// Applications read their Secrets when they start, so a planned rotation waits for them.
#[test]
fn only_a_requested_rotation_does_not_wait_for_applications() {
    let begin = 1220 * DAY;
    let phase_ends = |purpose, rotate| {
        let mut current = ca_for(purpose, None, start(), false);
        current = ca_for(purpose, Some(&current), after(begin), rotate);
        let mut ends = Vec::new();
        let (short, long) = (PROPAGATION_SECONDS, APPLICATION_SECONDS);
        for seconds in [short, 2 * short, long - 1, long + short, long + 2 * short] {
            let next = ca_for(purpose, Some(&current), after(begin + seconds), false);
            ends.extend((next.phase() != current.phase()).then_some(seconds));
            current = next;
        }
        ends
    };
    let (short, long) = (PROPAGATION_SECONDS, APPLICATION_SECONDS);
    assert_eq!(
        phase_ends(CaPurpose::Listeners, false),
        [long + short, long + 2 * short]
    );
    assert_eq!(phase_ends(CaPurpose::Clients, false), [short, long + short]);
    for purpose in [CaPurpose::Listeners, CaPurpose::Clients] {
        assert_eq!(phase_ends(purpose, true), [short, 2 * short]);
    }
}

/// If the Secret leaks during a rotation, the new CA's private key is compromised too.
#[test]
fn a_request_during_a_rotation_replaces_every_key_in_the_secret() {
    for purpose in [CaPurpose::Nodes, CaPurpose::Listeners, CaPurpose::Clients] {
        for phase in [RotationPhase::NextTrusted, RotationPhase::PreviousTrusted] {
            let mut current = ca_for(purpose, None, start(), false);
            let mut seconds = 1220 * DAY;
            current = ca_for(purpose, Some(&current), after(seconds), false);
            if phase == RotationPhase::PreviousTrusted {
                seconds += APPLICATION_SECONDS;
                current = ca_for(purpose, Some(&current), after(seconds), false);
            }
            assert_eq!(current.phase(), phase);
            let trusts = |ca: &ClusterCa, other: &ClusterCa| {
                let issuer = other.issuer().certificate;
                let bundle = ca.trust_bundle();
                bundle.windows(issuer.len()).any(|it| it == issuer)
            };
            let stolen = current.clone();
            for round in 0..=4 {
                let now = after(seconds + round * PROPAGATION_SECONDS);
                let next = ca_for(purpose, Some(&current), now, round == 0);
                assert!(trusts(&next, &current) && trusts(&current, &next));
                current = next;
            }
            assert!(!trusts(&stolen, &current), "{purpose:?} in {phase:?}");
            let entries: Vec<&str> = current.data().keys().map(String::as_str).collect();
            assert_eq!(entries, [CA, "ca.key"], "{purpose:?} in {phase:?}");
        }
    }
}

#[test]
fn a_user_certificate_has_only_the_name_and_is_kept_until_it_is_due() {
    let own = ca_for(CaPurpose::Clients, None, start(), false);
    let authority = ClientsCa::read(own.data()).expect("a CA");
    let issue = |name, current, days| {
        authority.user_certificate(name, Lifetime::default(), current, after(days * DAY))
    };
    let first = issue("orders", None, 0).expect("a certificate");
    assert_eq!(
        parse(&first[USER_CERTIFICATE]).expect("PEM").subject,
        "CN=orders"
    );
    assert_eq!(first[CA], own.trust_bundle());
    assert_eq!(
        issue("orders", Some(&first), 200).expect("a certificate"),
        first
    );
    assert_ne!(
        issue("orders", Some(&first), 250).expect("a certificate"),
        first
    );
    assert_ne!(
        issue("other", Some(&first), 0).expect("a certificate"),
        first
    );
    assert!(matches!(
        issue(&"n".repeat(65), None, 0),
        Err(ClientsCaError::NameTooLong)
    ));

    let same_name = ca_for(CaPurpose::Clients, None, start(), false);
    let renewed = ClientsCa::read(same_name.data()).expect("a CA");
    let second = renewed.user_certificate("orders", Lifetime::default(), Some(&first), start());
    assert_ne!(
        second.expect("a certificate")[USER_CERTIFICATE],
        first[USER_CERTIFICATE],
        "the CA has another key"
    );
}

#[test]
fn a_clients_authority_is_read_as_cert_manager_writes_it() {
    let own = ca_for(CaPurpose::Clients, None, start(), false);
    let (certificate, key) = (&own.data()[CA][..], &own.data()["ca.key"][..]);
    let read = |entries: &[(&str, &[u8])]| {
        let data = entries
            .iter()
            .map(|(name, value)| ((*name).to_owned(), value.to_vec()));
        ClientsCa::read(&data.collect())?.user_certificate(
            "orders",
            Lifetime::default(),
            None,
            start(),
        )
    };
    let issued =
        read(&[(CA, certificate), (CERTIFICATE, certificate), (KEY, key)]).expect("a certificate");
    assert_eq!(issued[CA], certificate);
    assert!(matches!(
        read(&[(CA, certificate)]),
        Err(ClientsCaError::NoKey)
    ));
    assert!(matches!(
        read(&[(CERTIFICATE, certificate), (KEY, b"damaged")]),
        Err(ClientsCaError::UnusableKey)
    ));
    assert!(matches!(
        read(&[(CA, &issued[USER_CERTIFICATE])]),
        Err(ClientsCaError::NoCertificate)
    ));
}

#[test]
fn a_listeners_certificate_is_issued_again_for_a_new_name_or_when_it_is_due() {
    let authority = ca_for(CaPurpose::Listeners, None, start(), false);
    let issue = |before: &ListenerFiles, hosts: &[&str], days| {
        let (mut files, hosts) = (
            before.clone(),
            hosts.iter().map(|it| (*it).to_owned()).collect(),
        );
        files
            .issue(
                "tls",
                &ListenersCa::own(&authority),
                &hosts,
                after(days * DAY),
            )
            .expect("a certificate");
        files
    };
    let first = issue(
        &ListenerFiles::default(),
        &["*.example.com", "2001:db8::1"],
        0,
    );
    assert!(issue(&first, &["2001:db8::1"], 200) == first);
    assert!(issue(&first, &["2001:db8::1"], 250) != first);
    assert!(issue(&first, &["192.0.2.1"], 0) != first);
    assert!(!first.is_valid_for("tls", "2001:db8::1", after(9)));
    assert!(first.is_valid_for("tls", "2001:db8::1", after(10)));
    assert!(!first.is_valid_for("tls", "192.0.2.1", after(10)));
}

proptest! {
    #![proptest_config(crate::cases::cases(32, 1000))]

    #[test]
    fn a_user_certificate_has_its_lifetime_and_is_kept_exactly_until_its_renewal(
        validity in 1..=3650_i32,
        renewal in prop::option::of(1..=1000_i32),
    ) {
        let authority = ClientsCa::read(ca_for(CaPurpose::Clients, None, start(), false).data()).expect("a CA");
        let lifetime = Lifetime { validity_days: Some(validity), renewal_days: renewal };
        let issue = |lifetime, current, seconds| {
            authority.user_certificate("orders", lifetime, current, after(seconds)).expect("a certificate")
        };
        let first = issue(lifetime, None, 0);
        let valid = i64::from(validity) * DAY;
        prop_assert_eq!(parse(&first[USER_CERTIFICATE]).expect("PEM").not_after, after(valid).as_second());
        let left = renewal.filter(|it| *it < validity).map_or(valid / 3, |it| i64::from(it) * DAY);
        prop_assert!(issue(lifetime, Some(&first), valid - left - 600) == first);
        prop_assert!(issue(lifetime, Some(&first), valid - left + 1) != first);
        let longer = Lifetime { validity_days: Some(validity + 1), ..lifetime };
        prop_assert!(issue(longer, Some(&first), 0) != first);
    }
}

#[test]
fn a_listeners_ca_that_has_expired_is_not_used() {
    let ca = ca_for(CaPurpose::Listeners, None, start(), false);
    let read = |days| ListenersCa::provided("own", ca.data(), after(days * DAY));
    assert_eq!(read(1).expect("a CA").trust_bundle(), ca.trust_bundle());
    assert!(matches!(read(6 * 365), Err(ListenersCaError::NotValid)));
}
