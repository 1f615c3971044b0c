//! The identity in a certificate: a URI in its subject alternative names,
//! `chronik://CLUSTER/node/ID` for a node and `chronik://CLUSTER/operator` for the operator. Host
//! names are not checked, because a node may run on any host.

use std::fmt;

use rustls::pki_types::CertificateDer;
use x509_parser::certificate::X509Certificate;
use x509_parser::extensions::GeneralName;
use x509_parser::prelude::FromDer;

use crate::io::net::PeerIdentity;

const SCHEME: &str = "chronik://";

/// Why a certificate contains no identity.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum IdentityError {
    /// The certificate is not valid X.509.
    #[error("the certificate can't be read: {0}")]
    Unreadable(String),
    /// No subject alternative name is a `chronik://` URI.
    #[error(
        "the certificate has no name of the form {SCHEME}CLUSTER/node/ID or {SCHEME}CLUSTER/operator"
    )]
    Missing,
    /// Several subject alternative names are `chronik://` URIs.
    #[error("the certificate has more than one {SCHEME} name")]
    Ambiguous,
    /// The `chronik://` URI has another form.
    #[error(
        "the certificate's name {0} is not of the form {SCHEME}CLUSTER/node/ID or {SCHEME}CLUSTER/operator"
    )]
    Malformed(String),
}

/// Reads the identity in a certificate. The caller must have verified the certificate's signature.
pub(super) fn identity(certificate: &CertificateDer<'_>) -> Result<PeerIdentity, IdentityError> {
    let unreadable = |why: &dyn fmt::Display| IdentityError::Unreadable(why.to_string());
    let (_, certificate) =
        X509Certificate::from_der(certificate).map_err(|why| unreadable(&why))?;
    let names = certificate
        .subject_alternative_name()
        .map_err(|why| unreadable(&why))?;
    let uris = names
        .iter()
        .flat_map(|names| &names.value.general_names)
        .filter_map(|name| match name {
            GeneralName::URI(uri) => Some(*uri),
            _ => None,
        });
    let mut ours = uris.filter(|uri| uri.starts_with(SCHEME));
    let uri = ours.next().ok_or(IdentityError::Missing)?;
    if ours.next().is_some() {
        return Err(IdentityError::Ambiguous);
    }
    parse(uri).ok_or_else(|| IdentityError::Malformed(uri.to_owned()))
}

fn parse(uri: &str) -> Option<PeerIdentity> {
    let mut parts = uri.strip_prefix(SCHEME)?.split('/');
    let (cluster, kind, id, end) = (parts.next()?, parts.next()?, parts.next(), parts.next());
    if cluster.is_empty() || end.is_some() {
        return None;
    }
    let node = match (kind, id) {
        ("operator", None) => None,
        // Each number has exactly one valid form: without a sign or leading zeros.
        ("node", Some(id)) => Some(
            id.parse::<i32>()
                .ok()
                .filter(|node| *node >= 0 && node.to_string() == id)?,
        ),
        _ => return None,
    };
    Some(PeerIdentity {
        cluster: cluster.to_owned(),
        node,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_of_nodes_and_operators() {
        let name = |cluster: &str, node| {
            Some(PeerIdentity {
                cluster: cluster.to_owned(),
                node,
            })
        };
        for (uri, expected) in [
            ("chronik://c1/node/3", name("c1", Some(3))),
            ("chronik://c1/node/0", name("c1", Some(0))),
            ("chronik://c1/operator", name("c1", None)),
            ("chronik://c1/node/-1", None),
            ("chronik://c1/node/+1", None),
            ("chronik://c1/node/01", None),
            ("chronik://c1/node/2147483648", None),
            ("chronik://c1/node", None),
            ("chronik://c1/node/3/", None),
            ("chronik://c1/operator/3", None),
            ("chronik:///node/3", None),
            ("chronik://c1/admin", None),
        ] {
            assert_eq!(parse(uri), expected, "{uri}");
        }
    }

    #[test]
    fn what_is_no_certificate_names_nobody() {
        assert!(matches!(
            identity(&CertificateDer::from_slice(b"nonsense")),
            Err(IdentityError::Unreadable(_))
        ));
    }
}
