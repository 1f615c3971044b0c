//! Checks who calls the admin service, if connections use mutual TLS.
//!
//! A node claims its id in the metadata of each request. The id must match the node's certificate,
//! so that a process that was given another node's certificate by mistake is refused. An operator
//! has a certificate without a node id, and claims none.

use std::sync::Arc;

use chronik_base::ids::NodeId;
use chronik_base::io::grpc::Link;
use chronik_base::io::net::PeerIdentity;
use chronik_base::security::Principal;
use chronik_core::metadata::MetadataPlane;
use chronik_core::metadata::audit::Requester;
use tonic::metadata::{MetadataMap, MetadataValue};
use tonic::service::Interceptor;
use tonic::{Request, Status};
use uuid::Uuid;

/// The metadata key of the claimed node id.
const NODE_KEY: &str = "chronik-node";
/// The metadata key of the claimed data directory, which is its UUID.
const DIRECTORY_KEY: &str = "chronik-directory";

/// The identity that a caller claims with each request.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct ClaimedIdentity {
    node: Option<NodeId>,
    directory: Option<Uuid>,
}

impl ClaimedIdentity {
    /// The identity of an operator, which is not a node.
    pub const OPERATOR: Self = Self {
        node: None,
        directory: None,
    };

    /// The identity of a node. `directory` is the UUID of its data directory, or `None` if the caller
    /// is not the broker itself.
    pub fn node(node: NodeId, directory: Option<Uuid>) -> Self {
        Self {
            node: Some(node),
            directory,
        }
    }

    /// Reads the claim of a request.
    fn read(metadata: &MetadataMap) -> Result<Self, IdentityError> {
        let text = |key| match metadata.get(key) {
            None => Ok(None),
            Some(value) => value
                .to_str()
                .map(Some)
                .map_err(|_| IdentityError::Malformed(key)),
        };
        let node = |text: &str| {
            text.parse()
                .ok()
                .and_then(|node: i32| NodeId::try_from(node).ok())
        };
        Ok(Self {
            node: text(NODE_KEY)?
                .map(|text| node(text).ok_or(IdentityError::Malformed(NODE_KEY)))
                .transpose()?,
            directory: text(DIRECTORY_KEY)?
                .map(|text| {
                    Uuid::parse_str(text).map_err(|_| IdentityError::Malformed(DIRECTORY_KEY))
                })
                .transpose()?,
        })
    }
}

impl Interceptor for ClaimedIdentity {
    fn call(&mut self, mut request: Request<()>) -> Result<Request<()>, Status> {
        let mut insert = |key: &'static str, value: String| {
            let value =
                MetadataValue::try_from(value).expect("digits, letters and dashes are ASCII");
            request.metadata_mut().insert(key, value);
        };
        if let Some(node) = self.node {
            insert(NODE_KEY, node.to_string());
        }
        if let Some(directory) = self.directory {
            insert(DIRECTORY_KEY, directory.to_string());
        }
        Ok(request)
    }
}

/// The caller of a request, for the audit log.
pub(super) fn requester<T>(request: &Request<T>) -> Requester {
    let link = request.extensions().get::<Link>();
    let identity = link.and_then(|link| link.identity.as_ref());
    Requester {
        principal: identity.map_or_else(|| Principal::anonymous().to_string(), ToString::to_string),
        host: link.map(|link| link.peer.ip().to_canonical()),
        port: "admin",
    }
}

/// Why a caller is refused.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
enum IdentityError {
    #[error(
        "the certificate is of {0}, but this node belongs to cluster {1}; use a certificate of {1}"
    )]
    OtherCluster(PeerIdentity, Arc<str>),
    #[error(
        "the certificate is of {0}, but the request does not name the node; send its id as {NODE_KEY}"
    )]
    MissingClaim(PeerIdentity),
    #[error(
        "the certificate is of {0}, and the caller says that it is node {1}; use the certificate of node {1}"
    )]
    OtherNode(PeerIdentity, NodeId),
    #[error("the request's {0} is malformed")]
    Malformed(&'static str),
    #[error(
        "node {0} is a member of the metadata plane with another data directory; stop the process that uses the wrong one"
    )]
    OtherDirectory(NodeId),
}

