//! The file with the last time that the node knew to be right. At its next start, a node that has no
//! other clock to ask compares its own with that.

use std::path::PathBuf;
use std::sync::Arc;

use chronik_base::io::disk::Disk;

use super::{DataDir, DataDirError, files};

const KNOWN_TIME_FILE: &str = "known-time";

/// Reads and writes that file. Both block.
#[derive(Clone)]
pub struct KnownTimeFile {
    disk: Arc<dyn Disk>,
    dir: PathBuf,
}

impl KnownTimeFile {
    pub fn of(dir: &DataDir) -> Self {
        Self {
            disk: Arc::clone(dir.disk()),
            dir: dir.path().to_owned(),
        }
    }

    /// In ms since the Unix epoch. `None` if the file is missing or damaged: a node can run without it.
    pub fn read(&self) -> Option<i64> {
        let path = self.dir.join(KNOWN_TIME_FILE);
        let why = match files::read(&*self.disk, &path) {
            Ok(bytes) => match decode(&bytes?) {
                Some(time_ms) => return Some(time_ms),
                None => "it is damaged".to_owned(),
            },
            Err(error) => error.to_string(),
        };
        tracing::warn!(path = %path.display(), why, "the time of the last run is unknown");
        None
    }

    pub fn write(&self, time_ms: i64) -> Result<(), DataDirError> {
        let text = encode(time_ms);
        files::replace(&*self.disk, &self.dir, KNOWN_TIME_FILE, text.as_bytes())
    }
}

/// The number is there twice, so that damage can't make another time of it.
fn encode(time_ms: i64) -> String {
    format!("{time_ms}\n{time_ms}\n")
}

fn decode(bytes: &[u8]) -> Option<i64> {
    let text = str::from_utf8(bytes).ok()?;
    let time_ms = text.lines().next()?.parse().ok()?;
    (text == encode(time_ms)).then_some(time_ms)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_flipped_bit_or_a_lost_end_gives_no_time() {
        let bytes = encode(1_700_000_000_000).into_bytes();
        assert_eq!(decode(&bytes), Some(1_700_000_000_000));
        for bit in 0..8 * bytes.len() {
            let mut damaged = bytes.clone();
            damaged[bit / 8] ^= 1 << (bit % 8);
            assert_eq!((decode(&damaged), decode(&bytes[..bit / 8])), (None, None));
        }
    }
}
