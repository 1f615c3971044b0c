//! The rack of this node, which a setting names, or a file.

use std::fs::File;
use std::io::{self, Read as _};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use chronik_base::ids::{BrokerEpoch, NodeId};
use chronik_base::io::blocking;
use chronik_base::io::text::decode_text;
use chronik_config::Settings;
use chronik_core::metadata::propose::propose;
use chronik_core::metadata::{Command, Image, MetadataPlane};

use super::tasks::TaskGroup;
use super::{NodeError, refused};

/// How long a starting node waits for the content of its rack file. On Kubernetes the file has an
/// annotation of the pod, which the operator writes about when the broker starts. Replicas that are
/// placed before the node knows its rack may be in the wrong one.
const TIMEOUT: Duration = Duration::from_secs(10);
const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// The time between two looks at the file while the node runs.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// The maximum size of a rack file.
const MAX_BYTES: u64 = 4096;

/// What the configuration says about the rack.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum ConfiguredRack {
    /// `None` if the node is meant to have no rack.
    Known(Option<String>),
    /// The rack file is missing or empty.
    Unknown,
}

impl ConfiguredRack {
    /// The rack to register. Unless the configuration says otherwise, the node is where it was.
    pub(super) fn or_registered(self, image: &Image, node: NodeId) -> Option<String> {
        match self {
            Self::Known(rack) => rack,
            Self::Unknown => {
                let rack = image.node(node).and_then(|it| it.rack.clone());
                tracing::warn!(
                    rack = rack.as_deref().unwrap_or("none"),
                    "the rack file is missing or empty, so this node keeps its last rack for now"
                );
                rack
            }
        }
    }
}

/// May wait for the rack file.
pub(super) async fn rack(settings: &Settings) -> Result<ConfiguredRack, NodeError> {
    match &settings.config().rack_file {
        Some(file) => await_rack_file(file)
            .await
            .map_err(|error| refused(format!("broker_rack_file {}: {error}", file.display()))),
        None => Ok(ConfiguredRack::Known(
            settings.static_broker_config().broker_rack,
        )),
    }
}

/// Keeps the registered rack equal to that in the rack file, if there is one.
pub(super) fn follow_rack_file(
    metadata: Arc<dyn MetadataPlane>,
    settings: &Settings,
    epoch: BrokerEpoch,
    tasks: &mut TaskGroup,
) {
    let Some(file) = settings.config().rack_file.clone() else {
        return;
    };
    let node = settings.node();
    let follow = async move {
        // The problem that was logged last, so that it is not logged every second.
        let mut logged = None;
        loop {
            tokio::time::sleep(CHECK_INTERVAL).await;
            let problem = publish(&*metadata, (node, epoch), file.clone()).await.err();
            if let Some(problem) = problem.as_ref().filter(|_| problem != logged) {
                tracing::warn!(file = %file.display(), "the rack file has no effect yet: {problem}");
            }
            logged = problem;
        }
    };
    tasks.spawn("follow the rack file", |stop| async move {
        stop.run_until_cancelled(follow).await;
        Ok(())
    });
}

/// Registers the rack in the file, if the metadata has another one.
async fn publish(
    metadata: &dyn MetadataPlane,
    (node, epoch): (NodeId, BrokerEpoch),
    file: PathBuf,
) -> Result<(), String> {
    let read = blocking(move || read_rack_file(&file)).await;
    let ConfiguredRack::Known(rack) = read.map_err(|error| error.to_string())? else {
        return Ok(());
    };
    let image = metadata.image();
    if image.node(node).is_none_or(|it| it.rack == rack) {
        return Ok(());
    }
    let name = rack.clone().unwrap_or_else(|| "none".to_owned());
    let command = Command::SetRack { node, epoch, rack };
    if !image.allows(&command) {
        return Err(format!(
            "the rack becomes {name} at the next start of this node, or with cluster version {}",
            command.since()
        ));
    }
    let proposed = propose(metadata, command).await;
    proposed.map_err(|error| format!("the rack {name} is not registered: {error:?}"))?;
    tracing::info!(rack = name, "the rack of this node has changed");
    Ok(())
}

/// Waits for a while until a rack file has content.
async fn await_rack_file(file: &Path) -> io::Result<ConfiguredRack> {
    let written = async {
        loop {
            match read_rack_file(file) {
                Ok(ConfiguredRack::Unknown) => tokio::time::sleep(POLL_INTERVAL).await,
                read => return read,
            }
        }
    };
    let read = tokio::time::timeout(TIMEOUT, written).await;
    read.unwrap_or(Ok(ConfiguredRack::Unknown))
}

