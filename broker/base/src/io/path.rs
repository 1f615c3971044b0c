//! Paths that people give. A common mistake is to give a file's content instead, such as a private
//! key, which an error would then quote.

/// The reason for an error whose path must not be shown.
const IS_CONTENT: &str =
    "it must be the path of a file or directory, but it looks like a file's content";

/// Fails if `text` is rather a file's content than a path. The error does not quote it.
pub fn check(text: &str) -> Result<(), &'static str> {
    if text.trim().contains('\n') || looks_secret(text) {
        return Err(IS_CONTENT);
    }
    Ok(())
}

/// Whether a text looks like a key, a key store, a token, or settings with a password.
pub fn looks_secret(text: &str) -> bool {
    const MARKS: [&str; 4] = ["-----begin", "private key-----", "password=", "secret="];
    // How DER, PEM and JSON begin in base64.
    const STARTS: [&str; 3] = ["M", "LS0t", "eyJ"];
    let lower_case = text.to_ascii_lowercase();
    if MARKS.iter().any(|mark| lower_case.contains(mark)) {
        return true;
    }
    let text: String = text.replace("\\n", "").split_whitespace().collect();
    let has_only = |others: &[u8]| {
        let mut bytes = text.bytes();
        bytes.all(|it| it.is_ascii_alphanumeric() || others.contains(&it))
    };
    let min_length = if STARTS.iter().any(|it| text.starts_with(it)) {
        64
    } else {
        256
    };
    let is_token = text.starts_with("eyJ") && has_only(b"-_.");
    text.len() >= min_length && (has_only(b"+/=") || is_token)
}

#[cfg(test)]
mod tests {
    use base64::Engine as _;
    use base64::engine::general_purpose::STANDARD;

    use super::*;

    #[test]
    fn content_is_recognized_in_its_usual_encodings() {
        for algorithm in [&rcgen::PKCS_ED25519, &rcgen::PKCS_ECDSA_P256_SHA256] {
            let key = rcgen::KeyPair::generate_for(algorithm).unwrap();
            let pem = key.serialize_pem();
            let body: Vec<&str> = pem.lines().filter(|it| !it.starts_with('-')).collect();
            for content in [
                pem.clone(),
                pem.replace('\n', " "),
                pem.replace('\n', "\\n"),
                pem[10..].replace('\n', ""),
                STANDARD.encode(&pem),
                STANDARD.encode(format!("Bag Attributes{}\n{pem}", " ".repeat(80))),
                body.concat(),
                body.join(" "),
                format!("eyJhbGciOiJSUzI1NiJ9.{}.a-_", "b".repeat(64)),
                "sasl.password=a".to_owned(),
                "a: 1\nb: 2".to_owned(),
            ] {
                assert_eq!(check(&content), Err(IS_CONTENT), "{content}");
            }
        }
    }

    #[test]
    fn paths_are_accepted() {
        let long = "/var/lib/kubelet/pods/0123456789abcdef".repeat(4);
        for path in [
            "key",
            "My Keys/private key.pem",
            "/run/secrets/password\n",
            &long,
        ] {
            assert_eq!(check(path), Ok(()), "{path}");
        }
    }
}
