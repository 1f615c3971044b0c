//! The fuzz target for certificates, their stores, the rules that map their subjects, and the files
//! that configure them.

use std::sync::Arc;

use chronik_base::io::keystore::{self, Passwords};
use chronik_base::io::net::tls::trust::{ClientVerifier, TrustStore};
use chronik_base::io::properties;
use chronik_base::security::distinguished_name;
use chronik_base::security::jaas::JaasConfig;
use chronik_base::security::principal_mapper::SslPrincipalMapper;
use rustls::pki_types::{CertificateDer, UnixTime};
use rustls::server::danger::ClientCertVerifier as _;

use super::seeds::Seed;

/// The first byte chooses: a store, the subject of a certificate, a client's certificate, a properties
/// file, or mapping rules followed by a line with a subject.
pub fn certificate(data: &[u8]) {
    match data.split_first() {
        Some((0, file)) => {
            drop(keystore::key_with_chain(file, &Passwords::default()));
            drop(keystore::trusted_certificates(file, None));
        }
        Some((3, der)) => {
            let der = CertificateDer::from(der.to_vec());
            for trusted in [der.clone(), with_subject(&[]).into()] {
                let verifier = ClientVerifier {
                    trust: Arc::new(TrustStore::new(vec![trusted])),
                    required: true,
                };
                let now = UnixTime::since_unix_epoch(std::time::Duration::from_hours(525_960));
                drop(verifier.verify_client_cert(&der, std::slice::from_ref(&der), now));
            }
        }
        Some((4, file)) => {
            for property in properties::parse(&properties::decode(file)).unwrap_or_default() {
                drop(property.value().map(|it| it.parse::<JaasConfig>()));
            }
        }
        Some((1, subject)) => drop(distinguished_name::subject(&with_subject(subject))),
        Some((_, text)) => {
            let text = String::from_utf8_lossy(text);
            let (rules, subject) = text.split_once('\n').unwrap_or((&text, ""));
            if let Ok(mapper) = rules.parse::<SslPrincipalMapper>() {
                mapper.user_name(subject);
            }
        }
        None => {}
    }
}

/// A value in DER. Longer content is cut off.
fn der(tag: u8, content: &[u8]) -> Vec<u8> {
    let content = &content[..content.len().min(0xffff)];
    let header = match (content.len() as u16).to_be_bytes() {
        [0, len @ ..0x80] => vec![tag, len],
        [0, len] => vec![tag, 0x81, len],
        [high, low] => vec![tag, 0x82, high, low],
    };
    [&header, content].concat()
}

/// A certificate that is well-formed around the content of its subject.
fn with_subject(subject: &[u8]) -> Vec<u8> {
    let sequence = |parts: &[&[u8]]| der(0x30, &parts.concat());
    let (ed25519, bits) = (sequence(&[&der(6, &[43, 101, 112])]), der(3, &[0, 1]));
    let time = der(0x17, b"300101000000Z");
    let signed = sequence(&[
        &der(2, &[1]),
        &ed25519,
        &sequence(&[]),
        &sequence(&[&time, &time]),
        &sequence(&[subject]),
        &sequence(&[&ed25519, &bits]),
    ]);
    sequence(&[&signed, &ed25519, &bits])
}

/// A JKS store with one key entry, whose key and checksum are zeros.
fn jks(certificate: &[u8]) -> Vec<u8> {
    let with_length = |bytes: &[u8]| [&(bytes.len() as u32).to_be_bytes(), bytes].concat();
    let algorithm = der(0x30, &der(6, &[43, 6, 1, 4, 1, 42, 2, 17, 1, 1]));
    let key = der(0x30, &[algorithm, der(4, &[0; 60])].concat());
    let store = [
        &b"\xfe\xed\xfe\xed\0\0\0\x02\0\0\0\x01\0\0\0\x01\0\x01a\0\0\0\0\0\0\0\0"[..],
        &with_length(&key),
        b"\0\0\0\x01\0\x05X.509",
        &with_length(certificate),
        &[0; 20],
    ]
    .concat();
    assert!(keystore::trusted_certificates(&store, None).is_ok());
    store
}

/// A PKCS#12 store with one certificate, without encryption and checksum.
fn pkcs12(certificate: &[u8]) -> Vec<u8> {
    let typed = |kind: &[u8], content: &[u8]| {
        let kind = der(6, &[&[42, 134, 72, 134, 247, 13, 1], kind].concat());
        der(0x30, &[kind, der(0xa0, content)].concat())
    };
    let list_of = |item: &[u8]| typed(&[7, 1], &der(4, &der(0x30, item)));
    let bag = typed(&[12, 10, 1, 3], &typed(&[9, 22, 1], &der(4, certificate)));
    let store = der(0x30, &[der(2, &[3]), list_of(&list_of(&bag))].concat());
    assert!(keystore::trusted_certificates(&store, None).is_ok());
    store
}

pub(crate) fn seeds() -> Vec<Seed> {
    let common_name = [der(6, &[85, 4, 3]), der(0x0c, b" a,b")].concat();
    let subject = der(0x31, &der(0x30, &common_name));
    assert!(distinguished_name::subject(&with_subject(&subject)).is_some());
    let certificate = with_subject(&subject);
    let inputs: [(&str, u8, &[u8]); 7] = [
        ("jks", 0, &jks(&certificate)),
        ("pkcs12", 0, &pkcs12(&certificate)),
        ("client", 3, &certificate),
        (
            "properties",
            4,
            b"# a\r\nb : M required /* c */ d='\\u00e4' \\\n e=f; // g",
        ),
        (
            "pem",
            0,
            b"-----BEGIN CERTIFICATE-----\nAAAA\n-----END CERTIFICATE-----\n",
        ),
        ("subject", 1, &subject),
        (
            "rules",
            2,
            b"RULE:^CN=(.*?),O=(.*)$/$1@\\/$2/L,DEFAULT\nCN=a,O=b",
        ),
    ];
    let seeds = inputs.map(|(name, choice, bytes)| Seed {
        target: "certificate",
        name: name.to_owned(),
        bytes: [&[choice], bytes].concat(),
    });
    seeds.into()
}
