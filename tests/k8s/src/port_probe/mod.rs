//! Probes the ports between nodes (WAL, Raft, admin): does each accept a caller with given
//! credentials? The probe runs each protocol up to its check of the caller, and changes nothing.

mod connection;

use std::io;
use std::path::PathBuf;
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use chronik_base::ids::{BrokerEpoch, NodeId};
use chronik_base::io::grpc;
use chronik_base::io::net::{Expected, Network as _};
use chronik_base::timeouts::TimeoutScale;
use chronik_core::raft::peers::proto;
use chronik_core::raft::peers::proto::peers_client::PeersClient;
use chronik_core::stream::links::codec::{self, MAX_HANDSHAKE_FRAME_BYTES};
use chronik_core::stream::links::frame::{BrokerIdentity, Frame, Hello, Lane};
use chronik_server::admin::proto::DescribeClusterRequest;
use chronik_server::admin::proto::admin_client::AdminClient;
use clap::Args;
use connection::ProbeNetwork;
use serde::{Deserialize, Serialize};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;
use tonic::{Code, Request, Status};
use uuid::Uuid;

const RESPONSE_TIMEOUT: Duration = Duration::from_secs(15);

/// The node that is probed, and how the caller identifies itself.
#[derive(Debug, Clone, Args)]
pub struct ProbeArgs {
    /// The node's WAL port
    #[arg(long, value_name = "HOST:PORT")]
    pub wal: String,
    /// The node's gRPC port, which has Raft and the admin service
    #[arg(long, value_name = "HOST:PORT")]
    pub grpc: String,
    /// The node's id
    #[arg(long, value_name = "NODE")]
    pub to: i32,
    /// The caller's cluster id
    #[arg(long, value_name = "ID")]
    pub cluster: String,
    /// The caller's node id
    #[arg(long, value_name = "NODE")]
    pub node: i32,
    /// The identity of the caller's data folder
    #[arg(long, value_name = "UUID", default_value_t = Uuid::nil())]
    pub directory: Uuid,
    /// The caller's broker epoch
    #[arg(long, default_value_t = 0)]
    pub epoch: i64,
    /// On the admin port, identify as an operator and not as a node
    #[arg(long)]
    pub operator: bool,
    /// The folder with the caller's tls.crt and tls.key [default: no certificate]
    #[arg(long, value_name = "DIR")]
    pub tls_dir: Option<PathBuf>,
    /// Connect without TLS
    #[arg(long, conflicts_with = "tls_dir")]
    pub plaintext: bool,
}

/// Whether a service accepts the caller.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Access {
    Accepted,
    /// With the reason.
    Refused(String),
}

/// Whether each service accepts the caller.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ProbeResult {
    pub wal: Access,
    pub raft: Access,
    pub admin: Access,
    /// The cluster's nodes, if the admin service accepts the caller.
    pub nodes: Vec<RegisteredNode>,
}

impl ProbeResult {
    /// The name of each service with its result.
    pub fn services(&self) -> [(&str, &Access); 3] {
        [
            ("WAL", &self.wal),
            ("Raft", &self.raft),
            ("admin", &self.admin),
        ]
    }
}

/// A node's registration in the metadata.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct RegisteredNode {
    pub node: i32,
    /// The identity of the data folder.
    pub directory: String,
    pub epoch: i64,
}

impl Access {
    fn refused(reason: impl ToString) -> Self {
        Self::Refused(reason.to_string())
    }
}

/// Probes the ports and prints a [`ProbeResult`] as JSON. Fails if a port can't be reached, or if a
/// response neither accepts nor refuses the caller.
pub async fn run(args: ProbeArgs) -> Result<(), String> {
    let result = probe_ports(&args).await?;
    let result = serde_json::to_string(&result).map_err(|why| why.to_string())?;
    println!("{result}");
    Ok(())
}

async fn probe_ports(args: &ProbeArgs) -> Result<ProbeResult, String> {
    let network = ProbeNetwork::new(args.tls_dir.as_deref(), args.plaintext)?;
    // A connection that fails counts as a refusal later. So the ports have to be open now.
    for address in [&args.wal, &args.grpc] {
        TcpStream::connect(address)
            .await
            .map_err(|why| format!("{address}: {why}"))?;
    }
    let wal = with_timeout("the WAL port", probe_wal(args, &network)).await?;
    let raft = with_timeout("Raft", probe_raft(args, &network)).await?;
    let (admin, nodes) = with_timeout("the admin service", probe_admin(args, &network)).await?;
    Ok(ProbeResult {
        wal,
        raft,
        admin,
        nodes,
    })
}

async fn with_timeout<T>(
    service: &str,
    probe: impl Future<Output = Result<T, String>>,
) -> Result<T, String> {
    tokio::time::timeout(RESPONSE_TIMEOUT, probe)
        .await
        .unwrap_or_else(|_| Err("no response".to_owned()))
        .map_err(|why| format!("{service}: {why}"))
}

