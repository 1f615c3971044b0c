//! Checks, creates, changes, deletes and describes mirrors.

use chronik_base::io::blocking;
use chronik_coordinator::name_pattern::NameMatcher;
use chronik_core::metadata::mirror::{
    MirrorChange, MirrorCommand, MirrorPhase, MirrorSpec, MirrorState, check_mirror_name,
    random_first_producer_id,
};
use chronik_core::metadata::{Capability, Command, Image};
use tokio::time::timeout;
use tonic::{Code, Status};

use super::{MirrorService, ids_of, names_of};
use crate::check::{Check, no_topic_matches};
use crate::controller::SyncError;
use crate::controller::protection::NewMirror;
use crate::controller::replicas::fewer_replicas;
use crate::controller::topics::{includes, read_only_topics};
use crate::description::unknown_mirror;
use crate::findings::{line, some_joined, stale_metadata, warning};
use crate::proto::Severity;
use crate::source_admin::SourceAdmin;
use crate::{proto, spec};

fn check_name(name: &str) -> Result<(), Status> {
    check_mirror_name(name).map_err(|why| Status::invalid_argument(why.to_string()))
}

async fn checked(spec: Option<proto::MirrorSpec>) -> Result<MirrorSpec, Status> {
    let spec = spec.ok_or_else(|| Status::invalid_argument("the request has no spec"))?;
    blocking(move || spec::decode(spec))
        .await
        .map_err(Status::invalid_argument)
}

fn unreadable(attempt: &str, why: SyncError) -> Status {
    Status::failed_precondition(format!("{attempt}: {why}"))
}

impl MirrorService {
    /// The cluster that the properties file leads to, whichever that is.
    async fn reach(&self, name: &str) -> Result<SourceAdmin, SyncError> {
        let limit = self.nodes().options.source_timeout;
        let source = timeout(limit, Box::pin(self.context().sources.unpinned(name))).await;
        Ok(SourceAdmin::new(
            source.map_err(|_elapsed| SyncError::TimedOut)??,
            limit,
        ))
    }

    pub(super) async fn check(
        &self,
        request: proto::CheckMirrorRequest,
    ) -> Result<proto::CheckMirrorResponse, Status> {
        let name = &request.name;
        check_name(name)?;
        let attempt = format!("check mirror {name}");
        let image = self.proposer.latest_image(&attempt, None).await?;
        let spec = match request.spec {
            Some(spec) => spec::effective(checked(Some(spec)).await?, &image, name),
            None => image
                .mirror(name)
                .ok_or_else(|| unknown_mirror(name))?
                .spec
                .clone(),
        };
        let check = async {
            let source_admin = self.reach(name).await?;
            let check = Check {
                nodes: self.nodes(),
                source_admin: &source_admin,
                image: &image,
                name,
                spec: &spec,
                implied: request.implied.unwrap_or_default(),
            };
            Box::pin(check.run()).await
        };
        // A check has several rounds of requests.
        let result = timeout(self.nodes().options.source_timeout * 11 / 4, check).await;
        result
            .unwrap_or(Err(SyncError::TimedOut))
            .map_err(|why| unreadable(&attempt, why))
    }

    pub(super) async fn create(
        &self,
        request: proto::CreateMirrorRequest,
    ) -> Result<proto::CreateMirrorResponse, Status> {
        let (name, operator_epoch) = (request.name, request.operator_epoch);
        check_name(&name)?;
        let spec = checked(request.spec).await?;
        let attempt = format!("create mirror {name}");
        let image = self.proposer.latest_image(&attempt, operator_epoch).await?;
        let asks_for_minimum = spec.copies_min_insync_replicas;
        let spec = spec::effective(spec, &image, &name);
        if let Some(mirror) = image.mirror(&name).filter(|it| it.is_active()) {
            if mirror.spec != spec {
                return Err(Status::already_exists(format!(
                    "{attempt}: it exists already, and copies something else; see: chronik mirror alter"
                )));
            }
            let source_cluster_id = mirror.source_cluster_id.to_string();
            return Ok(proto::CreateMirrorResponse {
                source_cluster_id,
                created: false,
                findings: Vec::new(),
            });
        }
        let source_admin = self
            .reach(&name)
            .await
            .map_err(|why| unreadable(&attempt, why))?;
        let source_cluster_id = source_admin.source().cluster_id().to_owned();
        let implied = request.implied.unwrap_or_default();
        let findings = Box::pin(self.check_new(&source_admin, &image, &spec, implied)).await;
        let mut findings = findings.map_err(|why| unreadable(&attempt, why))?;
        let errors = findings
            .iter()
            .filter(|it| it.severity() == Severity::Error);
        let errors = some_joined(errors.map(|it| &it.message), "; also, ");
        if !errors.is_empty() {
            return Err(Status::failed_precondition(format!("{attempt}: {errors}")));
        }
        if asks_for_minimum && !spec.copies_min_insync_replicas {
            let message = format!(
                "copying it needs cluster version {}; after the upgrade, run: chronik mirror alter {name} --min-insync-replicas",
                Capability::MirrorProtection.since()
            );
            findings.push(warning("min.insync.replicas", message));
        }
        let command = MirrorCommand::Create {
            name: name.clone(),
            source_cluster_id: source_cluster_id.clone(),
            spec,
            first_producer_id: random_first_producer_id(self.context().rng.u64()),
        };
        self.proposer
            .propose(&attempt, operator_epoch, Command::Mirror(command))
            .await?;
        // It may continue the topics of a deleted mirror.
        self.pause_excluded(&name, operator_epoch).await?;
        Ok(proto::CreateMirrorResponse {
            source_cluster_id,
            created: true,
            findings,
        })
    }

