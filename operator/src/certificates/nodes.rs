//! The certificates of the nodes and of the operator. A certificate is kept until it is due for
//! renewal, or the CA changes.

use jiff::Timestamp;

use super::authority::ClusterCa;
use super::certificate::{self, CertificateError, CertifiedKey, Subject};
use super::{CA, CERTIFICATE, KEY, SecretData, tls_server_name};

/// Returns `current` if it has this URI and needs no renewal. Otherwise issues a new certificate.
fn keep_or_issue(
    ca: &ClusterCa,
    uri: &str,
    host_name: Option<&str>,
    current: Option<CertifiedKey>,
    now: Timestamp,
) -> Result<CertifiedKey, CertificateError> {
    let issuer = ca.issuer();
    let is_usable = |current: &CertifiedKey| {
        let parsed = current.if_current(&issuer, now);
        parsed.is_some_and(|it| it.uris == [uri])
    };
    match current.filter(is_usable) {
        Some(current) => Ok(current),
        None => certificate::issue(&issuer, &Subject::Peer { uri, host_name }, now),
    }
}

/// The data that a pool's Secret should have: the trusted CAs, and `POD.crt` and `POD.key` for each
/// pod. `pods` has the pods' names and node ids, `secret` the current data.
pub fn node_certificates(
    ca: &ClusterCa,
    cluster_id: &str,
    pods: &[(String, i32)],
    secret: Option<&SecretData>,
    now: Timestamp,
) -> Result<SecretData, CertificateError> {
    let mut data = SecretData::from([(CA.to_owned(), ca.trust_bundle())]);
    for (pod, node) in pods {
        let (certificate, key) = (format!("{pod}.crt"), format!("{pod}.key"));
        let uri = format!("chronik://{cluster_id}/node/{node}");
        let host_name = tls_server_name(cluster_id, *node);
        let current = secret.and_then(|data| CertifiedKey::read(data, &certificate, &key));
        let issued = keep_or_issue(ca, &uri, Some(&host_name), current, now)?;
        data.insert(certificate, issued.certificate);
        data.insert(key, issued.key);
    }
    Ok(data)
}

/// The data that the Secret with the operator's certificate should have. `secret` has the current
/// data.
pub fn operator_certificate(
    ca: &ClusterCa,
    cluster_id: &str,
    secret: Option<&SecretData>,
    now: Timestamp,
) -> Result<SecretData, CertificateError> {
    let uri = format!("chronik://{cluster_id}/operator");
    let current = secret.and_then(|data| CertifiedKey::read(data, CERTIFICATE, KEY));
    let issued = keep_or_issue(ca, &uri, None, current, now)?;
    Ok(SecretData::from([
        (CA.to_owned(), ca.trust_bundle()),
        (CERTIFICATE.to_owned(), issued.certificate),
        (KEY.to_owned(), issued.key),
    ]))
}
