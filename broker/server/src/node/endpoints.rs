//! Publishes the addresses of this node's named listeners in the metadata, so that every node can
//! give them to clients.

use std::io;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use chronik_base::ids::{BrokerEpoch, NodeId};
use chronik_base::io::text::decode_text;
use chronik_config::{NamedAddress, NodeConfig};
use chronik_core::metadata::{Capability, Command, ListenerEndpoints, MetadataPlane};

/// Interval between two looks at the file and at the metadata.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// Keeps the addresses in the metadata equal to those in the settings and in the file.
pub(super) struct EndpointPublisher {
    metadata: Arc<dyn MetadataPlane>,
    node: NodeId,
    epoch: BrokerEpoch,
    configured: ListenerEndpoints,
    /// `advertised_listeners_file`.
    file: Option<PathBuf>,
    /// The listeners whose addresses the file can set: all but the first.
    further_listeners: Vec<Arc<str>>,
    /// The last valid content of the file.
    from_file: ListenerEndpoints,
    /// The problem that was logged last, so that it is not logged every second.
    problem: Option<String>,
}

impl EndpointPublisher {
    pub(super) fn new(
        metadata: Arc<dyn MetadataPlane>,
        config: &NodeConfig,
        epoch: BrokerEpoch,
        configured: ListenerEndpoints,
    ) -> Self {
        let further = config.listeners.iter().skip(1);
        Self {
            metadata,
            node: config.node_id,
            epoch,
            configured,
            file: config.advertised_listeners_file.clone(),
            further_listeners: further.filter_map(|it| it.id.name.clone()).collect(),
            from_file: ListenerEndpoints::new(),
            problem: None,
        }
    }

    /// Publishes changes until there can be no more.
    pub(super) async fn follow_changes(mut self) {
        while self.file.is_some() || self.problem.is_some() {
            tokio::time::sleep(CHECK_INTERVAL).await;
            self.publish().await;
        }
    }

    /// Publishes the current addresses, if the metadata has others.
    pub(super) async fn publish(&mut self) {
        let read = self.read_file().await;
        let problem = self.propose_if_changed().await.and(read).err();
        if let Some(problem) = problem.as_ref().filter(|_| problem != self.problem) {
            tracing::warn!("{problem}");
        }
        self.problem = problem;
    }

    async fn read_file(&mut self) -> Result<(), String> {
        let Some(file) = &self.file else {
            return Ok(());
        };
        let text = match tokio::fs::read(file).await {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(String::new()),
            read => read.and_then(|bytes| decode_text(&bytes)),
        };
        let endpoints = text
            .map_err(|error| error.to_string())
            .and_then(|text| self.parse(text.trim()));
        self.from_file = endpoints.map_err(|why| {
            format!(
                "advertised_listeners_file {} is not used: {why}",
                file.display()
            )
        })?;
        Ok(())
    }

    /// Ignores listeners that this node lacks: the file may be written for its next start.
    fn parse(&self, text: &str) -> Result<ListenerEndpoints, String> {
        let mut endpoints = ListenerEndpoints::new();
        if text.is_empty() {
            return Ok(endpoints);
        }
        for NamedAddress { name, address } in NamedAddress::parse_list(text)? {
            let name = name.ok_or("it must be NAME://host:port,…")?;
            if address.is_wildcard() || address.port == 0 {
                return Err(format!("clients cannot connect to {address}"));
            }
            if self.further_listeners.contains(&name) {
                endpoints.insert(name, (&address).into());
            }
        }
        Ok(endpoints)
    }

