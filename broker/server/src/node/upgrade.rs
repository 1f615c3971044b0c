//! What a node does when its cluster gets a newer version.

use std::sync::Arc;
use std::time::Duration;

use chronik_base::io::blocking;
use chronik_base::io::disk::{Disk, is_full_error, is_out_of_descriptors};
use chronik_config::ClusterConfig;
use chronik_core::log::LogDirs;
use chronik_core::metadata::{Capability, ClusterVersion, Command, Image, MetadataPlane};
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;

use super::tasks::TaskResult;
use super::{METADATA_PLANE_ENDED, NodeError, failed};
use crate::datadir::{DataDirError, raise_format};

/// The time until the next attempt to write the format of the data directory.
const RETRY_DELAY: Duration = Duration::from_secs(10);

/// Raises the cluster version if this registered node is standalone. In a cluster the administrator
/// decides when, because nodes can't roll back to the earlier release afterwards.
pub(super) async fn raise_version_if_alone(
    metadata: &dyn MetadataPlane,
    cluster: &ClusterConfig,
) -> Result<(), NodeError> {
    let image = metadata.image();
    let (version, newest) = (image.cluster_version(), ClusterVersion::NEWEST);
    if version >= newest {
        return Ok(());
    }
    // Other nodes may have joined a node that was set up as standalone.
    if !cluster.is_standalone() || image.all_members().count() > 1 {
        tracing::info!(
            "the cluster has version {version}; when all nodes run this release, the Kubernetes operator or `chronik cluster upgrade` raises it to {newest}"
        );
        return Ok(());
    }
    let outcome = metadata.propose(Command::SetClusterVersion(newest)).await;
    if let Some(why) = outcome.map_err(failed)?.refused() {
        tracing::warn!(%why, "the cluster stays at version {version}");
    } else {
        tracing::info!("raised the cluster version from {version} to {newest}");
    }
    Ok(())
}

/// Lets a node with several data directories use them from its first replica on, if the cluster's
/// version allows that.
pub(super) async fn prepare_further_dirs(
    disk: &Arc<dyn Disk>,
    logs: &Arc<LogDirs>,
    version: ClusterVersion,
) -> Result<(), NodeError> {
    if logs.dirs().len() == 1 {
        return Ok(());
    }
    if !version.supports(Capability::FurtherDataDirs) {
        tracing::warn!(
            "only the data directory with the metadata gets replicas until the cluster version is {}",
            Capability::FurtherDataDirs.since()
        );
        return Ok(());
    }
    write_format(disk, logs, version)
        .await
        .map(drop)
        .map_err(failed)
}

/// Returns false if it must be tried again. Further directories get replicas only once the releases
/// that would not look there refuse the directory with the metadata.
async fn write_format(
    disk: &Arc<dyn Disk>,
    logs: &Arc<LogDirs>,
    version: ClusterVersion,
) -> Result<bool, DataDirError> {
    let (disk, logs) = (disk.clone(), logs.clone());
    let written = blocking(move || {
        raise_format(disk.as_ref(), logs.dirs()[0].path(), version.get())?;
        if version.supports(Capability::FurtherDataDirs) {
            logs.use_all_dirs()?;
        }
        Ok(true)
    });
    match written.await {
        Err(DataDirError::Io { source, .. })
            if is_full_error(&source) || is_out_of_descriptors(&source) =>
        {
            tracing::warn!(error = %source, "could not write the format of the data directory; retrying");
            Ok(false)
        }
        written => written,
    }
}

/// Raises the format of the data directory with the cluster version. The cluster refuses the
/// registration of an older release anyway, but by then that release has opened the logs.
pub(super) async fn raise_data_format(
    disk: Arc<dyn Disk>,
    logs: Arc<LogDirs>,
    mut images: watch::Receiver<Arc<Image>>,
    stop: CancellationToken,
) -> TaskResult {
    let mut written = ClusterVersion::FIRST;
    loop {
        let version = tokio::select! {
            biased;
            raised = images.wait_for(|image| image.cluster_version() > written) => {
                raised.map_err(|_| METADATA_PLANE_ENDED)?.cluster_version()
            }
            () = stop.cancelled() => return Ok(()),
        };
        if write_format(&disk, &logs, version).await? {
            written = version;
        } else if stop
            .run_until_cancelled(tokio::time::sleep(RETRY_DELAY))
            .await
            .is_none()
        {
            return Ok(());
        }
        if written == ClusterVersion::NEWEST {
            stop.cancelled().await;
            return Ok(());
        }
    }
}

#[cfg(test)]
mod tests {
    use chronik_config::load;
    use chronik_core::metadata::testing::{InMemoryMetadata, node};

    use super::*;

    #[test]
    fn the_newest_format_is_that_of_the_newest_cluster_version() {
        assert_eq!(crate::datadir::FORMAT_VERSION, ClusterVersion::NEWEST.get());
    }

    #[tokio::test]
    async fn only_a_standalone_node_without_other_members_raises_the_version() {
        let voter = [
            ("node_id", "0"),
            ("cluster_id", "c"),
            ("initial_voters", "0@a:9391"),
        ];
        for (settings, members, expected) in [
            (&[][..], 1, ClusterVersion::NEWEST),
            (&[][..], 2, ClusterVersion::FIRST),
            (&voter[..], 1, ClusterVersion::FIRST),
        ] {
            let metadata = InMemoryMetadata::at(ClusterVersion::FIRST);
            for member in (0..members).map(node) {
                let admit = Command::AdmitMember {
                    node: member.id,
                    directory: member.directory,
                    address: member.host,
                    vote: true,
                };
                metadata.propose(admit).await.expect("applied at once");
            }
            let settings = settings
                .iter()
                .map(|&(name, value)| (name.to_owned(), value.to_owned()));
            let config = load(None, [], settings).expect("these settings are valid");
            raise_version_if_alone(&*metadata, &config.cluster)
                .await
                .expect("applied at once");
            assert_eq!(metadata.image().cluster_version(), expected);
        }
    }
}
