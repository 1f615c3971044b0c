//! The messages between the nodes of a cluster, and the check of their senders.
//!
//! Each request names its cluster, its sender and its receiver. Sender and receiver are named with
//! their data directories. A sender must be a member with that data directory: a wiped node, or a
//! second process with a node's id, cannot speak as that node.

mod frames;
pub mod proto;

use chronik_base::ids::NodeId;
use chronik_base::io::net::{Expected, PeerIdentity};
use chronik_base::timeouts::TimeoutScale;
pub(super) use frames::{MessageAssembler, frames_of};
pub(super) use proto::*;
use uuid::Uuid;

use crate::metadata::{ClusterVersion, Image, Member};

/// This process, as it introduces itself to its peers.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LocalNode {
    pub cluster_id: String,
    pub node: NodeId,
    /// The identity of its data directory.
    pub directory: Uuid,
    /// Where peers reach it: `host:port`.
    pub address: String,
    /// How long it waits for them.
    pub timeout_scale: TimeoutScale,
}

/// A node and its data directory, which together identify a member of the metadata plane.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct MemberId {
    pub node: NodeId,
    /// The identity of its data directory.
    pub directory: Uuid,
}

/// Why a peer's request is refused.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum PeerRefusal {
    #[error("malformed: {0}")]
    Malformed(&'static str),
    #[error("this node belongs to cluster {ours}, not to cluster {theirs}")]
    OtherCluster { ours: String, theirs: String },
    #[error("the certificate is not that of node {0} of this cluster")]
    Certificate(NodeId),
    /// The request was meant for another process than the one at this address.
    #[error(
        "the request names another node id or data directory than those of this process, node {0}"
    )]
    WrongAddress(NodeId),
    #[error("node {0} is not a member of the metadata plane with that data directory")]
    NotAMember(NodeId),
    /// Nodes of earlier releases only log this text.
    #[error(
        "the cluster was recovered without node {node} (chronik recover-quorum): stop that node, and start it only \
         with an empty data directory"
    )]
    Excluded {
        node: NodeId,
        /// That of the recovery.
        index: u64,
    },
    #[error(
        "chronik recover-quorum was run on two survivors, which made two clusters: stop the nodes of one, and start \
         them only with empty data directories"
    )]
    OtherLineage,
}

/// In the status of [`PeerRefusal::Excluded`], with its index.
const EXCLUDED_AT: &str = "chronik-excluded-at";

/// The index of the quorum recovery that has excluded this node, if that is why a peer has refused it.
pub(super) fn exclusion_in(status: &tonic::Status) -> Option<u64> {
    let index = status.metadata().get(EXCLUDED_AT)?;
    index.to_str().ok()?.parse().ok()
}

/// Refuses the sender of a request if a quorum recovery has given up its data directory.
pub(super) fn check_not_excluded(envelope: &Envelope, image: &Image) -> Result<(), PeerRefusal> {
    let Some(from) = envelope.from.as_ref() else {
        return Ok(());
    };
    let MemberId { node, directory } = MemberId::try_from(from)?;
    image.exclusion_of(directory).map_or(Ok(()), |it| {
        let index = it.index;
        Err(PeerRefusal::Excluded { node, index })
    })
}

/// Refuses a sender whose metadata comes from another quorum recovery than this node's. Their logs have
/// different entries with the same index and term.
pub(super) fn check_lineage(theirs: &[bytes::Bytes], image: &Image) -> Result<(), PeerRefusal> {
    let mut pairs = theirs.iter().zip(image.lineage());
    if pairs.all(|(theirs, ours)| theirs[..] == ours.as_bytes()[..]) {
        Ok(())
    } else {
        Err(PeerRefusal::OtherLineage)
    }
}

