//! The settings that connect a node to its cluster: the addresses and the security of its links,
//! and the nodes through which it finds its cluster.

use std::collections::BTreeSet;
use std::net::IpAddr;
use std::path::PathBuf;

use chronik_base::ids::NodeId;

use super::HostPort;

/// The allowed numbers of initial voters. An even number does not tolerate more failures than the
/// odd number below it.
const ALLOWED_VOTER_COUNTS: [usize; 3] = [1, 3, 5];

/// How the links between nodes (WAL, Raft, admin) are protected.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum LinkSecurity {
    /// Mutual TLS with the credentials in this directory: `ca.crt`, `tls.crt` and `tls.key`.
    Tls(PathBuf),
    /// Plaintext, only between nodes on the same machine.
    LoopbackOnly,
    /// Plaintext between any nodes, because `insecure_links` is set.
    Insecure,
}

/// A voter of the Raft group that a new cluster begins with. In the settings: `ID@HOST:PORT`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct InitialVoter {
    pub node: NodeId,
    /// The address of the voter's gRPC port.
    pub address: HostPort,
}

/// The settings that connect a node to its cluster.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ClusterConfig {
    pub grpc_addr: HostPort,
    pub grpc_advertised_addr: Option<HostPort>,
    pub wal_receiver_addr: HostPort,
    pub wal_receiver_advertised_addr: Option<HostPort>,
    /// Ordered as in the setting. All initial voters must have the same list, in the same order.
    pub initial_voters: Vec<InitialVoter>,
    pub seeds: Vec<HostPort>,
    pub link_security: LinkSecurity,
    /// Addresses of followers. If there are any, they replace those in the metadata.
    pub replication_followers: Vec<HostPort>,
}

impl ClusterConfig {
    /// Returns whether the node forms a cluster by itself.
    pub fn is_standalone(&self) -> bool {
        self.initial_voters.is_empty() && self.seeds.is_empty()
    }

    /// Returns the address of a node's gRPC port if the node is an initial voter.
    pub fn initial_voter_address(&self, node: NodeId) -> Option<&HostPort> {
        self.initial_voters
            .iter()
            .find(|voter| voter.node == node)
            .map(|voter| &voter.address)
    }

    /// Checks rules that concern several settings.
    pub(super) fn check(&self, node: NodeId, explicit_ids: ExplicitIds) -> Result<(), String> {
        if !self.is_standalone() {
            let given = if self.initial_voters.is_empty() {
                "seeds"
            } else {
                "initial_voters"
            };
            for (setting, is_explicit) in [
                ("node_id", explicit_ids.node),
                ("cluster_id", explicit_ids.cluster),
            ] {
                if !is_explicit {
                    return Err(format!(
                        "{given} is given without {setting}, which has no default in a cluster"
                    ));
                }
            }
        }
        if self.initial_voters.is_empty() {
            return Ok(());
        }
        self.check_voters()?;
        match (self.initial_voter_address(node), &self.grpc_advertised_addr) {
            (None, _) if self.seeds.is_empty() => Err(format!(
                "node_id={node} is not in initial_voters and no seeds are set, so the node cannot find its cluster"
            )),
            (Some(expected), Some(advertised)) if expected != advertised => Err(format!(
                "grpc_advertised_addr={advertised} differs from the address of node {node} in initial_voters, {expected}"
            )),
            _ => Ok(()),
        }
    }

    fn check_voters(&self) -> Result<(), String> {
        let count = self.initial_voters.len();
        if !ALLOWED_VOTER_COUNTS.contains(&count) {
            return Err(format!(
                "initial_voters names {count} nodes; there must be 1, 3 or 5"
            ));
        }
        let (mut ids, mut addresses) = (BTreeSet::new(), BTreeSet::new());
        for InitialVoter { node, address } in &self.initial_voters {
            if !ids.insert(*node) {
                return Err(format!("initial_voters names node {node} twice"));
            }
            if !addresses.insert(address.to_string()) {
                return Err(format!("initial_voters names the address {address} twice"));
            }
        }
        Ok(())
    }
}

