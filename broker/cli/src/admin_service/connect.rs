//! The connection to an admin service, and the flags that select it.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use chronik_base::ids::NodeId;
use chronik_base::io::grpc::innermost;
use chronik_base::io::net::real::RealNetwork;
use chronik_base::io::net::tls::TlsNetwork;
use chronik_base::io::net::{Expected, Network, PeerIdentity};
use chronik_config::environment;
use chronik_mirror::proto::mirrors_client::MirrorsClient;
use clap::Args;
use futures::future::join_all;
use tonic::service::interceptor::InterceptedService;
use tonic::transport::Channel;
use tonic::{Code, Response, Status};

use crate::Failure;
use crate::address_flags::{DEFAULT_ADMIN_ADDRESS, admin_flag};
use crate::args::CLIENT_OPTIONS;
use crate::exit::{note, status_text};
use chronik_server::admin::proto::admin_client::AdminClient;
use chronik_server::admin::proto::{DescribeNodeRequest, DescribeNodeResponse};
use chronik_server::admin::{AdminServiceClient, ClaimedIdentity, channel};

/// The time limit of a request. The removal of a node waits up to 30 s for each of two commits, and as long
/// for the Raft group.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(100);
/// The time for one address to answer the first request.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);
/// How long to try other nodes after the connection was lost.
pub(crate) const RECONNECT_TIMEOUT: Duration = Duration::from_mins(1);
/// How long a command waits for a leader. A stopping leader tries for 1 s to hand over, and an election
/// begins within 1 s. That leaves time for two more, and still reports a lost majority soon.
pub(crate) const ELECTION_TIMEOUT: Duration = Duration::from_secs(4);
/// The pause before a node is asked for the leader again.
pub(crate) const ELECTION_POLL_INTERVAL: Duration = Duration::from_millis(100);
/// After this time, the user sees what a command waits for.
const REPORT_WAIT_AFTER: Duration = Duration::from_secs(2);
/// The maximum size of a response: a list of 100,000 partitions fits.
const MAX_RESPONSE_BYTES: usize = 64 << 20;

/// A client of the service for mirrors, which a node serves beside its admin service.
pub(crate) type MirrorsServiceClient = MirrorsClient<InterceptedService<Channel, ClaimedIdentity>>;

/// The flags of all `chronik cluster` and `chronik mirror` commands.
#[derive(Debug, Clone, Args)]
pub(crate) struct AdminArgs {
    /// gRPC addresses of one or more nodes; the first that answers is used; if only --bootstrap is given,
    /// the cluster there is asked for them
    #[arg(
        long,
        global = true,
        value_name = "HOST:PORT[,…]",
        default_value = DEFAULT_ADMIN_ADDRESS,
        env = "CHRONIK_ADMIN",
        hide_env = true,
        help_heading = CLIENT_OPTIONS
    )]
    admin: String,
    /// Directory with ca.crt, tls.crt and tls.key of a node or an operator; required if the cluster
    /// uses TLS
    #[arg(
        long,
        global = true,
        value_name = "DIR",
        env = "CHRONIK_TLS_DIR",
        hide_env = true,
        help_heading = CLIENT_OPTIONS
    )]
    tls_dir: Option<PathBuf>,
    #[arg(skip = REQUEST_TIMEOUT)]
    request_timeout: Duration,
}

impl AdminArgs {
    pub(crate) fn new(admin: String, tls_dir: Option<PathBuf>) -> Self {
        Self {
            admin,
            tls_dir,
            request_timeout: REQUEST_TIMEOUT,
        }
    }

    /// For a request that takes longer than others.
    pub(crate) fn with_request_timeout(self, request_timeout: Duration) -> Self {
        Self {
            request_timeout,
            ..self
        }
    }

    /// The same credentials for another node.
    pub(crate) fn at(&self, address: &str) -> Self {
        Self {
            admin: address.to_owned(),
            ..self.clone()
        }
    }

    /// The `--admin` flag that a suggested command needs to reach the same cluster.
    pub(crate) fn admin_flag(&self) -> String {
        admin_flag(&self.admin)
    }

