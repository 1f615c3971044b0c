//! Object stores for nodes: a directory, or a real S3 server behind a proxy that causes faults. And
//! buckets with Object Lock.

mod locked;
mod minio;
mod mock;
mod proxy;

use std::path::Path;
use std::sync::Arc;

use tempfile::TempDir;

pub use self::locked::{LockedBucket, Version};
pub use self::proxy::StoreProxy;
use crate::cluster::free_ports;
pub use chronik_test_support::seaweedfs::{BUCKET, MISSING, SeaweedFs};

/// What the keys in the bucket begin with.
const PREFIX: &str = "test/";

#[derive(Debug)]
enum Location {
    Directory(TempDir),
    /// With the name of the bucket.
    S3(Arc<SeaweedFs>, StoreProxy, &'static str),
}

/// An empty store, which is removed when it is dropped. Keys are relative to its URL.
#[derive(Debug)]
pub struct TestStore {
    location: Location,
    /// The first is the URL.
    settings: Vec<(&'static str, String)>,
}

impl TestStore {
    pub fn directory() -> Self {
        let dir = TempDir::new().expect("a temporary directory can be created");
        let url = format!("file://{}", dir.path().display());
        Self {
            location: Location::Directory(dir),
            settings: vec![("chronik.remote.url", url)],
        }
    }

    /// Starts SeaweedFS, which takes 20 s. Without it the test counts as skipped.
    pub fn s3() -> Option<Self> {
        let Some(server) = SeaweedFs::start(&free_ports(8)) else {
            crate::skip(MISSING);
            return None;
        };
        let proxy = StoreProxy::start(server.address.clone());
        let keys_dir = server.keys_dir.clone();
        Some(Self::in_bucket(Arc::new(server), proxy, BUCKET, &keys_dir))
    }

    /// An empty store on the same S3 server. Its keys may write only there, but also read this store.
    #[must_use]
    pub fn for_drills(&self) -> Self {
        let (server, proxy) = self.s3_parts();
        let created = server.request("PUT", "drill", b"");
        created.expect("the bucket can be created");
        let keys_dir = server.keys_dir.with_file_name("drill-keys");
        std::fs::create_dir(&keys_dir).expect("the directory can be written");
        for (name, content) in [
            ("access-key-id", "drill"),
            ("secret-access-key", "drill-secret"),
        ] {
            std::fs::write(keys_dir.join(name), content).expect("the directory can be written");
        }
        Self::in_bucket(Arc::clone(server), proxy.clone(), "drill", &keys_dir)
    }

    fn in_bucket(
        server: Arc<SeaweedFs>,
        proxy: StoreProxy,
        bucket: &'static str,
        keys_dir: &Path,
    ) -> Self {
        let endpoint = format!("http://{}", proxy.address);
        Self {
            settings: vec![
                ("chronik.remote.url", format!("s3://{bucket}/test")),
                ("chronik.remote.credentials", "keys".to_owned()),
                ("chronik.remote.keys.dir", keys_dir.display().to_string()),
                ("chronik.remote.endpoint", endpoint),
            ],
            location: Location::S3(server, proxy, bucket),
        }
    }

    pub fn url(&self) -> &str {
        &self.settings[0].1
    }

    /// The settings of a node that uses this store, and allows tiered topics.
    pub fn settings(&self) -> Vec<(&str, &str)> {
        self.settings_with(&[])
    }

    pub fn settings_with<'a>(&'a self, more: &[(&'a str, &'a str)]) -> Vec<(&'a str, &'a str)> {
        let own = self.settings.iter();
        own.map(|(name, value)| (*name, value.as_str()))
            .chain([("remote.log.storage.system.enable", "true")])
            .chain(more.iter().copied())
            .collect()
    }

    /// The arguments of a command that uses this store.
    pub fn flags(&self) -> Vec<String> {
        let settings = self.settings.iter();
        settings
            .flat_map(|(name, value)| ["--set".to_owned(), format!("{name}={value}")])
            .collect()
    }

    /// The directory of a store that is one.
    pub fn path(&self) -> &Path {
        match &self.location {
            Location::Directory(dir) => dir.path(),
            Location::S3(..) => panic!("the store is not a directory"),
        }
    }

    /// The proxy through which nodes reach an S3 server.
    pub fn proxy(&self) -> &StoreProxy {
        self.s3_parts().1
    }

