//! The two sides of a run, and the network between them. A mirror reaches its source with the real
//! client, and the source serves it on real connections.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use chronik_base::io::net::{Network, Stream};
use chronik_base::security::Principal;
use chronik_client::{Connector, NetworkClient};
use chronik_core::metadata::ListenerId;
use chronik_kafka::network::in_process::InProcessListener;
use chronik_mirror::source::{SourceConnector, SourceError};
use futures::future::BoxFuture;
use tokio::io::copy_bidirectional;
use tokio::runtime::Handle;
use tokio::task::JoinSet;
use tokio::time::timeout;

use super::plan::MirrorPlan;
use crate::machine::{CLUSTER_ID, ServingNode};
use crate::network::{ProcessId, SimNetwork};
use crate::scenario::Scenario;
use crate::trace::Trace;
use chronik_server::node::MirrorSetup;

const KAFKA_PORT: u16 = 9092;
const CONNECT_TIMEOUT: Duration = Duration::from_millis(500);
/// The machines of the second side have numbers from this one on, in the network between the sides.
const MAX_MACHINES: i32 = 10;

/// East is the first source.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Side {
    East,
    West,
}

impl Side {
    pub(super) const BOTH: [Self; 2] = [Self::East, Self::West];

    /// The side that is the source after so many takeovers.
    pub(super) fn after(takeovers: usize) -> Self {
        Self::BOTH[takeovers % 2]
    }

    pub(super) fn other(self) -> Self {
        Self::after(self as usize + 1)
    }

    fn machine(self, node: i32) -> i32 {
        self as i32 * MAX_MACHINES + node
    }

    fn address(self, node: i32) -> String {
        format!("node{}:{KAFKA_PORT}", self.machine(node))
    }
}

/// What the machines of one side need to be a source and a destination.
#[derive(Clone)]
pub(crate) struct Site {
    side: Side,
    /// Between the sides.
    pub(super) net: SimNetwork,
    /// Of the other side.
    source: Arc<Scenario>,
}

impl Site {
    /// The site of the first source. `None` if the scenario has no mirrors.
    pub(crate) fn first(seed: u64, scenario: &Scenario, trace: &Trace) -> Option<Self> {
        scenario.mirrors.as_ref().map(|_| Self {
            side: Side::East,
            net: SimNetwork::new(seed ^ 0x3a9, scenario.latency, trace.clone()),
            source: Arc::new(scenario.at(Side::West)),
        })
    }

    /// The site of the other side.
    pub(super) fn opposite(&self) -> Self {
        Self {
            side: self.side.other(),
            net: self.net.clone(),
            source: Arc::new(self.source.at(self.side)),
        }
    }

    pub(crate) fn cluster_id(&self) -> &'static str {
        match self.side {
            Side::East => CLUSTER_ID,
            Side::West => "simulated-cluster-west",
        }
    }

    /// What the notes of this side begin with.
    pub(crate) fn label(&self) -> &'static str {
        match self.side {
            Side::East => "East: ",
            Side::West => "West: ",
        }
    }

    pub(crate) fn settings(&self) -> impl Iterator<Item = (&'static str, String)> {
        let replicas = self.source.at(self.side).nodes.to_string();
        MirrorPlan::settings().chain([("default.replication.factor", replicas)])
    }

    /// Connects a new process to the other side.
    pub(crate) fn attach(&self, process: ProcessId) -> Uplink {
        Uplink {
            site: self.clone(),
            network: self.net.attach(self.outside(process)),
        }
    }

    /// Ends the connections of a process to the other side.
    pub(crate) fn detach(&self, process: ProcessId, power_loss: bool) {
        self.net.detach(self.outside(process), power_loss);
    }

    /// Holds back what a node of this side sends to the other side.
    pub(super) fn cut(&self, node: i32) {
        for other in 0..self.source.nodes {
            let (from, to) = (self.side.machine(node), self.side.other().machine(other));
            self.net.cut_port(from, to, KAFKA_PORT);
        }
    }

    fn outside(&self, process: ProcessId) -> ProcessId {
        ProcessId {
            machine: self.side.machine(process.machine),
            ..process
        }
    }
}

/// The access of one process to the other side.
#[derive(Clone)]
pub(crate) struct Uplink {
    site: Site,
    network: Arc<dyn Network>,
}

impl Uplink {
    pub(crate) fn mirror_setup(&self) -> MirrorSetup {
        let plan = self.site.source.mirrors.as_ref();
        MirrorSetup {
            connector: Arc::new(self.clone()),
            options: plan.expect("this run has mirrors").options(),
        }
    }

    /// Serves the other side's mirror for as long as the node serves clients.
    pub(crate) async fn serve(self, node: Arc<ServingNode>) {
        let address = self.site.side.address(node.process.machine);
        let serve = async {
            let listener = self.network.listen(&address).await;
            let mut listener = listener.expect("the earlier process has ended");
            let (broker, id) = (node.broker.clone(), ListenerId::UNNAMED);
            let kafka = InProcessListener::new(broker, id, Arc::default(), Handle::current());
            let mut relays = JoinSet::new();
            while let Ok(mut outer) = listener.accept().await {
                if let Ok(mut inner) = kafka.connect(Principal::anonymous().into(), outer.peer.ip())
                {
                    relays.spawn(
                        async move { copy_bidirectional(&mut outer.stream, &mut inner).await },
                    );
                }
            }
        };
        node.listener_closed.run_until_cancelled(serve).await;
    }
}

impl SourceConnector for Uplink {
    fn client<'a>(&'a self, _: &'a str) -> BoxFuture<'a, Result<Arc<NetworkClient>, SourceError>> {
        let nodes: Vec<_> = (0..self.site.source.nodes).collect();
        let client = NetworkClient::through(Arc::new(self.clone()), &nodes);
        Box::pin(std::future::ready(Ok(client)))
    }
}

impl Connector for Uplink {
    fn client_id(&self) -> &'static str {
        "mirror"
    }

    fn connect(&self, node: i32) -> BoxFuture<'_, io::Result<Box<dyn Stream>>> {
        Box::pin(async move {
            let address = self.site.side.other().address(node);
            let connection = timeout(CONNECT_TIMEOUT, self.network.dial(&address)).await??;
            Ok(connection.stream)
        })
    }
}