/// Whether the ids of the node and of the cluster were given. Otherwise they are defaults.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct ExplicitIds {
    pub(super) node: bool,
    pub(super) cluster: bool,
}

impl LinkSecurity {
    /// Derives the security from the settings `tls_dir` and `insecure_links`.
    pub(super) fn from_settings(tls_dir: Option<PathBuf>, insecure: bool) -> Result<Self, String> {
        match (tls_dir, insecure) {
            (Some(_), true) => Err("tls_dir and insecure_links=true cannot both be set".to_owned()),
            (Some(dir), false) => Ok(Self::Tls(dir)),
            (None, true) => Ok(Self::Insecure),
            (None, false) => Ok(Self::LoopbackOnly),
        }
    }

    /// Returns the address to listen on: the given value of `setting`, or its default. Without TLS
    /// and without `insecure_links` it must be a loopback address. The addresses of a host name are
    /// checked when the node listens on them (`chronik_base::io::net::plain`).
    pub(super) fn listen_addr(
        &self,
        setting: &str,
        given: Option<HostPort>,
        default: HostPort,
    ) -> Result<HostPort, String> {
        let is_reachable_from_outside = |address: &HostPort| {
            address
                .host
                .parse::<IpAddr>()
                .is_ok_and(|ip| !ip.to_canonical().is_loopback())
        };
        match given {
            Some(address) if *self == Self::LoopbackOnly && is_reachable_from_outside(&address) => {
                Err(format!(
                    "{setting}={address} would accept plaintext from other machines; set tls_dir, or allow it with insecure_links=true"
                ))
            }
            Some(address) => Ok(address),
            None if *self == Self::LoopbackOnly => Ok(HostPort {
                host: "127.0.0.1".to_owned(),
                ..default
            }),
            None => Ok(default),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::load;

    fn load_cluster_config(settings: &[(&str, &str)]) -> Result<ClusterConfig, String> {
        let given = settings
            .iter()
            .map(|(name, value)| ((*name).to_owned(), (*value).to_owned()));
        load(None, [], given)
            .map(|config| config.cluster)
            .map_err(|error| error.to_string())
    }

    const THREE_VOTERS: (&str, &str) = ("initial_voters", "0@a:9391,1@b:9391,2@c:9391");
    /// The settings of a node in a cluster of three.
    const NODE_1: [(&str, &str); 4] = [
        ("node_id", "1"),
        ("cluster_id", "c"),
        THREE_VOTERS,
        ("insecure_links", "true"),
    ];

    fn node_1_with<'a>(settings: &[(&'a str, &'a str)]) -> Vec<(&'a str, &'a str)> {
        [&NODE_1[..], settings].concat()
    }

    #[test]
    fn a_node_by_itself_forms_its_cluster_and_its_links_stay_on_the_machine() {
        let standalone = load_cluster_config(&[]).expect("the defaults are valid");
        assert!(standalone.is_standalone());
        assert_eq!(standalone.link_security, LinkSecurity::LoopbackOnly);
        assert_eq!(standalone.grpc_addr.to_string(), "127.0.0.1:9391");
        assert_eq!(standalone.wal_receiver_addr.to_string(), "127.0.0.1:9291");
    }

    #[test]
    fn protected_and_insecure_links_listen_everywhere() {
        for (name, value, links) in [
            (
                "tls_dir",
                "/etc/chronik/tls",
                LinkSecurity::Tls(PathBuf::from("/etc/chronik/tls")),
            ),
            ("insecure_links", "true", LinkSecurity::Insecure),
        ] {
            let config = load_cluster_config(&[(name, value)]).expect("valid");
            assert_eq!(config.link_security, links);
            assert_eq!(config.grpc_addr.to_string(), "0.0.0.0:9391");
            assert_eq!(config.wal_receiver_addr.to_string(), "0.0.0.0:9291");
        }
    }

    #[test]
    fn the_initial_voters_are_ids_and_addresses_in_order() {
        let config = load_cluster_config(&NODE_1).expect("valid");
        let voters: Vec<String> = config
            .initial_voters
            .iter()
            .map(|voter| format!("{}@{}", voter.node, voter.address))
            .collect();
        assert_eq!(voters, ["0@a:9391", "1@b:9391", "2@c:9391"]);
        assert_eq!(
            config
                .initial_voter_address(NodeId::new(1))
                .map(ToString::to_string)
                .as_deref(),
            Some("b:9391")
        );
        assert_eq!(config.initial_voter_address(NodeId::new(7)), None);
    }

    #[test]
    fn a_node_that_joins_later_needs_only_seeds() {
        let config = load_cluster_config(&[
            ("node_id", "7"),
            ("cluster_id", "c"),
            ("seeds", "chronik:9391, [::1]:1"),
        ]);
        let config = config.expect("valid");
        let seeds: Vec<String> = config.seeds.iter().map(ToString::to_string).collect();
        assert_eq!(seeds, ["chronik:9391", "[::1]:1"]);
        assert!(!config.is_standalone());
    }

    #[test]
    fn contradictory_settings_are_refused_by_name() {
        type Case<'a> = (&'a [(&'a str, &'a str)], &'a [&'a str]);
        let cases: &[Case<'_>] = &[
            (
                &[THREE_VOTERS, ("cluster_id", "c")],
                &["initial_voters", "without node_id"],
            ),
            (
                &[THREE_VOTERS, ("node_id", "0")],
                &["initial_voters", "without cluster_id"],
            ),
            (
                &[("seeds", "a:1"), ("node_id", "0")],
                &["seeds", "without cluster_id"],
            ),
            (
                &node_1_with(&[("node_id", "7")]),
                &["node_id=7", "not in initial_voters"],
            ),
            (
                &node_1_with(&[("grpc_advertised_addr", "z:1")]),
                &["grpc_advertised_addr=z:1", "b:9391"],
            ),
            (
                &node_1_with(&[("initial_voters", "0@a:1,1@b:1")]),
                &["names 2 nodes", "1, 3 or 5"],
            ),
            (
                &node_1_with(&[("initial_voters", "0@a:1,1@b:1,1@c:1")]),
                &["node 1 twice"],
            ),
            (
                &node_1_with(&[("initial_voters", "0@a:1,1@b:1,2@a:1")]),
                &["a:1 twice"],
            ),
            (
                &node_1_with(&[("initial_voters", "a:1")]),
                &["initial_voters", "ID@HOST:PORT"],
            ),
            (
                &node_1_with(&[("initial_voters", "1@0.0.0.0:1")]),
                &["initial_voters", "wildcard"],
            ),
            (
                &node_1_with(&[("initial_voters", "1@b:0")]),
                &["initial_voters", "port 0"],
            ),
            (
                &node_1_with(&[("initial_voters", "-1@b:1")]),
                &["initial_voters", "-1"],
            ),
            (
                &node_1_with(&[("tls_dir", "/tls")]),
                &["tls_dir", "insecure_links"],
            ),
            (
                &[("grpc_addr", "0.0.0.0:9391")],
                &["grpc_addr=0.0.0.0:9391", "tls_dir", "insecure_links"],
            ),
            (
                &[("wal_receiver_addr", "10.0.0.1:1")],
                &["wal_receiver_addr=10.0.0.1:1", "tls_dir"],
            ),
            (
                &[("insecure_links", "yes")],
                &["insecure_links", "true or false"],
            ),
            (
                &[("replication_followers", "a")],
                &["replication_followers", "host:port"],
            ),
        ];
        for (settings, parts) in cases {
            let refusal = load_cluster_config(settings).expect_err("it is refused");
            for part in *parts {
                assert!(refusal.contains(part), "{refusal:?} lacks {part:?}");
            }
        }
    }
}
