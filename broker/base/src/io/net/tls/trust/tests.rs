use std::sync::Arc;

use proptest::prelude::*;
use rcgen::{
    BasicConstraints, CertificateParams, DnType, ExtendedKeyUsagePurpose, IsCa, Issuer, KeyPair,
    KeyUsagePurpose, SigningKey as _, date_time_ymd,
};
use rustls::sign::{CertifiedKey, SingleCertAndKey};
use rustls::version::{TLS12, TLS13};
use rustls::{ServerConfig, SupportedProtocolVersion};
use tokio_rustls::{TlsAcceptor, TlsConnector};

use super::normalized::{items, sequence};
use super::*;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Kind {
    Ca,
    CaWithPathLength(u8),
    CaWithoutKeyCertSign,
    NoCa,
    /// As keytool makes it.
    NoConstraints,
    OnlyKeyCertSign,
    Version1,
}

/// A certificate and its key.
struct Holder {
    der: CertificateDer<'static>,
    issuer: Issuer<'static, KeyPair>,
}

fn params(name: &str, kind: Kind) -> CertificateParams {
    let mut params = CertificateParams::default();
    params.distinguished_name.push(DnType::CommonName, name);
    params.is_ca = match kind {
        Kind::Ca | Kind::CaWithoutKeyCertSign => IsCa::Ca(BasicConstraints::Unconstrained),
        Kind::CaWithPathLength(length) => IsCa::Ca(BasicConstraints::Constrained(length)),
        Kind::NoCa => IsCa::ExplicitNoCa,
        Kind::NoConstraints | Kind::OnlyKeyCertSign | Kind::Version1 => IsCa::NoCa,
    };
    params.key_usages = match kind {
        Kind::CaWithoutKeyCertSign => vec![KeyUsagePurpose::DigitalSignature],
        Kind::CaWithPathLength(_) | Kind::OnlyKeyCertSign => vec![KeyUsagePurpose::KeyCertSign],
        _ => Vec::new(),
    };
    params
}

/// Without a signer the certificate is self-signed.
fn sign(params: CertificateParams, signer: Option<&Holder>) -> Holder {
    let key = KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).unwrap();
    let certificate = match signer {
        Some(signer) => params.signed_by(&key, &signer.issuer),
        None => params.self_signed(&key),
    };
    Holder {
        der: certificate.unwrap().der().clone(),
        issuer: Issuer::new(params, key),
    }
}

fn issue(name: &str, kind: Kind, signer: Option<&Holder>) -> Holder {
    let mut holder = sign(params(name, kind), signer);
    if kind == Kind::Version1 {
        holder.der = without_version(&holder.der, signer.unwrap_or(&holder).issuer.key());
    }
    holder
}

/// rcgen makes only version 3. Version 1 is the same without the field for the version.
fn without_version(der: &[u8], signer: &KeyPair) -> CertificateDer<'static> {
    const VERSION_3: [u8; 5] = [0xa0, 3, 2, 1, 2];
    const ECDSA_SHA256: [u8; 12] = [0x30, 10, 6, 8, 0x2a, 0x86, 0x48, 0xce, 0x3d, 4, 3, 2];
    let element = |tag: u8, content: &[u8]| {
        let header = match u16::try_from(content.len()).unwrap().to_be_bytes() {
            [0, low @ ..0x80] => vec![tag, low],
            [0, low] => vec![tag, 0x81, low],
            [high, low] => vec![tag, 0x82, high, low],
        };
        [&header[..], content].concat()
    };
    let certificate = parse(der).unwrap();
    let fields = certificate.tbs_certificate.as_ref();
    let version = fields.windows(5).position(|it| it == VERSION_3).unwrap();
    let signed = element(0x30, &fields[version + 5..]);
    let signature = element(3, &[vec![0], signer.sign(&signed).unwrap()].concat());
    element(0x30, &[signed, ECDSA_SHA256.to_vec(), signature].concat()).into()
}

fn store(trusted: &[&Holder]) -> TrustStore {
    let store = TrustStore::new(trusted.iter().map(|it| it.der.clone()).collect());
    assert_eq!(store.certificates.len(), trusted.len());
    store
}

/// Whether a chain is accepted from a client, and from a server.
fn accepts(store: &TrustStore, chain: &[&Holder]) -> (bool, bool) {
    let chain: Vec<_> = chain.iter().map(|it| it.der.clone()).collect();
    let (own, rest, now) = (&chain[0], &chain[1..], UnixTime::now());
    (
        store.verify_client(own, rest, now).is_ok(),
        store.verify_server(own, rest, now).is_ok(),
    )
}

