//! The gRPC service for administrators, with one function for each RPC.
//!
//! `mirrors` checks, creates, changes and deletes mirrors. `topics` pauses, resumes, truncates and
//! adopts their topics, and `adoption_losses` guards the last of these. `takeover` promotes and fails
//! over, and `fence` is the source's part of that.

mod adoption_losses;
mod fence;
mod mirrors;
mod takeover;
mod topics;

use std::fmt::Display;
use std::sync::Arc;

use chronik_base::ids::TopicId;
use chronik_core::metadata::mirror::{Mirror, MirrorChange, MirrorCommand, MirrorTopic};
use chronik_core::metadata::{Command, Image, Outcome, Topic};
use futures::future::BoxFuture;
use tonic::{Request, Response, Status};

use crate::controller::topics::{read_only_topics, topics_of};
use crate::description::unknown_mirror;
use crate::findings::line;
use crate::nodes::Nodes;
use crate::proto::mirrors_server::Mirrors;
use crate::proto::{self, ChangedTopics, TopicSelection};
use crate::{MirrorContext, Mirroring};

/// The node's way to change the metadata for an administrator, under the operator's lease if the caller
/// has one. `attempt` says what the request was to do, as in "pause mirror old".
pub trait Proposer: Send + Sync {
    /// An image that is as new as the cluster's was at the call. Checks the lease.
    fn latest_image<'a>(
        &'a self,
        attempt: &'a str,
        operator_epoch: Option<u64>,
    ) -> BoxFuture<'a, Result<Arc<Image>, Status>>;

    /// A refusal is an error too.
    fn propose<'a>(
        &'a self,
        attempt: &'a str,
        operator_epoch: Option<u64>,
        command: Command,
    ) -> BoxFuture<'a, Result<Outcome, Status>>;
}

#[derive(Clone)]
pub struct MirrorService {
    mirroring: Arc<Mirroring>,
    proposer: Arc<dyn Proposer>,
}

/// A request that changes a mirror, with the metadata at its beginning.
struct MirrorRequest<'a> {
    proposer: &'a dyn Proposer,
    attempt: String,
    operator_epoch: Option<u64>,
    image: Arc<Image>,
    mirror: Arc<Mirror>,
}

impl MirrorService {
    pub fn new(mirroring: Arc<Mirroring>, proposer: Arc<dyn Proposer>) -> Self {
        Self {
            mirroring,
            proposer,
        }
    }

    fn nodes(&self) -> &Nodes {
        &self.mirroring.nodes
    }

    fn context(&self) -> &MirrorContext {
        &self.nodes().local.context
    }

    /// `action` is completed by "mirror NAME".
    async fn begin(
        &self,
        action: &str,
        name: &str,
        operator_epoch: Option<u64>,
    ) -> Result<MirrorRequest<'_>, Status> {
        let attempt = line(format!("{action} mirror {name}"));
        let image = self.proposer.latest_image(&attempt, operator_epoch).await?;
        let mirror = image
            .mirror(name)
            .ok_or_else(|| unknown_mirror(name))?
            .clone();
        Ok(MirrorRequest {
            proposer: &*self.proposer,
            attempt,
            operator_epoch,
            image,
            mirror,
        })
    }
}

impl MirrorRequest<'_> {
    async fn propose(&self, command: MirrorCommand) -> Result<Outcome, Status> {
        self.proposer
            .propose(&self.attempt, self.operator_epoch, Command::Mirror(command))
            .await
    }

    async fn change(&self, change: MirrorChange) -> Result<(), Status> {
        let (name, id) = (self.mirror.name.to_string(), self.mirror.id);
        self.propose(MirrorCommand::Change { name, id, change })
            .await
            .map(drop)
    }

    fn refused(&self, why: impl Display) -> Status {
        Status::failed_precondition(format!("{}: {why}", self.attempt))
    }

    fn check_active(&self) -> Result<(), Status> {
        let advice = "it has ended or was deleted; begin it again with: chronik mirror create";
        self.mirror
            .is_active()
            .then_some(())
            .ok_or_else(|| self.refused(advice))
    }

    /// The selected topics, by name. Leaves out those that are stopped, so that requests can be repeated.
    fn select(&self, selection: &TopicSelection) -> Result<Vec<(&Topic, &MirrorTopic)>, Status> {
        let name = &self.mirror.name;
        if selection.all {
            return Ok(read_only_topics(&self.image, name));
        }
        let known = topics_of(&self.image, name);
        let mut selected = Vec::new();
        for wanted in &selection.names {
            let found = known.binary_search_by(|(it, _)| (*it.name).cmp(wanted.as_str()));
            let index = found.map_err(|_| {
                Status::not_found(line(format!(
                    "{}: it has no topic {wanted}; see: chronik mirror describe {name}",
                    self.attempt
                )))
            })?;
            selected.extend(Some(known[index]).filter(|(_, it)| !it.is_stopped()));
        }
        Ok(selected)
    }
}

