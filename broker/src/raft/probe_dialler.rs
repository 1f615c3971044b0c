//! Checks for the controller whether a member's process is alive. It opens a new connection and
//! asks a question that only this process can answer.

use std::io;
use std::sync::Arc;

use chronik_base::io::grpc;
use chronik_base::io::net::Network;

use super::peers::peers_client::PeersClient;
use super::peers::{LocalNode, MemberId, ProbeRequest};
use crate::metadata::Node;
use crate::metadata::controller::{NodeProber, ProbeFuture, ProbeResult};

pub struct ProbeDialler {
    local: LocalNode,
    network: Arc<dyn Network>,
}

impl ProbeDialler {
    pub fn new(local: LocalNode, network: Arc<dyn Network>) -> Self {
        Self { local, network }
    }

    async fn probe(&self, node: &Node, address: &str) -> ProbeResult {
        let expected = self.local.expected_certificate(Some(node.id));
        let scale = self.local.timeout_scale;
        let channel = match grpc::dial(self.network.as_ref(), address, &expected, scale).await {
            Ok(dialled) => dialled.channel,
            Err(why) if why.kind() == io::ErrorKind::ConnectionRefused => {
                return ProbeResult::Refused;
            }
            // This includes another node's certificate at the address, which does not show whether
            // the node's own process is alive. Its heartbeats decide.
            Err(why) => {
                tracing::debug!(node = node.id.get(), address, %why, "cannot connect to a node");
                return ProbeResult::Silent;
            }
        };
        let request = ProbeRequest {
            envelope: Some(self.local.envelope(None)),
        };
        match PeersClient::new(channel).probe(request).await {
            Ok(answer) => {
                let expected = MemberId {
                    node: node.id,
                    directory: node.directory,
                };
                let found = answer.into_inner().node.as_ref().map(MemberId::try_from);
                match found {
                    Some(Ok(found)) if found == expected => ProbeResult::Answered,
                    // The node has another data directory now, so the process with the former one
                    // is gone.
                    Some(Ok(found)) if found.node == expected.node => ProbeResult::Refused,
                    // The address may be outdated. The node's heartbeats decide.
                    _ => ProbeResult::Silent,
                }
            }
            Err(status) => {
                tracing::debug!(
                    node = node.id.get(),
                    address,
                    why = status.message(),
                    "a node did not answer"
                );
                ProbeResult::Silent
            }
        }
    }
}

impl NodeProber for ProbeDialler {
    fn probe_node<'a>(&'a self, node: &'a Node) -> ProbeFuture<'a> {
        Box::pin(async move {
            match &node.grpc {
                Some(address) => self.probe(node, &address.to_string()).await,
                // Without an address only its heartbeats can decide.
                None => ProbeResult::Silent,
            }
        })
    }
}
