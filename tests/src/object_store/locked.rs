//! Buckets with Object Lock and a default retention, in which a deletion only hides a version.

use tempfile::TempDir;

use super::minio::Minio;
use super::mock::MockS3;
use super::{BUCKET, PREFIX};

pub(super) const ACCESS_KEY: &str = "test";
pub(super) const SECRET_KEY: &str = "test-secret";

/// A version of an object.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct Version {
    pub key: String,
    pub is_delete_marker: bool,
}

/// What an administrator can do with the bucket [`BUCKET`].
pub(super) trait Server: std::fmt::Debug {
    /// `127.0.0.1:PORT`.
    fn address(&self) -> &str;
    fn versions(&self) -> Vec<Version>;
    fn delete(&self, key: &str);
    fn remove_delete_marker(&self, key: &str);
}

/// An empty bucket. Keys are relative to its URL.
#[derive(Debug)]
pub struct LockedBucket {
    server: Box<dyn Server>,
    settings: Vec<(&'static str, String)>,
    _keys: TempDir,
}

impl LockedBucket {
    /// Refuses puts without a checksum, as S3 does.
    pub fn mock() -> Self {
        Self::on(Box::new(MockS3::start()))
    }

    /// Needs `minio` and its client `mc` in `PATH`.
    pub fn minio() -> Self {
        Self::on(Box::new(Minio::start()))
    }

    fn on(server: Box<dyn Server>) -> Self {
        let keys = TempDir::new().expect("a temporary directory can be created");
        for (name, content) in [
            ("access-key-id", ACCESS_KEY),
            ("secret-access-key", SECRET_KEY),
        ] {
            std::fs::write(keys.path().join(name), content).expect("the directory can be written");
        }
        Self {
            settings: vec![
                ("chronik.remote.url", format!("s3://{BUCKET}/test")),
                ("chronik.remote.credentials", "keys".to_owned()),
                ("chronik.remote.keys.dir", keys.path().display().to_string()),
                (
                    "chronik.remote.endpoint",
                    format!("http://{}", server.address()),
                ),
            ],
            server,
            _keys: keys,
        }
    }

    /// The settings of a node or a command that uses this bucket.
    pub fn settings_with<'a>(&'a self, more: &[(&'a str, &'a str)]) -> Vec<(&'a str, &'a str)> {
        let own = self.settings.iter();
        own.map(|(name, value)| (*name, value.as_str()))
            .chain(more.iter().copied())
            .collect()
    }

    /// The versions whose keys begin with `prefix`, by key. An object comes before its delete marker.
    pub fn versions(&self, prefix: &str) -> Vec<Version> {
        let mut versions = self.server.versions();
        for version in &mut versions {
            let key = version.key.strip_prefix(PREFIX);
            version.key = key.expect("nodes write only below their prefix").to_owned();
        }
        versions.retain(|it| it.key.starts_with(prefix));
        versions.sort();
        versions
    }

    pub fn delete(&self, key: &str) {
        self.server.delete(&format!("{PREFIX}{key}"));
    }

    pub fn remove_delete_marker(&self, key: &str) {
        self.server.remove_delete_marker(&format!("{PREFIX}{key}"));
    }
}