    fn addresses(&self) -> impl Iterator<Item = &str> {
        let addresses = self.admin.split(',').map(str::trim);
        addresses.filter(|address| !address.is_empty())
    }

    /// Connects to the first address that answers.
    pub(crate) async fn connect(&self) -> Result<AdminConnection, Failure> {
        let credentials = self.credentials().await?;
        let mut failures = Vec::new();
        for address in self.addresses() {
            match self.connect_to(address, &credentials).await {
                Ok((connection, _)) => return Ok(connection),
                Err(why) => failures.push(connect_failure(address, &why)),
            }
        }
        if failures.is_empty() {
            return Err(Failure::Usage("--admin: no address was given".to_owned()));
        }
        Err(Failure::Failed(failures.join("\n")))
    }

    /// Connects to a node, and makes sure that its admin service answers.
    async fn connect_to(
        &self,
        address: &str,
        credentials: &Credentials,
    ) -> Result<(AdminConnection, DescribeNodeResponse), Status> {
        let channel = channel(
            Arc::clone(&credentials.network),
            address,
            credentials.expected.clone(),
            self.request_timeout,
        )?;
        let mut client = AdminClient::with_interceptor(channel.clone(), credentials.claim)
            .max_decoding_message_size(MAX_RESPONSE_BYTES);
        let mirrors = MirrorsClient::with_interceptor(channel, credentials.claim)
            .max_decoding_message_size(chronik_mirror::MAX_MESSAGE_BYTES);
        let node = tokio::time::timeout(
            CONNECT_TIMEOUT,
            client.describe_node(DescribeNodeRequest {}),
        )
        .await
        .map_err(|_| Status::deadline_exceeded("no answer in time"))??;
        let connection = AdminConnection {
            client,
            mirrors,
            args: self.clone(),
            credentials: credentials.clone(),
        };
        Ok((connection, node.into_inner()))
    }

    async fn credentials(&self) -> Result<Credentials, Failure> {
        let network: Arc<dyn Network> = Arc::new(RealNetwork);
        let Some(dir) = &self.tls_dir else {
            return Ok(Credentials {
                network,
                expected: None,
                claim: ClaimedIdentity::OPERATOR,
            });
        };
        let tls = TlsNetwork::open(network, dir)
            .await
            .map_err(|why| Failure::Usage(format!("--tls-dir: {why}")))?;
        let certificate = tls.identity();
        let claim = match certificate.node {
            None => ClaimedIdentity::OPERATOR,
            Some(_) => claim(&certificate, configured_node_id()?),
        };
        Ok(Credentials {
            network: Arc::new(tls),
            expected: Some(Expected {
                cluster: certificate.cluster,
                node: None,
            }),
            claim,
        })
    }
}

/// How to connect to a node: as which caller, and which nodes to accept.
#[derive(Clone)]
struct Credentials {
    network: Arc<dyn Network>,
    expected: Option<Expected>,
    claim: ClaimedIdentity,
}

fn configured_node_id() -> Result<Option<NodeId>, Failure> {
    chronik_config::node_id_in_environment(environment())
        .map_err(|why| Failure::Usage(why.to_string()))
}

/// The identity to claim with a node's certificate.
///
/// In a broker's container the environment configures the node id. The command claims that id, so
/// that another node's certificate is refused, as it is for the broker. Elsewhere it claims the
/// certificate's own identity.
fn claim(certificate: &PeerIdentity, configured: Option<NodeId>) -> ClaimedIdentity {
    let certified = certificate
        .node
        .and_then(|node| NodeId::try_from(node).ok());
    certified.map_or(ClaimedIdentity::OPERATOR, |certified| {
        ClaimedIdentity::node(configured.unwrap_or(certified), None)
    })
}

/// An admin service that has answered.
pub(crate) struct AdminConnection {
    pub(crate) client: AdminServiceClient,
    pub(crate) mirrors: MirrorsServiceClient,
    args: AdminArgs,
    credentials: Credentials,
}

impl AdminConnection {
    /// Connects again, maybe to another node, after the connection was lost.
    pub(crate) async fn reconnect(&self) -> Result<Self, Failure> {
        self.args.connect().await
    }