impl From<PeerRefusal> for tonic::Status {
    fn from(refusal: PeerRefusal) -> Self {
        let text = refusal.to_string();
        match refusal {
            PeerRefusal::Malformed(_) => Self::invalid_argument(text),
            PeerRefusal::OtherCluster { .. } | PeerRefusal::Certificate(_) => {
                Self::unauthenticated(text)
            }
            PeerRefusal::WrongAddress(_) => Self::failed_precondition(text),
            PeerRefusal::NotAMember(_) | PeerRefusal::OtherLineage => Self::permission_denied(text),
            PeerRefusal::Excluded { index, .. } => {
                let mut status = Self::unauthenticated(text);
                status.metadata_mut().insert(EXCLUDED_AT, index.into());
                status
            }
        }
    }
}

/// Whether a peer answered that it refused a request, which then had no effect.
pub(super) fn is_refusal(status: &tonic::Status) -> bool {
    use tonic::Code;
    matches!(
        status.code(),
        Code::PermissionDenied
            | Code::Unauthenticated
            | Code::FailedPrecondition
            | Code::InvalidArgument
    )
}

/// Reads the field `newest_version` of a peer. Releases that only know the first version don't set it.
pub(super) fn newest_version_from(number: u32) -> ClusterVersion {
    ClusterVersion::new(number).unwrap_or(ClusterVersion::FIRST)
}

impl LocalNode {
    pub(super) fn member_id(&self) -> MemberId {
        MemberId {
            node: self.node,
            directory: self.directory,
        }
    }

    /// The envelope of a request to `to`; `None` if it is not known which node will answer.
    pub(super) fn envelope(&self, to: Option<MemberId>) -> Envelope {
        Envelope {
            cluster_id: self.cluster_id.clone(),
            from: Some(self.member_id().into()),
            to: to.map(Identity::from),
            lineage: Vec::new(),
        }
    }

    /// The certificate that a dialled address must show: that of `node`, or of any node of this
    /// cluster.
    pub(super) fn expected_certificate(&self, node: Option<NodeId>) -> Expected {
        Expected {
            cluster: self.cluster_id.clone(),
            node: node.map(NodeId::get),
        }
    }

    /// Returns the sender of a request. Refuses requests of another cluster, requests for another
    /// process, and senders whose certificate, if there is one, belongs to another node.
    pub(super) fn check_envelope(
        &self,
        envelope: Option<&Envelope>,
        certificate: Option<&PeerIdentity>,
    ) -> Result<MemberId, PeerRefusal> {
        let envelope = envelope.ok_or(PeerRefusal::Malformed("no envelope"))?;
        if envelope.cluster_id != self.cluster_id {
            let theirs = envelope.cluster_id.chars().take(100).collect();
            return Err(PeerRefusal::OtherCluster {
                ours: self.cluster_id.clone(),
                theirs,
            });
        }
        let from = envelope
            .from
            .as_ref()
            .ok_or(PeerRefusal::Malformed("no sender"))?;
        let from = MemberId::try_from(from)?;
        if let Some(certificate) = certificate
            && (certificate.cluster != self.cluster_id || certificate.node != Some(from.node.get()))
        {
            return Err(PeerRefusal::Certificate(from.node));
        }
        match &envelope.to {
            Some(to) if MemberId::try_from(to)? != self.member_id() => {
                Err(PeerRefusal::WrongAddress(self.node))
            }
            _ => Ok(from),
        }
    }
}

/// Refuses a sender unless `member`, the known member with its node id, has its data directory.
pub(super) fn check_member(from: MemberId, member: Option<&Member>) -> Result<(), PeerRefusal> {
    let is_member = member.is_some_and(|member| member.directory == from.directory);
    if is_member {
        Ok(())
    } else {
        Err(PeerRefusal::NotAMember(from.node))
    }
}

impl From<&Member> for MemberId {
    fn from(member: &Member) -> Self {
        Self {
            node: member.node,
            directory: member.directory,
        }
    }
}

impl From<MemberId> for Identity {
    fn from(member: MemberId) -> Self {
        Self {
            node: member.node.get(),
            directory: bytes::Bytes::copy_from_slice(member.directory.as_bytes()),
        }
    }
}

