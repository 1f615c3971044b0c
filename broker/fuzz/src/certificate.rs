//! The fuzz target for certificates, their PEM files, and the rules that map their subjects.

use chronik_base::io::pem;
use chronik_base::security::distinguished_name;
use chronik_base::security::principal_mapper::SslPrincipalMapper;

use super::seeds::Seed;

/// The first byte chooses: a PEM file, the subject of a certificate, or mapping rules followed by
/// a line with a subject.
pub fn certificate(data: &[u8]) {
    match data.split_first() {
        Some((0, file)) => drop((pem::certificates(file), pem::private_key(file))),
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

pub(crate) fn seeds() -> Vec<Seed> {
    let common_name = [der(6, &[85, 4, 3]), der(0x0c, b" a,b")].concat();
    let subject = der(0x31, &der(0x30, &common_name));
    assert!(distinguished_name::subject(&with_subject(&subject)).is_some());
    let inputs: [(&str, u8, &[u8]); 3] = [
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