    /// The `--admin` flag that a suggested command needs to reach the same cluster.
    pub(crate) fn admin_flag(&self) -> String {
        self.args.admin_flag()
    }

    /// The given addresses. There is at least one.
    pub(crate) fn addresses(&self) -> impl Iterator<Item = &str> {
        self.args.addresses()
    }

    /// Connects to a node with the same credentials. Also returns what the node says about itself.
    pub(crate) async fn connect_to(
        &self,
        address: &str,
    ) -> Result<(Self, DescribeNodeResponse), Status> {
        self.args.connect_to(address, &self.credentials).await
    }

    /// The addresses that can't be reached from here, each with the reason.
    pub(crate) async fn unreachable_addresses(
        &self,
        addresses: impl Iterator<Item = &str>,
    ) -> Vec<String> {
        let attempts = addresses.map(async |address| {
            let why = self.connect_to(address).await.err()?;
            Some(format!("{address}: {}", status_text(&why)))
        });
        join_all(attempts).await.into_iter().flatten().collect()
    }
}

/// Waits for the response to a command. It can take half a minute: a new voter has to catch up first, or there
/// is no metadata leader. A message then says where to look.
pub(crate) async fn send_command<T>(
    response: impl Future<Output = Result<Response<T>, Status>>,
) -> Result<T, Failure> {
    let mut response = std::pin::pin!(response);
    if let Ok(in_time) = tokio::time::timeout(REPORT_WAIT_AFTER, &mut response).await {
        return Ok(in_time?.into_inner());
    }
    note(
        "still waiting for the cluster; `chronik cluster voters` shows whether it has a leader and how far the voters are",
    );
    Ok(response.await?.into_inner())
}

/// Whether a request failed because its node is starting or stopping, or the connection broke.
pub(crate) fn is_interrupted(status: &Status) -> bool {
    let is_transport_error = innermost(status).is_some();
    is_transport_error
        || matches!(
            status.code(),
            Code::Unavailable | Code::Cancelled | Code::Unknown
        )
}

/// Why a connection failed. A node that answers but is not ready, for example while it starts,
/// gives the reason itself.
fn connect_failure(address: &str, status: &Status) -> String {
    let why = status_text(status);
    if innermost(status).is_none() {
        match status.code() {
            Code::Unavailable => return format!("{address} can't answer now: {why}"),
            Code::Unauthenticated | Code::PermissionDenied => {
                return format!("{address} refuses this certificate: {why}");
            }
            _ => {}
        }
    }
    format!(
        "can't reach an admin service at {address}: {why}; use the gRPC port of a node (--admin HOST:PORT), and a certificate if the cluster uses TLS (--tls-dir DIR)"
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_node_that_answers_is_not_called_unreachable() {
        let starting = connect_failure("a:1", &Status::unavailable("this node is starting"));
        assert_eq!(starting, "a:1 can't answer now: this node is starting");
        let refused = connect_failure("a:1", &Status::unauthenticated("use that of node 1"));
        assert_eq!(refused, "a:1 refuses this certificate: use that of node 1");
        let refused = std::io::Error::from(std::io::ErrorKind::ConnectionRefused);
        let mut status = Status::unavailable("transport error");
        status.set_source(Arc::new(refused));
        let unreachable = connect_failure("a:1", &status);
        assert!(
            unreachable.starts_with("can't reach an admin service at a:1: connection refused; "),
            "{unreachable}"
        );
    }

    #[test]
    fn the_configured_node_id_is_claimed_before_that_of_the_certificate() {
        let certificate = |node| PeerIdentity {
            cluster: "c".to_owned(),
            node,
        };
        let node = |id| ClaimedIdentity::node(NodeId::new(id), None);
        assert_eq!(claim(&certificate(Some(2)), None), node(2));
        assert_eq!(
            claim(&certificate(Some(2)), Some(NodeId::new(1))),
            node(1),
            "so that the service refuses the other node's certificate"
        );
        assert_eq!(
            claim(&certificate(None), Some(NodeId::new(1))),
            ClaimedIdentity::OPERATOR
        );
    }
}