impl TryFrom<&Identity> for MemberId {
    type Error = PeerRefusal;

    fn try_from(identity: &Identity) -> Result<Self, PeerRefusal> {
        let node = NodeId::try_from(identity.node)
            .map_err(|_| PeerRefusal::Malformed("a negative node id"))?;
        let directory = Uuid::from_slice(&identity.directory)
            .map_err(|_| PeerRefusal::Malformed("a directory id must have 16 bytes"))?;
        Ok(Self { node, directory })
    }
}

impl From<&Member> for Peer {
    fn from(member: &Member) -> Self {
        Self {
            identity: Some(MemberId::from(member).into()),
            address: member.address.clone(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::metadata::TargetRole;

    const THIS: MemberId = member_id(0, 10);
    const OTHER: MemberId = member_id(1, 11);

    const fn member_id(node: i32, directory: u128) -> MemberId {
        MemberId {
            node: NodeId::new(node),
            directory: Uuid::from_u128(directory),
        }
    }

    fn local_node(id: MemberId) -> LocalNode {
        LocalNode {
            cluster_id: "c".to_owned(),
            node: id.node,
            directory: id.directory,
            address: String::new(),
            timeout_scale: TimeoutScale::default(),
        }
    }

    fn certificate(cluster: &str, node: Option<i32>) -> PeerIdentity {
        PeerIdentity {
            cluster: cluster.to_owned(),
            node,
        }
    }

    #[test]
    fn a_request_of_this_cluster_for_this_process_names_its_sender() {
        let check = |envelope: Envelope, certificate: Option<&PeerIdentity>| {
            local_node(THIS).check_envelope(Some(&envelope), certificate)
        };
        let other = local_node(OTHER);
        assert_eq!(check(other.envelope(Some(THIS)), None), Ok(OTHER));
        assert_eq!(
            check(other.envelope(None), None),
            Ok(OTHER),
            "a probe does not know which node will answer"
        );
        assert_eq!(
            check(other.envelope(Some(THIS)), Some(&certificate("c", Some(1)))),
            Ok(OTHER)
        );
    }

    #[test]
    fn another_cluster_process_or_certificate_is_refused() {
        let this = local_node(THIS);
        let stranger = LocalNode {
            cluster_id: "d".to_owned(),
            ..local_node(OTHER)
        };
        assert!(matches!(
            this.check_envelope(Some(&stranger.envelope(Some(THIS))), None),
            Err(PeerRefusal::OtherCluster { .. })
        ));
        let for_wiped = local_node(OTHER).envelope(Some(member_id(0, 99)));
        assert_eq!(
            this.check_envelope(Some(&for_wiped), None),
            Err(PeerRefusal::WrongAddress(THIS.node))
        );
        for (cluster, node) in [("d", Some(1)), ("c", Some(2)), ("c", None)] {
            let certificate = certificate(cluster, node);
            let envelope = local_node(OTHER).envelope(Some(THIS));
            assert_eq!(
                this.check_envelope(Some(&envelope), Some(&certificate)),
                Err(PeerRefusal::Certificate(OTHER.node)),
                "{certificate:?}"
            );
        }
        let without_sender = Envelope {
            cluster_id: "c".to_owned(),
            ..Envelope::default()
        };
        for malformed in [None, Some(without_sender)] {
            assert!(matches!(
                this.check_envelope(malformed.as_ref(), None),
                Err(PeerRefusal::Malformed(_))
            ));
        }
    }

    #[test]
    fn a_sender_must_have_the_data_folder_of_the_known_member() {
        let member = Member {
            node: OTHER.node,
            directory: OTHER.directory,
            address: String::new(),
            target: TargetRole::Voter,
        };
        let refused = Err(PeerRefusal::NotAMember(OTHER.node));
        assert_eq!(check_member(OTHER, Some(&member)), Ok(()));
        assert_eq!(check_member(member_id(1, 12), Some(&member)), refused);
        assert_eq!(check_member(OTHER, None), refused);
    }
}