fn node_id(id: i32) -> Result<NodeId, String> {
    NodeId::try_from(id).map_err(|why| why.to_string())
}

async fn probe_wal(args: &ProbeArgs, network: &ProbeNetwork) -> Result<Access, String> {
    let epoch = BrokerEpoch::try_from(args.epoch).map_err(|why| why.to_string())?;
    let from = BrokerIdentity {
        node: node_id(args.node)?,
        directory: args.directory,
        epoch,
    };
    // The probe replaces the real node's connection. Of the two lanes, the catch-up lane is opened
    // again when it is needed, so that no write has to wait.
    let hello = Hello {
        cluster: args.cluster.clone(),
        from,
        to: node_id(args.to)?,
        lane: Lane::CatchUp,
    };
    match send_hello(args, network, &Frame::Hello(hello)).await {
        Ok(Some(Frame::HelloAck(node))) if node.node.get() == args.to => Ok(Access::Accepted),
        Ok(Some(Frame::HelloRefused(reason))) => Ok(Access::refused(reason)),
        Ok(Some(other)) => Err(format!("unexpected response to a Hello: {other:?}")),
        Ok(None) => Ok(Access::refused("the connection was closed")),
        Err(why) => Ok(Access::refused(why)),
    }
}

/// Sends a Hello and returns the response; `None` if the node closes the connection.
async fn send_hello(
    args: &ProbeArgs,
    network: &ProbeNetwork,
    hello: &Frame,
) -> io::Result<Option<Frame>> {
    let mut stream = network.dial(&args.wal).await?.stream;
    let mut encoded = BytesMut::new();
    let payload = codec::encode(hello, &mut encoded);
    encoded.extend(payload);
    stream.write_all(&encoded).await?;
    stream.flush().await?;
    let mut received = BytesMut::new();
    loop {
        if let Some(frame) =
            codec::decode(&mut received, MAX_HANDSHAKE_FRAME_BYTES).map_err(io::Error::other)?
        {
            return Ok(Some(frame));
        }
        if stream.read_buf(&mut received).await? == 0 {
            return Ok(None);
        }
    }
}

async fn dial_grpc(args: &ProbeArgs, network: &ProbeNetwork) -> io::Result<grpc::GrpcConnection> {
    let expected = Expected {
        cluster: args.cluster.clone(),
        node: Some(args.to),
    };
    grpc::dial(network, &args.grpc, &expected, TimeoutScale::default()).await
}

async fn probe_raft(args: &ProbeArgs, network: &ProbeNetwork) -> Result<Access, String> {
    let directory = Bytes::copy_from_slice(args.directory.as_bytes());
    let from = proto::Identity {
        node: args.node,
        directory,
    };
    let envelope = proto::Envelope {
        cluster_id: args.cluster.clone(),
        from: Some(from),
        to: None,
        lineage: Vec::new(),
    };
    let connection = match dial_grpc(args, network).await {
        Ok(connection) => connection,
        Err(why) => return Ok(Access::refused(why)),
    };
    let request = proto::ProbeRequest {
        envelope: Some(envelope),
    };
    match PeersClient::new(connection.channel).probe(request).await {
        Ok(response) => match response.into_inner().node {
            Some(node) if node.node == args.to => Ok(Access::Accepted),
            other => Err(format!("another node responds: {other:?}")),
        },
        Err(status) => refusal(&status),
    }
}

async fn probe_admin(
    args: &ProbeArgs,
    network: &ProbeNetwork,
) -> Result<(Access, Vec<RegisteredNode>), String> {
    let mut request = Request::new(DescribeClusterRequest { latest: true });
    // An operator claims no identity.
    if !args.operator {
        for (key, value) in [
            ("chronik-node", args.node.to_string()),
            ("chronik-directory", args.directory.to_string()),
        ] {
            let value = value.parse().expect("digits, letters and dashes are ASCII");
            request.metadata_mut().insert(key, value);
        }
    }
    let connection = match dial_grpc(args, network).await {
        Ok(connection) => connection,
        Err(why) => return Ok((Access::refused(why), Vec::new())),
    };
    let mut client = AdminClient::new(connection.channel);
    match client.describe_cluster(request).await {
        Ok(response) => {
            let nodes = response.into_inner().nodes.into_iter();
            let nodes = nodes.map(|node| RegisteredNode {
                node: node.id,
                directory: node.directory,
                epoch: node.epoch,
            });
            Ok((Access::Accepted, nodes.collect()))
        }
        Err(status) => Ok((refusal(&status)?, Vec::new())),
    }
}

/// Reads the reason of a refusal. Other errors are not a refusal.
fn refusal(status: &Status) -> Result<Access, String> {
    match (status.code(), grpc::innermost(status)) {
        (Code::Unauthenticated | Code::PermissionDenied, _) => {
            Ok(Access::refused(status.message()))
        }
        // The connection was closed during or after the TLS handshake.
        (_, Some(why)) => Ok(Access::refused(why)),
        (code, None) => Err(format!("{code}: {}", status.message())),
    }
}