    /// Makes later settings name the S3 server itself, for measurements.
    pub fn bypass_proxy(&mut self) {
        let endpoint = format!("http://{}", self.s3_parts().0.address);
        self.settings.last_mut().expect("it is the endpoint").1 = endpoint;
    }

    fn s3_parts(&self) -> (&Arc<SeaweedFs>, &StoreProxy) {
        match &self.location {
            Location::S3(server, proxy, _) => (server, proxy),
            Location::Directory(_) => panic!("the store is not an S3 server"),
        }
    }

    /// The keys that begin with `prefix`, in order.
    pub fn keys(&self, prefix: &str) -> Vec<String> {
        let objects = self.objects(prefix).into_iter();
        objects.map(|(key, _)| key).collect()
    }

    /// The same with the sizes of the objects.
    pub fn objects(&self, prefix: &str) -> Vec<(String, u64)> {
        let mut objects = Vec::new();
        match &self.location {
            Location::Directory(dir) => list_directory(dir.path(), "", &mut objects),
            Location::S3(server, _, bucket) => list_bucket(server, bucket, &mut objects),
        }
        objects.retain(|(key, _)| key.starts_with(prefix));
        objects.sort();
        objects
    }

    pub fn read(&self, key: &str) -> Vec<u8> {
        let bytes = match &self.location {
            Location::Directory(dir) => std::fs::read(dir.path().join(key)),
            Location::S3(server, _, bucket) => server.request("GET", &path_of(bucket, key), b""),
        };
        bytes.unwrap_or_else(|why| panic!("cannot read {key}: {why}"))
    }

    /// Creates or replaces an object.
    pub fn write(&self, key: &str, bytes: &[u8]) {
        let written = match &self.location {
            Location::Directory(dir) => {
                let path = dir.path().join(key);
                std::fs::create_dir_all(path.parent().expect("it is in the store"))
                    .and_then(|()| std::fs::write(&path, bytes))
            }
            Location::S3(server, _, bucket) => server
                .request("PUT", &path_of(bucket, key), bytes)
                .map(drop),
        };
        written.unwrap_or_else(|why| panic!("cannot write {key}: {why}"));
    }

    pub fn remove(&self, key: &str) {
        let removed = match &self.location {
            Location::Directory(dir) => std::fs::remove_file(dir.path().join(key)),
            Location::S3(server, _, bucket) => server
                .request("DELETE", &path_of(bucket, key), b"")
                .map(drop),
        };
        removed.unwrap_or_else(|why| panic!("cannot remove {key}: {why}"));
    }
}

fn path_of(bucket: &str, key: &str) -> String {
    format!("{bucket}/{PREFIX}{key}")
}

/// Leaves out temporary files, and what a node deletes meanwhile.
fn list_directory(dir: &Path, prefix: &str, objects: &mut Vec<(String, u64)>) {
    for entry in std::fs::read_dir(dir).into_iter().flatten().flatten() {
        let name = entry.file_name().to_string_lossy().into_owned();
        match entry.metadata() {
            _ if name.starts_with('.') => {}
            Ok(it) if it.is_dir() => {
                list_directory(&entry.path(), &format!("{prefix}{name}/"), objects);
            }
            Ok(it) => objects.push((format!("{prefix}{name}"), it.len())),
            Err(why) => assert_eq!(why.kind(), std::io::ErrorKind::NotFound),
        }
    }
}

fn list_bucket(server: &SeaweedFs, bucket: &str, objects: &mut Vec<(String, u64)>) {
    let field = |xml: &str, name: &str| {
        let (_, rest) = xml.split_once(&format!("<{name}>"))?;
        Some(rest.split_once('<')?.0.to_owned())
    };
    let mut after = String::new();
    loop {
        let query = format!("{bucket}?list-type=2&prefix={PREFIX}{after}");
        let page = server.request("GET", &query, b"");
        let page = String::from_utf8(page.expect("the bucket can be listed")).expect("it is XML");
        for object in page.split("<Contents>").skip(1) {
            let key = field(object, "Key").expect("an object has a key");
            let size = field(object, "Size").and_then(|size| size.parse().ok());
            after = format!("&start-after={key}");
            let key = key[PREFIX.len()..].to_owned();
            objects.push((key, size.expect("an object has a size")));
        }
        if field(&page, "IsTruncated").as_deref() != Some("true") {
            return;
        }
    }
}
