//! Reads certificates and private keys in PEM format.

use rustls::pki_types::pem::{self, PemObject as _};
use rustls::pki_types::{CertificateDer, PrivateKeyDer, PrivatePkcs8KeyDer};

use super::text::decode_text;

/// Why a certificate or a key can't be read.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum PemError {
    #[error("the private key is encrypted")]
    EncryptedKey,
    #[error("no certificate in it")]
    NoCertificate,
    #[error("no private key in it")]
    NoKey,
    #[error("it is not valid PEM: {0}")]
    Malformed(String),
    #[error("certificate {0} in it is not valid X.509")]
    NotX509(usize),
}

/// Returns all certificates, in their order. There is at least one.
pub fn certificates(bytes: &[u8]) -> Result<Vec<CertificateDer<'static>>, PemError> {
    let all = CertificateDer::pem_slice_iter(normalize(bytes).as_bytes())
        .collect::<Result<Vec<_>, _>>()
        .map_err(malformed)?;
    if all.is_empty() {
        return Err(PemError::NoCertificate);
    }
    Ok(all)
}

/// Returns the first private key: PKCS#8, PKCS#1 or SEC1.
pub fn private_key(bytes: &[u8]) -> Result<PrivateKeyDer<'static>, PemError> {
    let text = normalize(bytes);
    if text.contains("BEGIN ENCRYPTED PRIVATE KEY") || text.contains("Proc-Type: 4,ENCRYPTED") {
        return Err(PemError::EncryptedKey);
    }
    PrivateKeyDer::from_pem_slice(text.as_bytes()).map_err(|error| match error {
        pem::Error::NoItemsFound => PemError::NoKey,
        other => malformed(other),
    })
}

/// Returns the DER of the first encrypted PKCS#8 key, if there is one.
pub(super) fn encrypted_pkcs8_key(bytes: &[u8]) -> Result<Option<Vec<u8>>, PemError> {
    let text = normalize(bytes);
    let Some(start) = text.find("-----BEGIN ENCRYPTED PRIVATE KEY") else {
        return Ok(None);
    };
    // The library skips sections whose label it does not know.
    let text = text[start..].replace(" ENCRYPTED PRIVATE KEY", " PRIVATE KEY");
    let key = PrivatePkcs8KeyDer::from_pem_slice(text.as_bytes()).map_err(malformed)?;
    Ok(Some(key.secret_pkcs8_der().to_vec()))
}

/// The library's errors quote lines, which may be parts of a key.
fn malformed(error: pem::Error) -> PemError {
    PemError::Malformed(match error {
        pem::Error::MissingSectionEnd { .. } => "an END line is missing".to_owned(),
        pem::Error::IllegalSectionStart { .. } => "a BEGIN line is damaged".to_owned(),
        _ => "the text between BEGIN and END is not base64".to_owned(),
    })
}

/// Returns the text with each BEGIN and END mark on a line of its own. In a properties file or a
/// variable, PEM is often one line with spaces or `\n` in it.
fn normalize(bytes: &[u8]) -> String {
    // Comments around the sections may have any encoding.
    let text = decode_text(bytes).unwrap_or_else(|_| String::from_utf8_lossy(bytes).into_owned());
    let mut lines = String::with_capacity(text.len());
    for part in text.replace("\\n", "\n").split("-----") {
        if part.starts_with("BEGIN ") || part.starts_with("END ") {
            lines.extend(["\n-----", part, "-----\n"]);
        } else {
            lines.push_str(part.trim());
        }
    }
    lines
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn pem_is_read_however_it_was_saved() {
        let made = rcgen::generate_simple_self_signed(["a".to_owned()]).unwrap();
        let text = format!("{}{}", made.signing_key.serialize_pem(), made.cert.pem());
        let utf16 = format!("\u{feff}{text}");
        let utf16: Vec<u8> = utf16.encode_utf16().flat_map(u16::to_le_bytes).collect();
        for saved in [
            text.clone().into_bytes(),
            text.replace('\n', "\r\n").into_bytes(),
            text.replace('\n', " ").into_bytes(),
            text.replace('\n', "").into_bytes(),
            text.replace('\n', "\\n").into_bytes(),
            text.replace('\n', "\n    ").into_bytes(),
            format!("\u{feff}{text}").into_bytes(),
            [b"Bag Attributes\n  name: \xe4\n", text.as_bytes()].concat(),
            utf16,
        ] {
            assert_eq!(certificates(&saved), Ok(vec![made.cert.der().clone()]));
            let key = private_key(&saved).unwrap();
            assert_eq!(key.secret_der(), made.signing_key.serialize_der());
        }
    }

    #[test]
    fn the_cause_of_a_missing_key_is_named() {
        let encrypted =
            "-----BEGIN ENCRYPTED PRIVATE KEY-----\nAA==\n-----END ENCRYPTED PRIVATE KEY-----";
        for (bytes, error) in [
            (encrypted.as_bytes(), PemError::EncryptedKey),
            (b"", PemError::NoKey),
            (
                b"-----BEGIN PRIVATE KEY-----\nAA==",
                PemError::Malformed("an END line is missing".to_owned()),
            ),
        ] {
            assert_eq!(private_key(bytes).unwrap_err(), error);
        }
    }

    proptest! {
        #[test]
        fn no_text_causes_a_panic(text in "(-----|BEGIN |END |CERTIFICATE|PRIVATE KEY|\n|\\PC{0,4}){0,12}") {
            drop((certificates(text.as_bytes()), private_key(text.as_bytes())));
        }
    }
}
