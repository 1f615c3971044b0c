//! The rack of this node, which a setting names, or a file.

use std::fs::File;
use std::io::{self, Read as _};
use std::path::Path;
use std::time::Duration;

use chronik_base::io::text::decode_text;
use chronik_config::Settings;

use super::{NodeError, refused};

/// How long a node waits for the content of its rack file. On Kubernetes the file has an annotation
/// of the pod, which the operator writes about when the broker starts. A node registers its rack
/// only once, so it would have none until its next start.
const TIMEOUT: Duration = Duration::from_secs(10);
const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// The maximum size of a rack file.
const MAX_BYTES: u64 = 4096;

/// Returns the rack to register. May wait for the rack file.
pub(super) async fn rack(settings: &Settings) -> Result<Option<String>, NodeError> {
    match &settings.config().rack_file {
        Some(file) => await_rack_file(file)
            .await
            .map_err(|error| refused(format!("broker_rack_file {}: {error}", file.display()))),
        None => Ok(settings.static_broker_config().broker_rack),
    }
}

/// Waits until a rack file has content, and returns the rack in it. White space says that there is no
/// rack. So does a file that stays empty or missing.
async fn await_rack_file(file: &Path) -> io::Result<Option<String>> {
    let written = async {
        loop {
            match read_rack_file(file) {
                Ok(None) => tokio::time::sleep(POLL_INTERVAL).await,
                read => return read,
            }
        }
    };
    let Ok(rack) = tokio::time::timeout(TIMEOUT, written).await else {
        tracing::warn!(file = %file.display(), "the rack file is empty, so this node has no rack");
        return Ok(None);
    };
    Ok(rack?.filter(|rack| !rack.is_empty()))
}

/// Returns the text in a file, without white space around it, or `None` if the file is missing or
/// empty.
fn read_rack_file(file: &Path) -> io::Result<Option<String>> {
    let mut bytes = Vec::new();
    match File::open(file) {
        Ok(file) => file.take(MAX_BYTES + 1).read_to_end(&mut bytes)?,
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
        Err(error) => return Err(error),
    };
    if bytes.is_empty() {
        return Ok(None);
    }
    let text = decode_text(&bytes)?;
    let rack = text.trim();
    if bytes.len() as u64 > MAX_BYTES || rack.chars().any(char::is_control) {
        return Err(io::Error::new(
            io::ErrorKind::InvalidData,
            format!("the file must contain one line of at most {MAX_BYTES} bytes"),
        ));
    }
    Ok(Some(rack.to_owned()))
}

#[cfg(test)]
mod tests {
    use tokio::time::Instant;

    use super::*;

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
            assert_eq!(read.as_deref(), rack, "{text:?}");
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
        assert_eq!(rack.expect("valid").as_deref(), Some("north"));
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
            assert_eq!(await_rack_file(&file).await.expect("no error"), None);
            assert!(started.elapsed() >= TIMEOUT);
        }
    }
}
