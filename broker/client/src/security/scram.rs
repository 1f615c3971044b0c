//! The client's messages of SCRAM (RFC 5802).

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use chronik_base::security::scram::{ITERATIONS, ScramCredential, ScramMechanism};
use subtle::ConstantTimeEq as _;

/// No channel binding, and no other identity to act as.
const GS2_HEADER: &str = "n,,";

/// A login after its first message.
pub(crate) struct ScramLogin {
    mechanism: ScramMechanism,
    nonce: String,
    first_bare: String,
}

/// The signature with which the broker proves that it has the user's credential.
pub(crate) struct ServerSignature(Vec<u8>);

impl ScramLogin {
    /// `nonce` is random, printable, and has no comma.
    pub(super) fn new(mechanism: ScramMechanism, user: &str, nonce: String) -> Self {
        let user = user.replace('=', "=3D").replace(',', "=2C");
        Self {
            mechanism,
            first_bare: format!("n={user},r={nonce}"),
            nonce,
        }
    }

    pub(super) fn first_message(&self) -> String {
        format!("{GS2_HEADER}{}", self.first_bare)
    }

    /// The answer to the broker's first message. Takes milliseconds.
    pub(super) fn final_message(
        &self,
        password: &str,
        server_first: &[u8],
    ) -> Result<(String, ServerSignature), String> {
        let malformed = || "the broker's first SCRAM message is malformed".to_owned();
        let server_first = std::str::from_utf8(server_first).map_err(|_| malformed())?;
        let (nonce, salt, iterations) = parse_server_first(server_first).ok_or_else(malformed)?;
        if !nonce.starts_with(&self.nonce) || nonce.len() == self.nonce.len() {
            return Err("the broker's SCRAM nonce does not continue the client's".to_owned());
        }
        // With fewer iterations, a false broker could find the password from the proof more easily.
        if !ITERATIONS.contains(&iterations) {
            let (min, max) = ITERATIONS.into_inner();
            return Err(format!(
                "the broker asks for {iterations} SCRAM iterations, but they must be {min} to {max}"
            ));
        }
        let mechanism = self.mechanism;
        let salted = mechanism.salted_password(password.as_bytes(), &salt, iterations);
        let keys = ScramCredential::from_salted_password(mechanism, &salted, salt, iterations);
        let without_proof = format!("c={},r={nonce}", STANDARD.encode(GS2_HEADER));
        let signed = format!("{},{server_first},{without_proof}", self.first_bare);
        let signature = mechanism.hmac(&keys.stored_key, signed.as_bytes());
        let key = mechanism.client_key(&salted);
        let proof: Vec<u8> = key
            .iter()
            .zip(signature)
            .map(|(key, signature)| key ^ signature)
            .collect();
        Ok((
            format!("{without_proof},p={}", STANDARD.encode(proof)),
            ServerSignature(mechanism.hmac(&keys.server_key, signed.as_bytes())),
        ))
    }
}

/// The nonce, the salt and the iterations. Extensions may follow them.
fn parse_server_first(message: &str) -> Option<(&str, Vec<u8>, u32)> {
    let mut fields = message.split(',');
    let nonce = fields.next()?.strip_prefix("r=")?;
    let salt = STANDARD.decode(fields.next()?.strip_prefix("s=")?).ok()?;
    Some((
        nonce,
        salt,
        fields.next()?.strip_prefix("i=")?.parse().ok()?,
    ))
}

impl ServerSignature {
    /// Checks the broker's last message.
    pub(super) fn verify(&self, server_final: &[u8]) -> Result<(), String> {
        let message = String::from_utf8_lossy(server_final);
        let field = message.split(',').next().unwrap_or_default();
        if let Some(error) = field.strip_prefix("e=") {
            return Err(format!("the broker reports {error:?}"));
        }
        let signature = field
            .strip_prefix("v=")
            .and_then(|it| STANDARD.decode(it).ok());
        if signature.is_some_and(|signature| signature.ct_eq(&self.0).into()) {
            Ok(())
        } else {
            Err("the broker's SCRAM signature is wrong, so it does not have the user's credential; is this the right server?".to_owned())
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn login(user: &str) -> ScramLogin {
        ScramLogin::new(
            ScramMechanism::Sha256,
            user,
            "rOprNGfwEbeRWgbNEkqO".to_owned(),
        )
    }

    /// The values are the test vector of RFC 7677.
    #[test]
    fn the_proof_and_the_signature_are_those_of_the_standard() {
        let nonce = "rOprNGfwEbeRWgbNEkqO%hvYDpWUa2RaTCAfuxFIlj)hNlF$k0";
        let server_first = format!("r={nonce},s=W22ZaJ0SNY7soEsUEjb6gQ==,i=4096");
        let (message, signature) = login("user")
            .final_message("pencil", server_first.as_bytes())
            .unwrap();
        assert_eq!(
            message,
            format!("c=biws,r={nonce},p=dHzbZapWIk4jUhN+Ute9ytag9zjfMHgsqmmiz7AndVQ=")
        );
        assert_eq!(
            signature.verify(b"v=6rriTRBi23WpRR/wtup+mMhUZUn/dB5nLTJRsjl95G4="),
            Ok(())
        );
        for wrong in [
            "v=7rriTRBi23WpRR/wtup+mMhUZUn/dB5nLTJRsjl95G4=",
            "v=",
            "",
            "e=invalid-proof",
        ] {
            assert!(signature.verify(wrong.as_bytes()).is_err(), "{wrong}");
        }
    }

    #[test]
    fn a_name_is_escaped() {
        assert!(
            login("a=b,c")
                .first_message()
                .starts_with("n,,n=a=3Db=2Cc,r=")
        );
    }

    #[test]
    fn a_weak_or_foreign_challenge_gets_no_proof() {
        for challenge in [
            "r=rOprNGfwEbeRWgbNEkqOx,s=AAAA,i=1",
            "r=rOprNGfwEbeRWgbNEkqOx,s=AAAA,i=4000000000",
            "r=rOprNGfwEbeRWgbNEkqO,s=AAAA,i=4096",
            "r=other,s=AAAA,i=4096",
            "m=x,r=rOprNGfwEbeRWgbNEkqOx,s=AAAA,i=4096",
            "",
        ] {
            assert!(
                login("user")
                    .final_message("pencil", challenge.as_bytes())
                    .is_err(),
                "{challenge}"
            );
        }
    }
}
