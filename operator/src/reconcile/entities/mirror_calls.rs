//! The calls of the brokers' service for mirrors.

use tonic::{Code, Response, Status};

use super::brokers::{Brokers, expecting};
use super::outcome::Outcome;
use crate::admin::mirror_proto::{
    AdoptTopicsRequest, AlterMirrorRequest, ChangedTopics, CreateMirrorRequest,
    DeleteMirrorRequest, DescribeMirrorsRequest, FailOverTopicsRequest, FailOverTopicsResponse,
    ImpliedSpec, Mirror, MirrorSpec, PauseMirrorRequest, PromoteTopicsRequest, Promotion,
    ResumeMirrorRequest, TopicSelection,
};
use crate::admin::root_cause;
use crate::crd::MirrorPromote;
use crate::mirror::record::{MirrorRecord, timeout_seconds};

const WHAT: &str = "the mirror";

pub(super) struct MirrorCalls<'a> {
    pub(super) brokers: &'a Brokers<'a>,
    pub(super) name: String,
}

fn is_not_found(status: &Status) -> bool {
    status.code() == Code::NotFound
}

impl MirrorCalls<'_> {
    /// `None` if the brokers have no such mirror.
    pub(super) async fn describe(&self) -> Result<Option<Mirror>, Outcome> {
        let request = DescribeMirrorsRequest {
            name: self.name.clone(),
            partitions: false,
            groups: true,
        };
        let mut client = self.brokers.mirrors_client();
        let call = expecting(is_not_found, client.describe_mirrors(request));
        let found = self.brokers.write(WHAT, call).await?.ok();
        Ok(found.and_then(|it| it.mirrors.into_iter().next()))
    }

    /// The inner error says why the brokers can't use the source.
    pub(super) async fn create(
        &self,
        spec: MirrorSpec,
        implied: ImpliedSpec,
    ) -> Result<Result<(), String>, Outcome> {
        let request = CreateMirrorRequest {
            operator_epoch: Some(self.brokers.epoch()),
            name: self.name.clone(),
            spec: Some(spec),
            implied: Some(implied),
        };
        let mut client = self.brokers.mirrors_client();
        let is_of_source =
            |it: &Status| matches!(it.code(), Code::FailedPrecondition | Code::Unavailable);
        let call = expecting(is_of_source, client.create_mirror(request));
        let created = self.brokers.write(WHAT, call).await?;
        Ok(created.map(drop).map_err(|status| root_cause(&status)))
    }

    pub(super) async fn alter(&self, spec: MirrorSpec) -> Result<(), Outcome> {
        let request = AlterMirrorRequest {
            operator_epoch: Some(self.brokers.epoch()),
            name: self.name.clone(),
            spec: Some(spec),
        };
        let mut client = self.brokers.mirrors_client();
        let call = client.alter_mirror(request);
        self.brokers.write(WHAT, call).await.map(drop)
    }

    /// Returns the topics that stay read-only.
    pub(super) async fn delete(&self) -> Result<Vec<String>, Outcome> {
        let request = DeleteMirrorRequest {
            operator_epoch: Some(self.brokers.epoch()),
            name: self.name.clone(),
            dry_run: false,
        };
        let mut client = self.brokers.mirrors_client();
        let call = expecting(is_not_found, client.delete_mirror(request));
        let deleted = self.brokers.write(WHAT, call).await?;
        Ok(deleted.map_or_default(|it| it.read_only_topics))
    }

    pub(super) async fn set_paused(&self, is_paused: bool) -> Result<(), Outcome> {
        let (operator_epoch, name) = (Some(self.brokers.epoch()), self.name.clone());
        let topics = Some(TopicSelection {
            all: true,
            names: Vec::new(),
        });
        let mut client = self.brokers.mirrors_client();
        let changed = if is_paused {
            let request = PauseMirrorRequest {
                operator_epoch,
                name,
                topics,
                dry_run: false,
            };
            self.brokers.write(WHAT, client.pause_mirror(request)).await
        } else {
            let request = ResumeMirrorRequest {
                operator_epoch,
                name,
                topics,
                dry_run: false,
            };
            let call = client.resume_mirror(request);
            self.brokers.write(WHAT, call).await
        };
        changed.map(drop)
    }

    /// Returns the topics that have become mirror topics, and what they lose.
    pub(super) async fn adopt(
        &self,
        topics: TopicSelection,
        accept_loss: bool,
    ) -> Result<ChangedTopics, Outcome> {
        let request = AdoptTopicsRequest {
            operator_epoch: Some(self.brokers.epoch()),
            name: self.name.clone(),
            topics: Some(topics),
            dry_run: false,
            accept_loss,
        };
        let mut client = self.brokers.mirrors_client();
        self.change_topics("adopt", client.adopt_topics(request))
            .await
    }

    pub(super) async fn fail_over(
        &self,
        topics: TopicSelection,
    ) -> Result<FailOverTopicsResponse, Outcome> {
        let request = FailOverTopicsRequest {
            operator_epoch: Some(self.brokers.epoch()),
            name: self.name.clone(),
            topics: Some(topics),
            dry_run: false,
        };
        let mut client = self.brokers.mirrors_client();
        self.change_topics("failover", client.fail_over_topics(request))
            .await
    }

    /// `None` if there is nothing to do.
    pub(super) async fn promote(
        &self,
        promote: &MirrorPromote,
        record: &MirrorRecord,
        topics: TopicSelection,
        dry_run: bool,
    ) -> Result<Option<Promotion>, Outcome> {
        let request = PromoteTopicsRequest {
            operator_epoch: Some(self.brokers.epoch()),
            name: self.name.clone(),
            topics: Some(topics),
            timeout_ms: u64::from(timeout_seconds(promote).unsigned_abs()) * 1000,
            fence_with_acl: promote.fence_with_acl == Some(true),
            fence_at_end: promote.fence_with_acl.is_none() && record.has_safe_defaults(),
            dry_run,
            accept_loss: promote.accept_loss,
        };
        let mut client = self.brokers.mirrors_client();
        let begun = self.change_topics("promote", client.promote_topics(request));
        Ok(begun.await?.promotion)
    }

    /// Waits for a call with the topics in this field of the spec.
    async fn change_topics<T>(
        &self,
        field: &str,
        call: impl Future<Output = Result<Response<T>, Status>>,
    ) -> Result<T, Outcome> {
        let what = format!("the topics in spec.{field}");
        let call = expecting(is_not_found, call);
        self.brokers.write(&what, call).await?.map_err(|status| {
            let why = root_cause(&status);
            let message = format!("Check spec.{field}: {}.", why.trim_end_matches('.'));
            Outcome::failed("TopicNotFound", message)
        })
    }
}
