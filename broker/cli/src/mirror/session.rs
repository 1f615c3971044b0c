//! What a mirror command works with: the connection to the destination, the output, and the user.

use std::sync::Arc;
use std::time::{Duration, Instant};

use chronik_client::NetworkClient;
use chronik_mirror::proto::{
    DescribeMirrorsRequest, DescribeMirrorsResponse, Mirror, MirrorPhase, MirrorSpec,
};
use tonic::{Code, Status};

use crate::admin_service::{
    AdminConnection, MirrorsServiceClient, RECONNECT_TIMEOUT, is_interrupted,
};
use crate::args::GlobalArgs;
use crate::confirm::confirm;
use crate::output::Output;
use crate::{Failure, exit};

/// The pause between two descriptions while a command waits.
pub(super) const POLL_INTERVAL: Duration = Duration::from_millis(500);
/// A node that does not answer for this time hangs, and another one is asked.
const POLL_TIMEOUT: Duration = Duration::from_secs(15);

pub(super) struct Session<'a> {
    connection: AdminConnection,
    pub(super) global: &'a GlobalArgs,
    /// Whether `--yes` was given.
    pub(super) is_confirmed: bool,
}

impl<'a> Session<'a> {
    pub(super) fn new(connection: AdminConnection, global: &'a GlobalArgs, yes: bool) -> Self {
        Self {
            connection,
            global,
            is_confirmed: yes,
        }
    }

    pub(super) fn client(&self) -> MirrorsServiceClient {
        self.connection.mirrors.clone()
    }

    pub(super) fn stdout(&self) -> Output {
        self.global.stdout()
    }

    /// `chronik mirror ARGUMENTS` for the same cluster, to suggest it.
    pub(super) fn command(&self, arguments: &str) -> String {
        format!("chronik mirror {arguments}{}", self.connection.admin_flag())
    }

    /// Suggests the next step.
    pub(super) fn suggest(&self, purpose: &str, arguments: &str) {
        exit::note(&format!("{purpose}: {}", self.command(arguments)));
    }

    /// Fails unless the user agrees to `action`.
    pub(super) fn confirm(&self, details: &str, action: &str) -> Result<(), Failure> {
        if self.is_confirmed || confirm(details, action)? {
            Ok(())
        } else {
            Err(Failure::Failed("nothing was changed".to_owned()))
        }
    }

    /// Describes a mirror. Of its partitions, only those with a problem are listed.
    pub(super) async fn describe(&self, name: &str) -> Result<Mirror, Failure> {
        self.describe_with(request_for(name)).await
    }

    /// The spec of a mirror, if it is running or paused.
    pub(super) async fn running_spec(&self, name: &str) -> Result<Option<MirrorSpec>, Failure> {
        let mirrors = match self.client().describe_mirrors(request_for(name)).await {
            Err(status) if status.code() == Code::NotFound => return Ok(None),
            described => described?.into_inner().mirrors,
        };
        let is_running = |it: &Mirror| {
            it.name == name && matches!(it.phase(), MirrorPhase::Running | MirrorPhase::Paused)
        };
        Ok(mirrors.into_iter().find(is_running).and_then(|it| it.spec))
    }

    pub(super) async fn describe_with(
        &self,
        request: DescribeMirrorsRequest,
    ) -> Result<Mirror, Failure> {
        let name = request.name.clone();
        let response = self.client().describe_mirrors(request).await?;
        only_mirror(response.into_inner(), &name)
    }

    /// Describes a mirror for a command that waits. If the connection is lost or the node hangs, asks
    /// another node.
    pub(super) async fn poll(
        &mut self,
        request: &DescribeMirrorsRequest,
    ) -> Result<Mirror, Failure> {
        let started = Instant::now();
        loop {
            let mut client = self.client();
            let answer = client.describe_mirrors(request.clone());
            let answer = tokio::time::timeout(POLL_TIMEOUT, answer).await;
            let status = match answer {
                Ok(Ok(response)) => return only_mirror(response.into_inner(), &request.name),
                Ok(Err(status)) => status,
                Err(_elapsed) => Status::deadline_exceeded("the node does not answer"),
            };
            if !is_transient(&status) || started.elapsed() > RECONNECT_TIMEOUT {
                return Err(status.into());
            }
            tokio::time::sleep(POLL_INTERVAL).await;
            // If no node answers, the next attempt fails too, and says why.
            if let Ok(other) = self.connection.reconnect().await {
                self.connection = other;
            }
        }
    }

    /// Describes a mirror, and connects to its cluster as a Kafka client. `--bootstrap` could name the
    /// source, which has the same topics and groups.
    pub(super) async fn describe_and_connect(
        &self,
        request: DescribeMirrorsRequest,
    ) -> Result<(Mirror, Arc<NetworkClient>), Failure> {
        let name = request.name.clone();
        let response = self.client().describe_mirrors(request).await?.into_inner();
        let client = self.global.connect().await?;
        let found = client.metadata(Some(&[])).await?.cluster_id;
        let found = found.as_deref().unwrap_or_default();
        if found != response.cluster_id {
            return Err(Failure::Usage(format!(
                "--bootstrap reaches cluster {found}, but the mirror is in cluster {}: give a Kafka address of that one",
                response.cluster_id
            )));
        }
        Ok((only_mirror(response, &name)?, client))
    }
}

/// Asks for a mirror without its groups and its healthy partitions.
pub(super) fn request_for(name: &str) -> DescribeMirrorsRequest {
    DescribeMirrorsRequest {
        name: name.to_owned(),
        partitions: false,
        groups: false,
    }
}

/// Whether the same call may succeed later, or at another node.
fn is_transient(status: &Status) -> bool {
    is_interrupted(status) || status.code() == Code::DeadlineExceeded
}

/// An empty name asks for all mirrors, and must not find the first of them.
fn only_mirror(response: DescribeMirrorsResponse, name: &str) -> Result<Mirror, Failure> {
    let found = response.mirrors.into_iter().find(|it| it.name == name);
    found.ok_or_else(|| Failure::Failed(format!("there is no mirror {name:?}")))
}