/// Checks a selection. Its names are sorted and distinct afterwards.
fn selection(selection: Option<TopicSelection>) -> Result<TopicSelection, Status> {
    let mut selection = selection.unwrap_or_default();
    if selection.all != selection.names.is_empty() {
        return Err(Status::invalid_argument(
            "select either all topics, or some by name",
        ));
    }
    selection.names.sort();
    selection.names.dedup();
    Ok(selection)
}

fn ids_of(topics: &[(&Topic, &MirrorTopic)]) -> Vec<TopicId> {
    topics.iter().map(|(it, _)| it.id).collect()
}

fn names_of(topics: &[(&Topic, &MirrorTopic)]) -> Vec<String> {
    topics.iter().map(|(it, _)| it.name.to_string()).collect()
}

type Answer<T> = Result<Response<T>, Status>;

fn changed(topics: Vec<String>) -> Response<ChangedTopics> {
    let notes = Vec::new();
    Response::new(ChangedTopics { topics, notes })
}

impl Mirrors for MirrorService {
    async fn check_mirror(
        &self,
        request: Request<proto::CheckMirrorRequest>,
    ) -> Answer<proto::CheckMirrorResponse> {
        self.check(request.into_inner()).await.map(Response::new)
    }

    async fn create_mirror(
        &self,
        request: Request<proto::CreateMirrorRequest>,
    ) -> Answer<proto::CreateMirrorResponse> {
        self.create(request.into_inner()).await.map(Response::new)
    }

    async fn alter_mirror(
        &self,
        request: Request<proto::AlterMirrorRequest>,
    ) -> Answer<proto::AlterMirrorResponse> {
        self.alter(request.into_inner()).await?;
        Ok(Response::new(proto::AlterMirrorResponse {}))
    }

    async fn delete_mirror(
        &self,
        request: Request<proto::DeleteMirrorRequest>,
    ) -> Answer<proto::DeleteMirrorResponse> {
        let read_only_topics = self.delete(request.into_inner()).await?;
        Ok(Response::new(proto::DeleteMirrorResponse {
            read_only_topics,
        }))
    }

    async fn describe_mirrors(
        &self,
        request: Request<proto::DescribeMirrorsRequest>,
    ) -> Answer<proto::DescribeMirrorsResponse> {
        self.describe(request.into_inner()).await.map(Response::new)
    }

    async fn pause_mirror(
        &self,
        request: Request<proto::PauseMirrorRequest>,
    ) -> Answer<ChangedTopics> {
        self.pause(request.into_inner()).await.map(changed)
    }

    async fn resume_mirror(
        &self,
        request: Request<proto::ResumeMirrorRequest>,
    ) -> Answer<ChangedTopics> {
        self.resume(request.into_inner()).await.map(changed)
    }

    async fn truncate_partitions(
        &self,
        request: Request<proto::TruncatePartitionsRequest>,
    ) -> Answer<ChangedTopics> {
        self.truncate(request.into_inner()).await.map(changed)
    }

    async fn promote_topics(
        &self,
        request: Request<proto::PromoteTopicsRequest>,
    ) -> Answer<proto::PromoteTopicsResponse> {
        self.promote(request.into_inner()).await.map(Response::new)
    }

    async fn cancel_promotion(
        &self,
        request: Request<proto::CancelPromotionRequest>,
    ) -> Answer<ChangedTopics> {
        self.cancel(request.into_inner()).await.map(changed)
    }

    async fn fail_over_topics(
        &self,
        request: Request<proto::FailOverTopicsRequest>,
    ) -> Answer<proto::FailOverTopicsResponse> {
        self.fail_over(request.into_inner())
            .await
            .map(Response::new)
    }

    async fn promote_groups(
        &self,
        request: Request<proto::PromoteGroupsRequest>,
    ) -> Answer<proto::PromoteGroupsResponse> {
        self.promote_each_group(request.into_inner()).await?;
        Ok(Response::new(proto::PromoteGroupsResponse {}))
    }

    async fn fence_topics(
        &self,
        request: Request<proto::FenceTopicsRequest>,
    ) -> Answer<proto::FenceTopicsResponse> {
        self.fence(request.into_inner()).await.map(Response::new)
    }

    async fn adopt_topics(
        &self,
        request: Request<proto::AdoptTopicsRequest>,
    ) -> Answer<ChangedTopics> {
        self.adopt(request.into_inner()).await.map(Response::new)
    }
}