    async fn propose_if_changed(&self) -> Result<(), String> {
        let mut endpoints = self.configured.clone();
        endpoints.extend(self.from_file.clone());
        let image = self.metadata.image();
        let published = image.node(self.node).and_then(|node| image.endpoints(node));
        let mut further = self.further_listeners.iter();
        let awaits_addresses = image.supports(Capability::AwaitedAddresses)
            && further.any(|name| !endpoints.contains_key(name));
        if published.map_or(endpoints.is_empty(), |published| *published == endpoints)
            && image.awaits_addresses(self.node) == awaits_addresses
        {
            return Ok(());
        }
        let listed: Vec<String> = endpoints
            .iter()
            .map(|(name, it)| format!("{name}://{it}"))
            .collect();
        let command = Command::SetEndpoints {
            node: self.node,
            epoch: self.epoch,
            endpoints,
            awaits_addresses,
        };
        if !image.allows(&command) {
            return Err(format!(
                "only the first listener has addresses until the cluster has version {}; see: chronik cluster upgrade",
                command.since()
            ));
        }
        let failed = |why: &dyn std::fmt::Display| {
            format!("cannot publish the addresses of the listeners: {why}")
        };
        let outcome = self
            .metadata
            .propose(command)
            .await
            .map_err(|why| failed(&why))?;
        if let Some(why) = outcome.refused() {
            return Err(failed(&why));
        }
        tracing::info!(
            advertised = listed.join(","),
            awaits_addresses,
            "published the addresses of the listeners"
        );
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use chronik_config::load;
    use chronik_core::metadata::ClusterVersion;
    use chronik_core::metadata::testing::{InMemoryMetadata, node};
    use chronik_core::metadata::{Endpoint, ListenerId, Outcome};

    use super::*;

    #[tokio::test]
    async fn addresses_follow_the_file_once_the_cluster_version_allows_it() {
        let folder = tempfile::tempdir().unwrap();
        let file = folder.path().join("addresses");
        let settings = [
            ("listeners", "IN://:1,OUT://:2"),
            (
                "listener.security.protocol.map",
                "IN:PLAINTEXT,OUT:PLAINTEXT",
            ),
            ("advertised_listeners_file", file.to_str().unwrap()),
        ];
        let config = load(
            None,
            [],
            settings.map(|(name, value)| (name.into(), value.into())),
        );
        let metadata = InMemoryMetadata::at(ClusterVersion::COORDINATORS);
        let register = Command::RegisterNode {
            node: node(0),
            acked_may_be_lost: false,
        };
        let Ok(Outcome::Registered(epoch)) = metadata.propose(register).await else {
            panic!("the node is not registered");
        };
        let inner = Endpoint {
            host: node(0).host,
            port: node(0).port,
        };
        let configured = ListenerEndpoints::from([("IN".into(), inner)]);
        let mut publisher =
            EndpointPublisher::new(metadata.clone(), &config.unwrap(), epoch, configured);
        let address = |name: &str, is_first| {
            let (image, name) = (metadata.image(), Some(name.into()));
            let node = image.node(NodeId::new(0)).unwrap();
            let address = image.client_address(node, &ListenerId { name, is_first });
            address.map(|(host, port)| format!("{host}:{port}"))
        };

        std::fs::write(&file, "OUT://a:1\n").unwrap();
        publisher.publish().await;
        assert!(publisher.problem.as_ref().unwrap().contains("version 3"));
        let first = address("IN", true).expect("the registration has it");
        assert_eq!(address("OUT", false), None);

        let raise = Command::SetClusterVersion(ClusterVersion::SECURITY);
        metadata.propose(raise).await.unwrap();
        for (content, outer, has_problem) in [
            ("OUT://a:1\n", Some("a:1"), false),
            (
                "\u{feff}out://b:2,IN://c:3,NEXT://d:4\r\n",
                Some("b:2"),
                false,
            ),
            ("OUT://0.0.0.0:2", Some("b:2"), true),
            ("OUT://", Some("b:2"), true),
            ("", None, false),
        ] {
            std::fs::write(&file, content).unwrap();
            publisher.publish().await;
            assert_eq!(address("OUT", false).as_deref(), outer, "{content}");
            assert_eq!(address("IN", true).as_ref(), Some(&first));
            assert_eq!(publisher.problem.is_some(), has_problem, "{content}");
            let index = metadata.image().index();
            publisher.publish().await;
            assert_eq!(metadata.image().index(), index, "nothing has changed");
        }

        let awaits_addresses = || metadata.image().awaits_addresses(NodeId::new(0));
        assert!(
            !awaits_addresses(),
            "nodes of 0.2 would elect other leaders"
        );
        let raise = Command::SetClusterVersion(ClusterVersion::OPERATIONS);
        metadata.propose(raise).await.unwrap();
        for (content, expected) in [("", true), ("OUT://a:1", false), ("NEXT://d:4", true)] {
            std::fs::write(&file, content).unwrap();
            publisher.publish().await;
            assert_eq!(awaits_addresses(), expected, "{content}");
        }
    }
}