const BOTH: (bool, bool) = (true, true);
const NEITHER: (bool, bool) = (false, false);

#[test]
fn a_certificate_that_is_no_ca_vouches_only_for_itself() {
    let unknown = issue("unknown", Kind::Ca, None);
    for kind in [
        Kind::NoCa,
        Kind::NoConstraints,
        Kind::OnlyKeyCertSign,
        Kind::CaWithoutKeyCertSign,
    ] {
        for signer in [None, Some(&unknown)] {
            let alice = issue("alice", kind, signer);
            let store = store(&[&alice]);
            assert_eq!(accepts(&store, &[&alice]), BOTH, "{kind:?}");
            for name in ["admin", "alice"] {
                let forged = issue(name, Kind::NoCa, Some(&alice));
                assert_eq!(accepts(&store, &[&forged]), NEITHER, "{kind:?}");
                assert_eq!(accepts(&store, &[&forged, &alice]), NEITHER, "{kind:?}");
            }
            let sibling = issue("alice", kind, signer);
            assert_eq!(accepts(&store, &[&sibling]), NEITHER, "{kind:?}");
        }
    }
}

#[test]
fn a_version_1_certificate_is_a_ca_only_if_it_is_self_signed() {
    let root = issue("root", Kind::Version1, None);
    assert_eq!(Role::of(&parse(&root.der).unwrap()), Role::Version1Root);
    let bob = issue("bob", Kind::NoCa, Some(&root));
    assert_eq!(accepts(&store(&[&root]), &[&bob]), BOTH);
    for name in ["alice", "root"] {
        let client = issue(name, Kind::Version1, Some(&root));
        let forged = issue("admin", Kind::NoCa, Some(&client));
        let store = store(&[&root, &client]);
        assert_eq!(accepts(&store, &[&forged, &client]), NEITHER, "{name}");
    }
}

#[test]
fn a_certificate_in_the_store_must_be_valid_now_and_for_its_use() {
    let verdict = |change: fn(&mut CertificateParams)| {
        let mut params = params("alice", Kind::NoCa);
        change(&mut params);
        let alice = sign(params, None);
        accepts(&store(&[&alice]), &[&alice])
    };
    assert_eq!(
        verdict(|it| it.not_after = date_time_ymd(2001, 1, 1)),
        NEITHER
    );
    assert_eq!(
        verdict(|it| it.not_before = date_time_ymd(3000, 1, 1)),
        NEITHER
    );
    assert_eq!(
        verdict(|it| it.extended_key_usages = vec![ExtendedKeyUsagePurpose::ServerAuth]),
        (false, true)
    );
    assert_eq!(
        verdict(|it| it.is_ca = IsCa::Ca(BasicConstraints::Unconstrained)),
        BOTH
    );
    assert_eq!(
        verdict(|it| *it = params("ca", Kind::CaWithPathLength(0))),
        (false, true),
        "its key is only for signing certificates"
    );
}

#[test]
fn clients_are_told_the_issuers_unless_they_are_too_many() {
    let (ca, other) = (issue("ca", Kind::Ca, None), issue("other", Kind::Ca, None));
    let alice = issue("alice", Kind::NoCa, Some(&other));
    let subject = |it: &Holder| parse(&it.der).unwrap().subject().as_raw().to_vec();
    let hints = store(&[&ca, &alice]).hints;
    let hints: BTreeSet<Vec<u8>> = hints.iter().map(|it| it.as_ref().to_vec()).collect();
    assert_eq!(hints, BTreeSet::from([subject(&ca), subject(&other)]));

    let many: Vec<Holder> = (0..70)
        .map(|index| issue(&format!("{index:01000}"), Kind::NoCa, None))
        .collect();
    assert!(store(&many.iter().collect::<Vec<_>>()).hints.is_empty());
}

#[test]
fn a_file_with_a_damaged_certificate_is_refused() {
    let pem = "-----BEGIN CERTIFICATE-----\nAAAA\n-----END CERTIFICATE-----";
    let error = TrustStore::load(&StoreSource::text("a", pem)).unwrap_err();
    assert_eq!(error.to_string(), format!("a: {}", PemError::NotX509(1)));
}

