//! The ports on which a node accepts other nodes, and the addresses that the others use.

use chronik_base::io::net::{Listener, Network};
use chronik_config::{HostPort, NodeConfig};

use super::{NodeError, failed, refused};

/// The addresses that other nodes use to connect to this node.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct AdvertisedAddresses {
    /// Accepts Raft messages and requests of administrators.
    pub grpc: HostPort,
    /// Accepts records from partition leaders.
    pub wal: HostPort,
}

pub(super) struct Listeners {
    pub(super) addresses: AdvertisedAddresses,
    pub(super) grpc: Box<dyn Listener>,
    pub(super) wal: Box<dyn Listener>,
}

/// Listens on both ports. The host of `advertised_addr`, the address for Kafka clients, is
/// advertised to other nodes if nothing else is configured.
pub(super) async fn listen(
    network: &dyn Network,
    config: &NodeConfig,
    advertised_addr: &HostPort,
) -> Result<Listeners, NodeError> {
    let cluster = &config.cluster;
    let grpc = listen_on(network, "grpc_addr", &cluster.grpc_addr).await?;
    let wal = listen_on(network, "wal_receiver_addr", &cluster.wal_receiver_addr).await?;
    let advertised_grpc = advertised_address(
        cluster
            .grpc_advertised_addr
            .as_ref()
            .or_else(|| cluster.initial_voter_address(config.node_id)),
        &cluster.grpc_addr,
        grpc.local_addr().port(),
        &advertised_addr.host,
    );
    let advertised_wal = advertised_address(
        cluster.wal_receiver_advertised_addr.as_ref(),
        &cluster.wal_receiver_addr,
        wal.local_addr().port(),
        &advertised_grpc.host,
    );
    Ok(Listeners {
        addresses: AdvertisedAddresses {
            grpc: advertised_grpc,
            wal: advertised_wal,
        },
        grpc,
        wal,
    })
}

async fn listen_on(
    network: &dyn Network,
    setting: &str,
    address: &HostPort,
) -> Result<Box<dyn Listener>, NodeError> {
    network
        .listen(&address.to_string())
        .await
        .map_err(|error| match error.kind() {
            std::io::ErrorKind::AddrInUse => {
                refused(format!("{setting} {address} is in use by another process"))
            }
            std::io::ErrorKind::PermissionDenied => {
                refused(format!("cannot listen on {setting} {address}: {error}"))
            }
            _ => failed(format!("cannot listen on {setting} {address}: {error}")),
        })
}

/// Returns the configured address, or else the address that the node listens on. If that is a
/// wildcard address, `default_host` replaces the host. `port` is the actual port, because the
/// setting may be 0.
fn advertised_address(
    configured: Option<&HostPort>,
    listen_addr: &HostPort,
    port: u16,
    default_host: &str,
) -> HostPort {
    if let Some(address) = configured {
        return address.clone();
    }
    HostPort {
        host: if listen_addr.is_wildcard() {
            default_host.to_owned()
        } else {
            listen_addr.host.clone()
        },
        port,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn address(text: &str) -> HostPort {
        text.parse().expect("an address")
    }

    #[test]
    fn the_advertised_address_is_configured_or_derived() {
        for (configured, listen_addr, expected) in [
            (Some("node-1.example:1"), "0.0.0.0:9291", "node-1.example:1"),
            (None, "0.0.0.0:9291", "host:7"),
            (None, "[::]:9291", "host:7"),
            (None, "127.0.0.1:0", "127.0.0.1:7"),
            (None, "node-1:9291", "node-1:7"),
        ] {
            let configured = configured.map(address);
            assert_eq!(
                advertised_address(configured.as_ref(), &address(listen_addr), 7, "host"),
                address(expected),
                "{listen_addr}"
            );
        }
    }
}
