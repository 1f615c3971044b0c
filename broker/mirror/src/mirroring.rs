//! All that a node runs for mirrors.

use std::sync::Arc;

use chronik_coordinator::Coordinators;
use chronik_coordinator::peers::Peers;
use tokio::sync::watch;
use tonic::Status;

use crate::controller::{self, Reports};
use crate::fetcher::Fetcher;
use crate::forwarder::Forwarder;
use crate::groups::GroupSync;
use crate::nodes::{MirrorPeerService, Nodes};
use crate::proto::{ControllerReport, DescribeMirrorsRequest, DescribeMirrorsResponse};
use crate::{MirrorContext, MirrorOptions, description};

pub struct Mirroring {
    pub(crate) nodes: Arc<Nodes>,
    forwarder: Arc<Forwarder>,
}

impl Mirroring {
    /// Starts nothing.
    pub fn new(
        context: MirrorContext,
        coordinators: &Coordinators,
        peers: Arc<Peers>,
        options: MirrorOptions,
    ) -> Arc<Self> {
        let (groups, share_groups) = (
            coordinators.groups.clone(),
            coordinators.share_groups.clone(),
        );
        let local = MirrorPeerService {
            fetcher: Fetcher::new(context.clone(), options.fetcher),
            groups: GroupSync::new(context.clone(), groups, share_groups, options.groups),
            reports: Reports::default(),
            context: context.clone(),
        };
        Arc::new(Self {
            nodes: Arc::new(Nodes {
                local: Arc::new(local),
                peers,
                coordinator: coordinators.groups.clone(),
                options: options.controller,
            }),
            forwarder: Forwarder::new(context, options.forwarder),
        })
    }

    /// Copies records and offsets, and runs the controller while `leadership` has a Raft term. It is not
    /// needed before the first mirror. Runs until it is dropped, or the metadata plane ends.
    pub async fn run(&self, leadership: watch::Receiver<Option<u64>>) {
        tokio::select! {
            biased;
            () = Box::pin(controller::run(&self.nodes, leadership)) => {}
            () = Box::pin(self.groups().run()) => {}
            () = Box::pin(self.fetcher().run()) => {}
        }
    }

    pub fn fetcher(&self) -> &Arc<Fetcher> {
        &self.nodes.local.fetcher
    }

    pub fn forwarder(&self) -> &Arc<Forwarder> {
        &self.forwarder
    }

    pub fn groups(&self) -> &Arc<GroupSync> {
        &self.nodes.local.groups
    }

    /// What the controller knows about a mirror. `None` unless this node is the Raft leader.
    pub fn controller_report(&self, mirror: &str) -> Option<ControllerReport> {
        self.nodes.local.reports.of(mirror)
    }

    /// The service for the other nodes.
    pub fn peer_service(&self) -> Arc<MirrorPeerService> {
        self.nodes.local.clone()
    }

    /// Describes mirrors from this node's metadata, with what all nodes report.
    pub async fn describe(
        &self,
        request: DescribeMirrorsRequest,
    ) -> Result<DescribeMirrorsResponse, Status> {
        let image = self.nodes.local.context.metadata.image();
        description::describe(
            &self.nodes,
            &image,
            &request,
            self.nodes.options.peer_timeout,
        )
        .await
    }
}