#[test]
fn a_version_1_certificate_is_trusted_like_any_other() {
    let (ca, other) = (issue("ca", Kind::Ca, None), issue("ca", Kind::Ca, None));
    let middle = issue("middle", Kind::Ca, Some(&ca));
    let alice = issue("alice", Kind::Version1, Some(&middle));
    assert_eq!(accepts(&store(&[&ca]), &[&alice, &middle]), BOTH);
    assert_eq!(accepts(&store(&[&alice]), &[&alice]), BOTH);
    assert_eq!(accepts(&store(&[&other]), &[&alice, &middle]), NEITHER);
}

#[test]
fn a_version_1_certificate_is_never_an_intermediate_ca() {
    let ca = issue("ca", Kind::Ca, None);
    for (name, signer) in [("alice", Some(&ca)), ("ca", Some(&ca)), ("ca", None)] {
        let alice = issue(name, Kind::Version1, signer);
        let forged = issue("admin", Kind::NoCa, Some(&alice));
        assert_eq!(accepts(&store(&[&ca]), &[&forged, &alice]), NEITHER);
    }
}

#[test]
fn only_the_policies_are_left_out_of_the_copy() {
    let ca = issue("ca", Kind::Ca, None);
    let verdict = |ids: &[&[u64]]| {
        let mut params = params("alice", Kind::NoCa);
        for id in ids {
            let mut extension = rcgen::CustomExtension::from_oid_content(id, sequence(&[]));
            extension.set_criticality(true);
            params.custom_extensions.push(extension);
        }
        accepts(&store(&[&ca]), &[&sign(params, Some(&ca))])
    };
    let policies = &[2, 5, 29, 32][..];
    assert_eq!(verdict(&[policies]), BOTH);
    for other in [&[2, 5, 29, 33][..], &[2, 5, 29, 36], &[2, 5, 29, 32, 0]] {
        assert_eq!(verdict(&[policies, other]), NEITHER, "{other:?}");
    }
}

#[test]
fn the_search_for_a_chain_ends_after_a_few_wrong_signatures() {
    let namesakes: Vec<Holder> = (0..30).map(|_| issue("ca", Kind::Ca, None)).collect();
    let ca = namesakes.last().unwrap();
    let middle = issue("middle", Kind::Ca, Some(ca));
    let alice = issue("alice", Kind::NoCa, Some(&middle));
    let all: Vec<&Holder> = namesakes.iter().collect();
    assert_eq!(accepts(&store(&all), &[&alice, &middle]), BOTH);

    let wrong = issue("middle", Kind::Ca, Some(&namesakes[0]));
    for (count, verdict) in [
        (MAX_WRONG_SIGNATURES, BOTH),
        (MAX_WRONG_SIGNATURES + 1, NEITHER),
    ] {
        let chain = [vec![&alice], vec![&wrong; count], vec![&middle]].concat();
        assert_eq!(accepts(&store(&[ca]), &chain), verdict, "{count}");
    }
}

/// Both have the same copy for webpki, and the CA has signed only one of them.
#[test]
fn a_changed_certificate_does_not_pass_beside_its_original() {
    let ca = issue("ca", Kind::Ca, None);
    let alice = issue("alice", Kind::Version1, Some(&ca));
    let (original, changed) = (
        normalize(&alice.der).unwrap(),
        normalize(&alice.der).unwrap().der,
    );
    assert_ne!(changed, alice.der);
    let (store, now) = (store(&[&ca]), UnixTime::now());
    assert!(store.verify_client(&changed, &[], now).is_err());
    let chain = [normalize(&changed).unwrap(), original];
    assert!(store.verify_chain(&chain, now, Purpose::Client).is_err());

    let bob = issue("bob", Kind::NoCa, Some(&ca));
    let mut policies = params("bob", Kind::NoCa);
    let mut extension = rcgen::CustomExtension::from_oid_content(&[2, 5, 29, 32], sequence(&[]));
    extension.set_criticality(true);
    policies.custom_extensions.push(extension);
    let with_policies = policies.signed_by(bob.issuer.key(), &ca.issuer).unwrap();
    assert!(store.verify_client(with_policies.der(), &[], now).is_ok());
    let mut parts = items(with_policies.der()).unwrap();
    parts[2] = items(&bob.der).unwrap().remove(2);
    assert!(
        store
            .verify_client(&sequence(&parts).into(), &[], now)
            .is_err()
    );
}

