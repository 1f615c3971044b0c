//! The brokers' service for mirrors, in memory. It has at most one mirror.

use std::sync::Arc;

use axum::Router;
use parking_lot::Mutex;
use prost::Message;
use tonic::Status;

use super::brokers::Metadata;
use crate::admin::mirror_proto::{
    AdoptTopicsRequest, AlterMirrorRequest, AlterMirrorResponse, ChangedTopics,
    CreateMirrorRequest, CreateMirrorResponse, DeleteMirrorRequest, DeleteMirrorResponse,
    DescribeMirrorsRequest, DescribeMirrorsResponse, FailOverTopicsRequest, FailOverTopicsResponse,
    Mirror, MirrorPhase, MirrorTopic, PauseMirrorRequest, PromoteTopicsRequest,
    PromoteTopicsResponse, Promotion, PromotionState, ResumeMirrorRequest, TopicState,
};
use crate::reconcile::tests::grpc::unary;

/// The only topic of the source.
pub(super) const TOPIC: &str = "orders";

#[derive(Default)]
pub(super) struct MirrorState {
    pub(super) mirror: Option<Mirror>,
    /// Whether the nodes lack the file for the source.
    pub(super) lacks_file: bool,
    /// What a dry run of a promotion finds.
    pub(super) obstacles: Vec<String>,
    /// Whether an adoption would delete records.
    pub(super) has_last_copy: bool,
    /// The writes that have succeeded.
    pub(super) calls: Vec<&'static str>,
}

impl MirrorState {
    pub(super) fn is_mirror_topic(&self, name: &str) -> bool {
        let mut topics = self.mirror.iter().flat_map(|it| &it.topics);
        topics.any(|it| it.name == name && it.state() != TopicState::Stopped)
    }
}

/// Notes a write, and returns the mirror that it changes.
fn write<'a>(
    metadata: &'a mut Metadata,
    call: &'static str,
    epoch: Option<u64>,
) -> Result<&'a mut Mirror, Status> {
    metadata.check(epoch)?;
    let mirror = metadata.mirroring.mirror.as_mut();
    let mirror = mirror.ok_or_else(|| Status::not_found("no such mirror"))?;
    metadata.mirroring.calls.push(call);
    Ok(mirror)
}

fn route<I, O>(
    name: &str,
    metadata: &Arc<Mutex<Metadata>>,
    handler: fn(&mut Metadata, I) -> Result<O, Status>,
) -> Router
where
    I: Message + Default + 'static,
    O: Message + 'static,
{
    let metadata = Arc::clone(metadata);
    let call = unary(move |request| handler(&mut metadata.lock(), request));
    Router::new().route(&format!("/chronik.mirror.v1.Mirrors/{name}"), call)
}

pub(super) fn routes(all: &Arc<Mutex<Metadata>>) -> Router {
    let describe = route("DescribeMirrors", all, |it, _: DescribeMirrorsRequest| {
        let mirror = it.mirroring.mirror.clone();
        Ok(DescribeMirrorsResponse {
            mirrors: vec![mirror.ok_or_else(|| Status::not_found("no such mirror"))?],
            ..DescribeMirrorsResponse::default()
        })
    });
    let alter = route("AlterMirror", all, |it, request: AlterMirrorRequest| {
        write(it, "alter", request.operator_epoch)?.spec = request.spec;
        Ok(AlterMirrorResponse {})
    });
    let delete = route("DeleteMirror", all, |it, request: DeleteMirrorRequest| {
        write(it, "delete", request.operator_epoch)?.set_phase(MirrorPhase::Deleted);
        let read_only_topics = vec![TOPIC.to_owned()];
        Ok(DeleteMirrorResponse { read_only_topics })
    });
    let pause = route("PauseMirror", all, |it, request: PauseMirrorRequest| {
        write(it, "pause", request.operator_epoch)?.set_phase(MirrorPhase::Paused);
        Ok(ChangedTopics::default())
    });
    let resume = route("ResumeMirror", all, |it, request: ResumeMirrorRequest| {
        write(it, "resume", request.operator_epoch)?.set_phase(MirrorPhase::Running);
        Ok(ChangedTopics::default())
    });
    let adopt = route("AdoptTopics", all, |it, request: AdoptTopicsRequest| {
        if it.mirroring.has_last_copy && !request.accept_loss {
            return Err(Status::failed_precondition("it deletes offsets 0 to 9"));
        }
        write(it, "adopt", request.operator_epoch)?;
        Ok(ChangedTopics::default())
    });
    let others = [
        route("CreateMirror", all, create),
        route("PromoteTopics", all, promote),
        route("FailOverTopics", all, fail_over),
    ];
    let routes = [describe, alter, delete, pause, resume, adopt].into_iter();
    routes.chain(others).fold(Router::new(), Router::merge)
}

fn create(it: &mut Metadata, request: CreateMirrorRequest) -> Result<CreateMirrorResponse, Status> {
    if it.mirroring.lacks_file {
        return Err(Status::failed_precondition("old.properties does not exist"));
    }
    it.mirroring.mirror.get_or_insert_default();
    *write(it, "create", request.operator_epoch)? = Mirror {
        name: request.name,
        source_cluster_id: "s1".to_owned(),
        spec: request.spec,
        phase: MirrorPhase::Running.into(),
        topics: vec![MirrorTopic {
            name: TOPIC.to_owned(),
            state: TopicState::Mirroring.into(),
            lag_records: Some(7),
            ..MirrorTopic::default()
        }],
        ..Mirror::default()
    };
    Ok(CreateMirrorResponse::default())
}

#[expect(clippy::needless_pass_by_value, reason = "all handlers have one type")]
fn promote(
    it: &mut Metadata,
    request: PromoteTopicsRequest,
) -> Result<PromoteTopicsResponse, Status> {
    let promotion = Some(Promotion {
        state: PromotionState::Verifying.into(),
        obstacles: it.mirroring.obstacles.clone(),
        ..Promotion::default()
    });
    if !request.dry_run {
        let call = if request.accept_loss {
            "promote with a loss"
        } else {
            "promote"
        };
        let mirror = write(it, call, request.operator_epoch)?;
        mirror.promotion.clone_from(&promotion);
    }
    let topics = vec![TOPIC.to_owned()];
    Ok(PromoteTopicsResponse { topics, promotion })
}

fn fail_over(
    it: &mut Metadata,
    request: FailOverTopicsRequest,
) -> Result<FailOverTopicsResponse, Status> {
    let mirror = write(it, "failover", request.operator_epoch)?;
    let topics = mirror.topics.clone();
    mirror.topics[0].set_state(TopicState::Stopped);
    mirror.topics[0].failed_over = true;
    if request.topics.is_some_and(|it| it.all) {
        mirror.set_phase(MirrorPhase::Ended);
    }
    let notes = Vec::new();
    Ok(FailOverTopicsResponse { topics, notes })
}
