//! The handshake's checks. Each end of a link compares what the other end says about itself with
//! its certificate and with the brokers registered in the metadata.

use std::collections::BTreeMap;

use chronik_base::ids::{BrokerEpoch, NodeId};
use chronik_base::io::net::PeerIdentity;
use uuid::Uuid;

use super::frame::{BrokerIdentity, Hello};
use super::timeouts::LinkTimeouts;
use crate::metadata::{Image, Node};

/// This process, on either end of a link.
#[derive(Debug, Clone)]
pub struct LocalBroker {
    pub cluster: String,
    pub node: NodeId,
    /// The id of its data directory.
    pub directory: Uuid,
    /// The epoch of its registration, which stays the same as long as the process lives.
    pub epoch: BrokerEpoch,
    pub timeouts: LinkTimeouts,
}

impl LocalBroker {
    pub(super) fn identity(&self) -> BrokerIdentity {
        BrokerIdentity {
            node: self.node,
            directory: self.directory,
            epoch: self.epoch,
        }
    }
}

/// The registered brokers, as far as this node's metadata image shows.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct BrokerRegistry {
    brokers: BTreeMap<NodeId, BrokerRegistration>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct BrokerRegistration {
    pub(super) directory: Uuid,
    pub(super) epoch: BrokerEpoch,
    /// `host:port` of its WAL receiver.
    pub(super) wal_address: Option<String>,
}

impl BrokerRegistry {
    pub(super) fn from_image(image: &Image) -> Self {
        let entry = |node: &Node| {
            let registration = BrokerRegistration {
                directory: node.directory,
                epoch: node.epoch,
                wal_address: node.wal.as_ref().map(ToString::to_string),
            };
            (node.id, registration)
        };
        image.nodes().map(entry).collect()
    }

    pub(super) fn get(&self, node: NodeId) -> Option<&BrokerRegistration> {
        self.brokers.get(&node)
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = (NodeId, &BrokerRegistration)> {
        self.brokers.iter().map(|(node, broker)| (*node, broker))
    }

    fn check(&self, peer: &BrokerIdentity) -> Result<(), IdentityError> {
        let node = peer.node;
        let registered = self.get(node).ok_or(IdentityError::NotRegistered(node))?;
        if registered.directory != peer.directory {
            return Err(IdentityError::Directory {
                node,
                registered: registered.directory,
                claimed: peer.directory,
            });
        }
        if registered.epoch != peer.epoch {
            return Err(IdentityError::Epoch {
                node,
                registered: registered.epoch,
                claimed: peer.epoch,
            });
        }
        Ok(())
    }
}

impl FromIterator<(NodeId, BrokerRegistration)> for BrokerRegistry {
    fn from_iter<I: IntoIterator<Item = (NodeId, BrokerRegistration)>>(brokers: I) -> Self {
        Self {
            brokers: brokers.into_iter().collect(),
        }
    }
}

/// Why the other end of a link is not the expected broker. A follower sends it to the leader as the
/// reason of its refusal.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub(super) enum IdentityError {
    #[error("it belongs to cluster {theirs}, this node to cluster {ours}")]
    Cluster { theirs: String, ours: String },
    #[error("it claims to be node {claimed}, but its certificate belongs to {certified}")]
    Certificate { claimed: NodeId, certified: String },
    #[error("it uses this node's own id, {0}")]
    OwnId(NodeId),
    #[error("node {answered} answered where node {expected} was expected")]
    WrongNode { expected: NodeId, answered: NodeId },
    #[error("node {0} is not registered, according to this node's metadata")]
    NotRegistered(NodeId),
    /// The node's disk was wiped, or a second process uses its id.
    #[error("node {node} is registered with data directory {registered}, not {claimed}")]
    Directory {
        node: NodeId,
        registered: Uuid,
        claimed: Uuid,
    },
    /// The other end has restarted since, or this node's metadata is out of date.
    #[error("node {node} is registered with broker epoch {registered}, not {claimed}")]
    Epoch {
        node: NodeId,
        registered: BrokerEpoch,
        claimed: BrokerEpoch,
    },
}

/// Checks the identity of the other end of a link.
pub(super) struct PeerVerifier<'a> {
    pub(super) local: &'a LocalBroker,
    pub(super) registry: BrokerRegistry,
    /// The node or operator that the connection's certificate names; `None` without TLS.
    pub(super) certificate: Option<&'a PeerIdentity>,
}