impl From<IdentityError> for Status {
    fn from(error: IdentityError) -> Self {
        let text = error.to_string();
        match error {
            IdentityError::Malformed(_) => Self::invalid_argument(text),
            IdentityError::OtherDirectory(_) => Self::permission_denied(text),
            IdentityError::OtherCluster(..)
            | IdentityError::MissingClaim(_)
            | IdentityError::OtherNode(..) => Self::unauthenticated(text),
        }
    }
}

/// Accepts requests only from the cluster's nodes and operators. Without mutual TLS it accepts all
/// requests, because callers have no certificates.
#[derive(Clone)]
pub struct CallerAuthenticator {
    cluster: Arc<str>,
    metadata: Arc<dyn MetadataPlane>,
}

impl CallerAuthenticator {
    /// `metadata` has the members, with the data directory of each.
    pub fn new(cluster: &str, metadata: Arc<dyn MetadataPlane>) -> Self {
        Self {
            cluster: cluster.into(),
            metadata,
        }
    }

    fn check(&self, proven: &PeerIdentity, claimed: ClaimedIdentity) -> Result<(), IdentityError> {
        if proven.cluster != *self.cluster {
            return Err(IdentityError::OtherCluster(
                proven.clone(),
                Arc::clone(&self.cluster),
            ));
        }
        let node = match (proven.node, claimed.node) {
            (None, None) => return Ok(()),
            (Some(_), None) => return Err(IdentityError::MissingClaim(proven.clone())),
            (proven, Some(node)) if proven == Some(node.get()) => node,
            (_, Some(node)) => return Err(IdentityError::OtherNode(proven.clone(), node)),
        };
        let image = self.metadata.image();
        // A node that is still joining is not a member yet, so its data directory can't be checked.
        match (claimed.directory, image.member(node)) {
            (Some(directory), Some(member)) if member.directory != directory => {
                Err(IdentityError::OtherDirectory(node))
            }
            _ => Ok(()),
        }
    }
}

impl Interceptor for CallerAuthenticator {
    fn call(&mut self, request: Request<()>) -> Result<Request<()>, Status> {
        let link = request.extensions().get::<Link>();
        if let Some(proven) = link.and_then(|link| link.identity.as_ref()) {
            self.check(proven, ClaimedIdentity::read(request.metadata())?)?;
        }
        Ok(request)
    }
}

#[cfg(test)]
mod tests {
    use std::net::{Ipv4Addr, SocketAddr};

    use chronik_core::metadata::Command;
    use chronik_core::metadata::testing::InMemoryMetadata;

    use super::*;

    const FOLDER: Uuid = Uuid::from_u128(11);

    /// The authenticator of a cluster `c` with the member node 1.
    async fn authenticator() -> CallerAuthenticator {
        let plane = InMemoryMetadata::new();
        let admit = Command::AdmitMember {
            node: NodeId::new(1),
            directory: FOLDER,
            address: "a:1".to_owned(),
            vote: true,
        };
        assert_eq!(
            plane
                .propose(admit)
                .await
                .expect("applied at once")
                .refused(),
            None
        );
        CallerAuthenticator::new("c", plane)
    }

    fn certificate(cluster: &str, node: Option<i32>) -> PeerIdentity {
        PeerIdentity {
            cluster: cluster.to_owned(),
            node,
        }
    }

    fn claim(node: i32) -> ClaimedIdentity {
        ClaimedIdentity::node(NodeId::new(node), None)
    }

