//! The controller's work for one mirror in one Raft term. Its loops are in the files beside this one.

use std::sync::Arc;
use std::time::Duration;

use chronik_client::ClientError;
use chronik_coordinator::name_pattern::InvalidPattern;
use chronik_core::metadata::mirror::{Mirror, MirrorChange, MirrorCommand, MirrorPhase};
use chronik_core::metadata::propose::CommandError;
use chronik_core::metadata::{Command, Image, ProposeError, Refused};
use parking_lot::Mutex;

use super::report::{Report, SyncTask};
use crate::findings::ranked;
use crate::nodes::Nodes;
use crate::proto::Finding;
use crate::source::SourceError;
use crate::source_admin::SourceAdmin;
use crate::{ControllerOptions, MirrorContext};

/// Why a round of copying did not finish.
#[derive(Debug, thiserror::Error)]
pub(crate) enum SyncError {
    #[error(transparent)]
    Source(#[from] SourceError),
    #[error("the source did not answer in time")]
    TimedOut,
    #[error(transparent)]
    Pattern(#[from] InvalidPattern),
    #[error(transparent)]
    NotCommitted(#[from] ProposeError),
    #[error(transparent)]
    Refused(#[from] Refused),
}

impl From<ClientError> for SyncError {
    fn from(error: ClientError) -> Self {
        Self::Source(error.into())
    }
}

impl From<CommandError> for SyncError {
    fn from(error: CommandError) -> Self {
        match error {
            CommandError::NotCommitted(why) => why.into(),
            CommandError::Refused(why) => why.into(),
        }
    }
}

/// Connects to a mirror's source.
pub(crate) async fn connect(
    context: &MirrorContext,
    options: &ControllerOptions,
    mirror: &Mirror,
) -> Result<SourceAdmin, SyncError> {
    let source = Box::pin(context.sources.of(mirror));
    let source = tokio::time::timeout(options.source_timeout, source).await;
    let source = source.map_err(|_elapsed| SyncError::TimedOut)??;
    Ok(SourceAdmin::new(source, options.source_timeout))
}

pub(super) struct Worker {
    pub(super) nodes: Arc<Nodes>,
    term: u64,
    pub(super) name: Arc<str>,
    id: u64,
    pub(super) report: Arc<Mutex<Report>>,
    /// Held from reading the source to proposing, so that an older reading never replaces the one
    /// of a promotion.
    pub(super) settings_turn: tokio::sync::Mutex<()>,
    pub(super) security_turn: tokio::sync::Mutex<()>,
}

impl Worker {
    pub(super) fn new(
        nodes: Arc<Nodes>,
        term: u64,
        mirror: &Mirror,
        report: Arc<Mutex<Report>>,
    ) -> Self {
        Self {
            nodes,
            term,
            name: mirror.name.clone(),
            id: mirror.id,
            report,
            settings_turn: tokio::sync::Mutex::default(),
            security_turn: tokio::sync::Mutex::default(),
        }
    }

    /// Runs until it is dropped.
    pub(super) async fn run(self) {
        tokio::join!(
            biased;
            Box::pin(self.follow_promotions()),
            Box::pin(self.follow_topics()),
            Box::pin(self.follow_security()),
            Box::pin(self.watch_log_starts()),
            Box::pin(self.watch_late_writes()),
        );
    }

    pub(super) fn context(&self) -> &MirrorContext {
        &self.nodes.local.context
    }

    pub(super) fn options(&self) -> &ControllerOptions {
        &self.nodes.options
    }

    pub(super) fn mirror_in<'a>(&self, image: &'a Image) -> Option<&'a Arc<Mirror>> {
        image.mirror(&self.name).filter(|it| it.id == self.id)
    }

    /// Waits for an image that fulfils a condition. Never returns once the mirror or the metadata plane
    /// is gone, because the worker is dropped then.
    pub(super) async fn wait_until(
        &self,
        condition: impl Fn(&Image, &Mirror) -> bool,
    ) -> (Arc<Image>, Arc<Mirror>) {
        let mut images = self.context().metadata.subscribe();
        loop {
            let image = images.borrow_and_update().clone();
            if let Some(mirror) = self
                .mirror_in(&image)
                .filter(|it| condition(&image, it))
                .cloned()
            {
                return (image, mirror);
            }
            drop(image);
            if images.changed().await.is_err() {
                std::future::pending::<()>().await;
            }
        }
    }

    pub(super) async fn wait_until_running(&self) -> Arc<Mirror> {
        let is_running = |mirror: &Mirror| mirror.phase == MirrorPhase::Running;
        let image = self.context().metadata.image();
        if !self.mirror_in(&image).is_some_and(|it| is_running(it)) {
            self.report.lock().clear_running();
        }
        drop(image);
        self.wait_until(|_, mirror| is_running(mirror)).await.1
    }

    /// Waits between two rounds, unless the user changes the mirror.
    pub(super) async fn pause(&self, interval: Duration, seen: &Mirror) {
        tokio::select! {
            biased;
            _ = self.wait_until(|_, it| it.phase != seen.phase || it.spec != seen.spec) => {}
            () = tokio::time::sleep(interval) => {}
        }
    }

    pub(super) async fn source_admin(&self, mirror: &Mirror) -> Result<SourceAdmin, SyncError> {
        connect(self.context(), self.options(), mirror).await
    }

    pub(super) fn command(&self, change: MirrorChange) -> Command {
        Command::Mirror(MirrorCommand::Change {
            name: self.name.to_string(),
            id: self.id,
            change,
        })
    }

    pub(super) async fn change(&self, change: MirrorChange) -> Result<(), SyncError> {
        self.propose(self.command(change)).await
    }

    /// Proposes a command that has no effect if another leader has taken over.
    pub(super) async fn propose(&self, command: Command) -> Result<(), SyncError> {
        let outcome = self
            .context()
            .metadata
            .propose_in(self.term, command)
            .await?;
        outcome.refused().map_or(Ok(()), |why| Err(why.into()))
    }

    pub(super) fn report_findings(&self, task: SyncTask, findings: Vec<Finding>) {
        self.report.lock().findings.insert(task, ranked(findings));
    }
}