/// Whether a handshake succeeds in which both sides show `shown`, and sign with these keys.
async fn handshake(
    version: &'static SupportedProtocolVersion,
    shown: &Holder,
    [client, server]: [&Holder; 2],
) -> bool {
    let provider = Arc::new(crate::io::net::tls::crypto_provider());
    let signing_with = |holder: &Holder| {
        let key = holder.issuer.key().serialize_der().try_into().unwrap();
        let key = provider.key_provider.load_private_key(key).unwrap();
        Arc::new(SingleCertAndKey::from(CertifiedKey::new(
            vec![shown.der.clone()],
            key,
        )))
    };
    let trust = Arc::new(store(&[shown]));
    let verifier = ServerVerifier {
        trust: Arc::clone(&trust),
        checks_host_name: false,
    };
    let client = verifier
        .client_builder(&[version])
        .with_client_cert_resolver(signing_with(client));
    let server = ServerConfig::builder_with_provider(Arc::clone(&provider))
        .with_protocol_versions(&[version])
        .unwrap()
        .with_client_cert_verifier(Arc::new(ClientVerifier {
            trust,
            required: true,
        }))
        .with_cert_resolver(signing_with(server));
    let (near, far) = tokio::io::duplex(1 << 16);
    let (client, server) = tokio::join!(
        TlsConnector::from(Arc::new(client)).connect("a".try_into().unwrap(), near),
        TlsAcceptor::from(Arc::new(server)).accept(far)
    );
    client.is_ok() && server.is_ok()
}

#[tokio::test]
async fn a_certificate_in_the_store_is_of_no_use_without_its_key() {
    let (alice, thief) = (issue("a", Kind::NoCa, None), issue("a", Kind::NoCa, None));
    for version in [&TLS12, &TLS13] {
        assert!(handshake(version, &alice, [&alice, &alice]).await);
        assert!(!handshake(version, &alice, [&thief, &alice]).await);
        assert!(!handshake(version, &alice, [&alice, &thief]).await);
    }
}

fn any_kind() -> impl Strategy<Value = Kind> {
    prop_oneof![
        3 => Just(Kind::Ca),
        4 => (0..3_u8).prop_map(Kind::CaWithPathLength),
        1 => Just(Kind::CaWithoutKeyCertSign),
        1 => Just(Kind::NoCa),
        1 => Just(Kind::NoConstraints),
        1 => Just(Kind::OnlyKeyCertSign),
        1 => Just(Kind::Version1),
    ]
}

proptest! {
    #[test]
    fn no_change_of_a_certificate_is_accepted(
        is_version_1 in any::<bool>(),
        index in any::<prop::sample::Index>(),
        bits in 1..=u8::MAX,
    ) {
        let ca = issue("ca", Kind::Ca, None);
        let kind = if is_version_1 { Kind::Version1 } else { Kind::NoCa };
        let mut alice = issue("alice", kind, Some(&ca));
        let mut der = alice.der.to_vec();
        *index.get_mut(&mut der) ^= bits;
        alice.der = der.into();
        prop_assert_eq!(accepts(&store(&[&ca]), &[&alice]), NEITHER);
    }

    /// Each certificate signs the next one, and the last one signs the peer's.
    #[test]
    fn a_chain_is_accepted_exactly_if_all_its_issuers_may_issue(
        issuers in prop::collection::vec((any_kind(), any::<bool>()), 1..5)
    ) {
        let mut chain: Vec<Holder> = Vec::new();
        for (index, (kind, _)) in issuers.iter().enumerate() {
            chain.push(issue(&format!("issuer {index}"), *kind, chain.last()));
        }
        chain.push(issue("peer", Kind::NoCa, chain.last()));
        let may_issue = |index: usize, is_anchor: bool| match issuers[index].0 {
            Kind::Ca => true,
            Kind::CaWithPathLength(length) => issuers.len() - index - 1 <= usize::from(length),
            Kind::Version1 => index == 0 && is_anchor,
            _ => false,
        };
        let trusted: Vec<usize> = (0..issuers.len()).filter(|index| issuers[*index].1).collect();
        let expected = trusted.iter().any(|&anchor| {
            (anchor..issuers.len()).all(|index| may_issue(index, index == anchor))
        });
        let store = store(&trusted.iter().map(|index| &chain[*index]).collect::<Vec<_>>());
        let sent: Vec<&Holder> = chain.iter().rev().collect();
        prop_assert_eq!(accepts(&store, &sent), (expected, expected));
    }
}