    /// The message to a caller with this certificate and this claim, if it is refused.
    fn refusal(
        authenticator: &CallerAuthenticator,
        identity: Option<PeerIdentity>,
        mut claimed: ClaimedIdentity,
    ) -> Option<String> {
        let mut request = claimed
            .call(Request::new(()))
            .expect("a claim is put into any request");
        request.extensions_mut().insert(Link {
            peer: SocketAddr::from((Ipv4Addr::LOCALHOST, 1)),
            identity,
        });
        authenticator
            .clone()
            .call(request)
            .err()
            .map(|status| status.message().to_owned())
    }

    #[tokio::test]
    async fn a_caller_with_the_certificate_of_its_claim_is_accepted() {
        let authenticator = authenticator().await;
        for (proven, claimed) in [
            (None, ClaimedIdentity::OPERATOR),
            (None, claim(1)),
            (Some(certificate("c", None)), ClaimedIdentity::OPERATOR),
            (Some(certificate("c", Some(1))), claim(1)),
            (
                Some(certificate("c", Some(1))),
                ClaimedIdentity::node(NodeId::new(1), Some(FOLDER)),
            ),
            (
                Some(certificate("c", Some(2))),
                ClaimedIdentity::node(NodeId::new(2), Some(Uuid::from_u128(22))),
            ),
        ] {
            assert_eq!(
                refusal(&authenticator, proven.clone(), claimed),
                None,
                "{proven:?} {claimed:?}"
            );
        }
    }

    #[tokio::test]
    async fn a_caller_of_another_cluster_node_or_data_folder_is_refused() {
        let authenticator = authenticator().await;
        let wiped = ClaimedIdentity::node(NodeId::new(1), Some(Uuid::from_u128(12)));
        for (proven, claimed, why) in [
            (
                certificate("d", None),
                ClaimedIdentity::OPERATOR,
                "the certificate is of an operator of d, but this node belongs to cluster c; use a certificate of c",
            ),
            (
                certificate("d", Some(1)),
                claim(1),
                "the certificate is of node 1 of d, but this node belongs to cluster c; use a certificate of c",
            ),
            (
                certificate("c", Some(2)),
                claim(1),
                "the certificate is of node 2 of c, and the caller says that it is node 1; use the certificate of node 1",
            ),
            (
                certificate("c", None),
                claim(1),
                "the certificate is of an operator of c, and the caller says that it is node 1; use the certificate of node 1",
            ),
            (
                certificate("c", Some(1)),
                ClaimedIdentity::OPERATOR,
                "the certificate is of node 1 of c, but the request does not name the node; send its id as chronik-node",
            ),
            (
                certificate("c", Some(1)),
                wiped,
                "node 1 is a member of the metadata plane with another data directory; stop the process that uses the wrong one",
            ),
        ] {
            assert_eq!(
                refusal(&authenticator, Some(proven), claimed).as_deref(),
                Some(why)
            );
        }
    }

    #[test]
    fn a_malformed_claim_is_an_error() {
        for (key, value) in [
            (NODE_KEY, "one"),
            (NODE_KEY, "-1"),
            (NODE_KEY, ""),
            (NODE_KEY, "2147483648"),
            (DIRECTORY_KEY, "x"),
        ] {
            let mut metadata = MetadataMap::new();
            metadata.insert(key, value.parse().expect("ASCII"));
            assert_eq!(
                ClaimedIdentity::read(&metadata),
                Err(IdentityError::Malformed(key)),
                "{value}"
            );
        }
    }

    #[test]
    fn the_audit_log_names_the_certificate_of_a_caller() {
        let mut request = Request::new(());
        request.extensions_mut().insert(Link {
            peer: SocketAddr::from((Ipv4Addr::LOCALHOST, 9)),
            identity: Some(PeerIdentity {
                cluster: "c".to_owned(),
                node: None,
            }),
        });
        let requester = requester(&request);
        assert_eq!(requester.principal, "an operator of c");
        assert_eq!(requester.host, Some(Ipv4Addr::LOCALHOST.into()));
    }
}