/// The rack is the text in the file, without white space around it. White space alone says that there
/// is no rack.
fn read_rack_file(file: &Path) -> io::Result<ConfiguredRack> {
    let mut bytes = Vec::new();
    match File::open(file) {
        Ok(file) => file.take(MAX_BYTES + 1).read_to_end(&mut bytes)?,
        Err(error) if error.kind() == io::ErrorKind::NotFound => {
            return Ok(ConfiguredRack::Unknown);
        }
        Err(error) => return Err(error),
    };
    if bytes.is_empty() {
        return Ok(ConfiguredRack::Unknown);
    }
    let text = decode_text(&bytes)?;
    let rack = text.trim();
    if bytes.len() as u64 > MAX_BYTES || rack.chars().any(char::is_control) {
        return Err(io::Error::new(
            io::ErrorKind::InvalidData,
            format!("the file must contain one line of at most {MAX_BYTES} bytes"),
        ));
    }
    Ok(ConfiguredRack::Known(
        (!rack.is_empty()).then(|| rack.to_owned()),
    ))
}

#[cfg(test)]
mod tests {
    use chronik_core::metadata::ClusterVersion;
    use chronik_core::metadata::testing::InMemoryMetadata;
    use tokio::time::Instant;

    use super::*;

    fn known(rack: Option<&str>) -> ConfiguredRack {
        ConfiguredRack::Known(rack.map(str::to_owned))
    }

    /// Writes the rack file of node 0, and returns its registered rack afterwards.
    async fn published(metadata: &InMemoryMetadata, text: &str) -> Result<Option<String>, String> {
        let file = tempfile::NamedTempFile::new().expect("a temporary file");
        std::fs::write(&file, text).expect("it is writable");
        let node = || {
            metadata
                .image()
                .node(NodeId::FIRST)
                .cloned()
                .expect("it is registered")
        };
        publish(
            metadata,
            (NodeId::FIRST, node().epoch),
            file.path().to_owned(),
        )
        .await?;
        Ok(node().rack)
    }

    #[tokio::test]
    async fn a_running_node_follows_its_file_and_keeps_its_rack_while_that_is_empty() {
        let metadata = InMemoryMetadata::new();
        for (text, rack) in [
            ("a", Some("a")),
            ("", Some("a")),
            (" ", None),
            ("b\n", Some("b")),
        ] {
            let registered = published(&metadata, text).await.expect("valid");
            assert_eq!(registered.as_deref(), rack, "{text:?}");
        }
        let image = metadata.image();
        assert!(published(&metadata, "a\nb").await.is_err());
        assert!(published(&metadata, "b").await.is_ok());
        assert_eq!(
            metadata.image().index(),
            image.index(),
            "nothing is proposed"
        );
        let at_start = |rack: ConfiguredRack| rack.or_registered(&image, NodeId::FIRST);
        assert_eq!(at_start(ConfiguredRack::Unknown).as_deref(), Some("b"));
        assert_eq!(at_start(known(None)), None, "it was removed on purpose");
    }

    #[tokio::test]
    async fn nodes_of_earlier_releases_get_no_change_of_a_rack() {
        let metadata = InMemoryMetadata::at(ClusterVersion::INTEGRITY);
        let index = metadata.image().index();
        let why = published(&metadata, "a").await.expect_err("version 5");
        assert!(why.ends_with("with cluster version 6"), "{why}");
        assert_eq!(metadata.image().index(), index);
    }

    #[tokio::test(start_paused = true)]
    async fn a_rack_file_contains_one_line_or_white_space() {
        let folder = tempfile::tempdir().expect("a temporary directory");
        let file = folder.path().join("rack");
        let started = Instant::now();
        for (text, rack) in [
            (" ", None),
            (" \n", None),
            ("eu-central-1a\n", Some("eu-central-1a")),
            ("b", Some("b")),
        ] {
            std::fs::write(&file, text).expect("it is writable");
            let read = await_rack_file(&file).await.expect("valid");
            assert_eq!(read, known(rack), "{text:?}");
        }
        for text in ["a\nb".to_owned(), "r".repeat(5000)] {
            std::fs::write(&file, text).expect("it is writable");
            assert!(await_rack_file(&file).await.is_err());
        }
        assert!(
            await_rack_file(folder.path()).await.is_err(),
            "a directory cannot be read"
        );
        assert_eq!(started.elapsed(), Duration::ZERO, "nothing was waited for");
    }

    #[tokio::test(start_paused = true)]
    async fn a_rack_that_comes_late_is_waited_for() {
        let folder = tempfile::tempdir().expect("a temporary directory");
        let file = folder.path().join("rack");
        let late = async {
            tokio::time::sleep(TIMEOUT / 2).await;
            std::fs::write(&file, "").expect("it is writable");
            tokio::time::sleep(TIMEOUT / 4).await;
            std::fs::write(&file, "north").expect("it is writable");
        };
        let (rack, ()) = tokio::join!(await_rack_file(&file), late);
        assert_eq!(rack.expect("valid"), known(Some("north")));
    }

    #[tokio::test(start_paused = true)]
    async fn a_rack_that_never_comes_does_not_keep_the_node_from_starting() {
        let folder = tempfile::tempdir().expect("a temporary directory");
        let file = folder.path().join("rack");
        for text in [None, Some("")] {
            if let Some(text) = text {
                std::fs::write(&file, text).expect("it is writable");
            }
            let started = Instant::now();
            assert_eq!(
                await_rack_file(&file).await.expect("no error"),
                ConfiguredRack::Unknown
            );
            assert!(started.elapsed() >= TIMEOUT);
        }
    }
}
