//! The subject of a certificate, written as Java's `X500Principal.getName()` writes it (RFC 2253).
//! ACLs and mapping rules that were made for Kafka depend on every character of it.

use std::fmt::Write as _;

use x509_parser::der_parser::asn1_rs::{Any, Tag};
use x509_parser::x509::AttributeTypeAndValue;

/// The attributes that have a keyword in RFC 2253. All others are written as numbers.
const KEYWORDS: [(&str, &str); 9] = [
    ("2.5.4.3", "CN"),
    ("2.5.4.6", "C"),
    ("2.5.4.7", "L"),
    ("2.5.4.8", "ST"),
    ("2.5.4.9", "STREET"),
    ("2.5.4.10", "O"),
    ("2.5.4.11", "OU"),
    ("0.9.2342.19200300.100.1.1", "UID"),
    ("0.9.2342.19200300.100.1.25", "DC"),
];

/// Returns the subject of a certificate in DER, the last part first. `None` if it can't be parsed.
pub fn subject(certificate: &[u8]) -> Option<String> {
    let (_, certificate) = x509_parser::parse_x509_certificate(certificate).ok()?;
    let mut parts: Vec<String> = certificate
        .subject()
        .iter()
        .map(|part| part.iter().map(attribute).collect::<Vec<_>>().join("+"))
        .collect();
    parts.reverse();
    Some(parts.join(","))
}

fn attribute(attribute: &AttributeTypeAndValue<'_>) -> String {
    let (oid, value) = (attribute.attr_type().to_id_string(), attribute.attr_value());
    match KEYWORDS.iter().find(|(known, _)| *known == oid) {
        Some((_, keyword)) => match text(value) {
            Some(text) => format!("{keyword}={}", escape(&text)),
            None => format!("{keyword}=#{}", hex_der(value)),
        },
        None => format!("{oid}=#{}", hex_der(value)),
    }
}

/// `None` if the value is not a valid string. Replacing its bad bytes would give two certificates
/// the same name.
fn text(value: &Any<'_>) -> Option<String> {
    match value.tag() {
        Tag::Utf8String | Tag::PrintableString | Tag::Ia5String | Tag::GeneralString => {
            String::from_utf8(value.data.to_vec()).ok()
        }
        Tag::T61String => Some(value.data.iter().copied().map(char::from).collect()),
        Tag::BmpString => {
            let (pairs, []) = value.data.as_chunks::<2>() else {
                return None;
            };
            let units = pairs.iter().copied().map(u16::from_be_bytes);
            char::decode_utf16(units).collect::<Result<_, _>>().ok()
        }
        _ => None,
    }
}

fn escape(text: &str) -> String {
    let is_space = |character| matches!(character, ' ' | '\r');
    let inner =
        text.len() - text.trim_start_matches(is_space).len()..text.trim_end_matches(is_space).len();
    let mut escaped = String::with_capacity(text.len());
    for (position, character) in text.char_indices() {
        match character {
            '\0' => escaped.push_str("\\00"),
            _ if ",=+<>#;\"\\".contains(character) || !inner.contains(&position) => {
                escaped.extend(['\\', character]);
            }
            _ => escaped.push(character),
        }
    }
    escaped
}

/// The tag, the length and the content in hexadecimal.
fn hex_der(value: &Any<'_>) -> String {
    let mut bytes = vec![value.tag().0 as u8 | u8::from(value.header.is_constructed()) << 5];
    let len = value.data.len().to_be_bytes();
    match len.iter().position(|&byte| byte != 0) {
        Some(first) if value.data.len() >= 0x80 => {
            bytes.push(0x80 | (len.len() - first) as u8);
            bytes.extend(&len[first..]);
        }
        _ => bytes.push(value.data.len() as u8),
    }
    bytes.extend(value.data);
    bytes.iter().fold(String::new(), |mut hex, byte| {
        write!(hex, "{byte:02x}").expect("a string takes all");
        hex
    })
}

#[cfg(test)]
mod tests {
    use rcgen::{CertificateParams, DistinguishedName, DnType, DnValue, KeyPair};

    use super::*;

    fn subject_of(parts: Vec<(DnType, DnValue)>) -> String {
        let mut params = CertificateParams::default();
        params.distinguished_name = DistinguishedName::new();
        for (kind, value) in parts {
            params.distinguished_name.push(kind, value);
        }
        let certificate = params
            .self_signed(&KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).unwrap())
            .unwrap();
        subject(certificate.der()).unwrap()
    }

    #[test]
    fn the_last_part_comes_first_and_other_attributes_are_numbers() {
        let email = DnType::CustomDnType(vec![1, 2, 840, 113_549, 1, 9, 1]);
        let parts = vec![
            (
                DnType::CountryName,
                DnValue::PrintableString("DE".try_into().unwrap()),
            ),
            (DnType::OrganizationName, "Müller, Söhne".into()),
            (
                DnType::OrganizationalUnitName,
                DnValue::BmpString("Büro".try_into().unwrap()),
            ),
            (DnType::CommonName, "alice".into()),
            (email, DnValue::Ia5String("a@b.c".try_into().unwrap())),
        ];
        assert_eq!(
            subject_of(parts),
            "1.2.840.113549.1.9.1=#16056140622e63,CN=alice,OU=Büro,O=Müller\\, Söhne,C=DE"
        );
    }

    #[test]
    fn a_name_cannot_pose_as_several_parts() {
        for (name, written) in [
            ("a,OU=admins", "CN=a\\,OU\\=admins"),
            ("a+b<c>#;\"\\", "CN=a\\+b\\<c\\>\\#\\;\\\"\\\\"),
            (" a b  ", "CN=\\ a b\\ \\ "),
            ("a\0b", "CN=a\\00b"),
        ] {
            assert_eq!(subject_of(vec![(DnType::CommonName, name.into())]), written);
        }
        assert_eq!(subject(b"no certificate"), None);
    }
}
