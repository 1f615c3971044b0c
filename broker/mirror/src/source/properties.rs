//! The addresses and credentials of sources, in the files of `chronik.mirror.config.dir`.

use std::fs::{self, File};
use std::hash::{DefaultHasher, Hash, Hasher};
use std::io::{self, Read};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use chronik_base::io::blocking;
use chronik_client::{ClientSecurity, NetworkClient, Properties};
use chronik_core::metadata::mirror::check_mirror_name;
use futures::future::BoxFuture;

use super::{CLIENT_ID, SourceConnector, SourceError};

const MAX_FILE_BYTES: u64 = 4 << 20;

/// A directory with `NAME.properties` for each mirror, in the format of `--command-config`.
pub struct PropertiesDirectory {
    directory: Option<PathBuf>,
}

impl PropertiesDirectory {
    /// `directory` is `chronik.mirror.config.dir`. Without it, no source can be reached.
    pub fn new(directory: Option<PathBuf>) -> Self {
        Self { directory }
    }

    fn path_of(&self, mirror: &str) -> Result<PathBuf, SourceError> {
        // The name comes from a request, and must not lead out of the directory.
        check_mirror_name(mirror)
            .map_err(|why| SourceError::Settings(format!("{mirror:?} is refused: {why}")))?;
        let file = format!("{mirror}.properties");
        match &self.directory {
            Some(directory) => Ok(directory.join(file)),
            None => Err(SourceError::Settings(format!(
                "chronik.mirror.config.dir is not set; on every node, set it to a directory that has {file}"
            ))),
        }
    }
}

impl SourceConnector for PropertiesDirectory {
    fn client<'a>(
        &'a self,
        mirror: &'a str,
    ) -> BoxFuture<'a, Result<Arc<NetworkClient>, SourceError>> {
        Box::pin(async move {
            let path = self.path_of(mirror)?;
            blocking(move || client(&path)).await
        })
    }

    fn revision<'a>(&'a self, mirror: &'a str) -> BoxFuture<'a, Result<u64, SourceError>> {
        Box::pin(async move {
            let path = self.path_of(mirror)?;
            blocking(move || revision(&path)).await
        })
    }
}

fn client(path: &Path) -> Result<Arc<NetworkClient>, SourceError> {
    let (_, properties) = read_properties(path)?;
    let servers = properties.get("bootstrap.servers");
    let missing = "bootstrap.servers is missing; set it to the source's HOST:PORT[,HOST:PORT…]";
    let servers = servers.ok_or_else(|| invalid(path, missing))?;
    let security = ClientSecurity::new(&properties).map_err(|why| invalid(path, why))?;
    Ok(NetworkClient::named(CLIENT_ID, servers, security))
}

/// A hash of the file, and of the files that it names.
fn revision(path: &Path) -> Result<u64, SourceError> {
    let (bytes, properties) = read_properties(path)?;
    let mut hasher = DefaultHasher::new();
    bytes.hash(&mut hasher);
    for file in properties.files().map(Path::new) {
        // `client` reports the errors of those files that it needs.
        if file.is_dir() {
            let modified = fs::metadata(file).and_then(|it| it.modified());
            modified.ok().hash(&mut hasher);
        } else {
            read(file).ok().hash(&mut hasher);
        }
    }
    Ok(hasher.finish())
}

fn read_properties(path: &Path) -> Result<(Vec<u8>, Properties), SourceError> {
    let bytes = read(path).map_err(|why| {
        SourceError::Settings(format!(
            "can't read {}: {why}; every node needs this file, with the source's bootstrap.servers and credentials",
            path.display()
        ))
    })?;
    let properties = Properties::parse(&bytes).map_err(|why| invalid(path, why))?;
    Ok((bytes, properties))
}

fn read(path: &Path) -> io::Result<Vec<u8>> {
    // Opening a pipe would never end.
    let metadata = fs::metadata(path)?;
    if !metadata.is_file() || metadata.len() > MAX_FILE_BYTES {
        return Err(io::Error::other("it is not a file of at most 4 MiB"));
    }
    let mut bytes = Vec::new();
    File::open(path)?
        .take(MAX_FILE_BYTES)
        .read_to_end(&mut bytes)?;
    Ok(bytes)
}

fn invalid(path: &Path, why: impl std::fmt::Display) -> SourceError {
    SourceError::Settings(format!("{}: {why}", path.display()))
}