    /// The errors refuse a new mirror. The warnings say that it includes no topic, gives some fewer replicas
    /// than they have, or may miss groups.
    async fn check_new(
        &self,
        source_admin: &SourceAdmin,
        image: &Image,
        spec: &MirrorSpec,
        implied: proto::ImpliedSpec,
    ) -> Result<Vec<proto::Finding>, SyncError> {
        let matcher = NameMatcher::new(&spec.topics)?;
        let source = source_admin.cluster(None).await?;
        let settings = &self.context().settings;
        let mirror = NewMirror {
            image,
            has_authorizer: settings.config().authorizer.is_some(),
            spec,
            implied,
            source: &source,
        };
        let mut findings = mirror.findings(source_admin).await?;
        findings.extend(no_topic_matches(spec, &matcher, &source));
        let included = (source.topics.iter()).filter(|(name, it)| includes(&matcher, name, it));
        let names = included.map(|(name, _)| name.as_str());
        findings.extend(fewer_replicas(image, settings, spec, &source, names));
        Ok(findings)
    }

    pub(super) async fn alter(&self, request: proto::AlterMirrorRequest) -> Result<(), Status> {
        let spec = checked(request.spec).await?;
        let current = self
            .begin("alter", &request.name, request.operator_epoch)
            .await?;
        current.check_active()?;
        let spec = spec::effective(spec, &current.image, &request.name);
        if spec != current.mirror.spec {
            if current.mirror.running_promotion().is_some() {
                return Err(current.refused("a promotion is running; wait for its end"));
            }
            current.change(MirrorChange::SetSpec(spec)).await?;
        }
        self.pause_excluded(&request.name, request.operator_epoch)
            .await
    }

    /// Pauses the topics that the mirror's spec does not include.
    async fn pause_excluded(&self, name: &str, operator_epoch: Option<u64>) -> Result<(), Status> {
        let current = self
            .begin("pause the excluded topics of", name, operator_epoch)
            .await?;
        let matcher = NameMatcher::new(&current.mirror.spec.topics)
            .map_err(|why| current.refused(line(why)))?;
        let mut topics = read_only_topics(&current.image, name);
        topics.retain(|(topic, it)| {
            it.state == MirrorState::Mirroring && !matcher.matches(&topic.name)
        });
        if !topics.is_empty() {
            current
                .change(MirrorChange::PauseTopics(ids_of(&topics)))
                .await?;
        }
        Ok(())
    }

    /// Returns the topics that stay read-only.
    pub(super) async fn delete(
        &self,
        request: proto::DeleteMirrorRequest,
    ) -> Result<Vec<String>, Status> {
        let current = self
            .begin("delete", &request.name, request.operator_epoch)
            .await?;
        if !request.dry_run && current.mirror.phase != MirrorPhase::Deleted {
            current.change(MirrorChange::Delete).await?;
        }
        Ok(names_of(&read_only_topics(&current.image, &request.name)))
    }

    /// Includes all changes before the call. Without a Raft majority, this node's metadata has to do, with
    /// a finding that says so.
    pub(super) async fn describe(
        &self,
        request: proto::DescribeMirrorsRequest,
    ) -> Result<proto::DescribeMirrorsResponse, Status> {
        let has_mirrors = self.context().metadata.image().mirrors().next().is_some();
        let mut is_latest = true;
        if has_mirrors || !request.name.is_empty() {
            let latest = self.proposer.latest_image("describe mirrors", None);
            is_latest = matches!(
                timeout(self.nodes().options.peer_timeout, latest).await,
                Ok(Ok(_))
            );
        }
        match self.mirroring.describe(request).await {
            Err(why) if why.code() == Code::NotFound && !is_latest => Err(Status::unavailable(
                "this node knows no such mirror, but its metadata may be old; see: chronik cluster voters",
            )),
            Ok(mut described) if !is_latest => {
                let message = "it may be old, because its leader has not answered; see: chronik cluster voters";
                for mirror in &mut described.mirrors {
                    mirror.findings.push(stale_metadata(message));
                }
                Ok(described)
            }
            result => result,
        }
    }
}