impl PeerVerifier<'_> {
    /// A follower checks the leader that connected.
    pub(super) fn verify_leader(&self, hello: &Hello) -> Result<(), IdentityError> {
        if hello.cluster != self.local.cluster {
            return Err(IdentityError::Cluster {
                theirs: hello.cluster.clone(),
                ours: self.local.cluster.clone(),
            });
        }
        if hello.to != self.local.node {
            return Err(IdentityError::WrongNode {
                expected: hello.to,
                answered: self.local.node,
            });
        }
        self.verify(&hello.from)
    }

    /// A leader checks the follower that it connected to.
    pub(super) fn verify_follower(
        &self,
        expected: NodeId,
        follower: &BrokerIdentity,
    ) -> Result<(), IdentityError> {
        if follower.node != expected {
            return Err(IdentityError::WrongNode {
                expected,
                answered: follower.node,
            });
        }
        self.verify(follower)
    }

    fn verify(&self, peer: &BrokerIdentity) -> Result<(), IdentityError> {
        if let Some(certificate) = self.certificate
            && (certificate.cluster != self.local.cluster
                || certificate.node != Some(peer.node.get()))
        {
            return Err(IdentityError::Certificate {
                claimed: peer.node,
                certified: certificate.to_string(),
            });
        }
        if peer.node == self.local.node {
            return Err(IdentityError::OwnId(peer.node));
        }
        self.registry.check(peer)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::stream::links::frame::Lane;
    use crate::stream::links::testing::{CLUSTER, identity, registry};

    fn certificate(cluster: &str, node: Option<i32>) -> PeerIdentity {
        PeerIdentity {
            cluster: cluster.to_owned(),
            node,
        }
    }

    /// Node 1 of the test cluster, in broker epoch 5.
    fn local_broker() -> LocalBroker {
        let BrokerIdentity {
            node,
            directory,
            epoch,
        } = identity(1, 5);
        LocalBroker {
            cluster: CLUSTER.to_owned(),
            node,
            directory,
            epoch,
            timeouts: LinkTimeouts::default(),
        }
    }

    fn hello(cluster: &str, from: BrokerIdentity, to: i32) -> Hello {
        Hello {
            cluster: cluster.to_owned(),
            from,
            to: NodeId::new(to),
            lane: Lane::Live(0),
        }
    }

    #[test]
    fn a_hello_is_checked_against_cluster_certificate_and_registrations() {
        let two = identity(2, 7);
        let wiped = BrokerIdentity {
            directory: Uuid::from_u128(99),
            ..two
        };
        let cases = [
            (hello(CLUSTER, two, 1), None, None),
            (
                hello(CLUSTER, two, 1),
                Some(certificate(CLUSTER, Some(2))),
                None,
            ),
            (
                hello("other", two, 1),
                None,
                Some("it belongs to cluster other, this node to cluster test-cluster"),
            ),
            (
                hello(CLUSTER, two, 3),
                None,
                Some("node 1 answered where node 3 was expected"),
            ),
            (
                hello(CLUSTER, two, 1),
                Some(certificate(CLUSTER, Some(3))),
                Some(
                    "it claims to be node 2, but its certificate belongs to node 3 of test-cluster",
                ),
            ),
            (
                hello(CLUSTER, two, 1),
                Some(certificate("other", Some(2))),
                Some("it claims to be node 2, but its certificate belongs to node 2 of other"),
            ),
            (
                hello(CLUSTER, two, 1),
                Some(certificate(CLUSTER, None)),
                Some(
                    "it claims to be node 2, but its certificate belongs to an operator of \
                     test-cluster",
                ),
            ),
            (
                hello(CLUSTER, identity(1, 5), 1),
                None,
                Some("it uses this node's own id, 1"),
            ),
            (
                hello(CLUSTER, identity(3, 7), 1),
                None,
                Some("node 3 is not registered, according to this node's metadata"),
            ),
            (
                hello(CLUSTER, identity(2, 6), 1),
                None,
                Some("node 2 is registered with broker epoch 7, not 6"),
            ),
            (
                hello(CLUSTER, identity(2, 8), 1),
                None,
                Some("node 2 is registered with broker epoch 7, not 8"),
            ),
            (
                hello(CLUSTER, wiped, 1),
                None,
                Some(
                    "node 2 is registered with data directory \
                     00000000-0000-0000-0000-000000000002, not \
                     00000000-0000-0000-0000-000000000063",
                ),
            ),
        ];
        for (hello, certificate, error) in cases {
            let verifier = PeerVerifier {
                local: &local_broker(),
                registry: registry(&[identity(1, 5), two]),
                certificate: certificate.as_ref(),
            };
            let result = verifier
                .verify_leader(&hello)
                .map_err(|why| why.to_string());
            assert_eq!(result.err().as_deref(), error);
        }
    }

    #[test]
    fn a_follower_that_answers_in_place_of_another_is_refused() {
        let three = identity(3, 7);
        let verifier = PeerVerifier {
            local: &local_broker(),
            registry: registry(&[identity(1, 5), identity(2, 7), three]),
            certificate: None,
        };
        assert_eq!(verifier.verify_follower(three.node, &three), Ok(()));
        let wrong = IdentityError::WrongNode {
            expected: NodeId::new(2),
            answered: three.node,
        };
        assert_eq!(verifier.verify_follower(NodeId::new(2), &three), Err(wrong));
    }
}
