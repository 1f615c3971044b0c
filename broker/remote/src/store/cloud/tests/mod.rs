//! The cloud store against a recorder, which stands for all servers. No request leaves the process.

mod answers;
mod credentials;
mod tls;
mod token_services;

use std::collections::BTreeMap;
use std::time::Duration;

use chronik_config::StoreLocation;
use hyper::{HeaderMap, Response};
use object_store::client::{HttpClient, HttpError, HttpRequest, HttpResponse, HttpService};
use parking_lot::Mutex;
use tempfile::TempDir;

use super::*;
use crate::store::tests::{chunks, keys, kind, store_config};
use crate::store::{Store, StoreOptions};

type Pairs<'a> = &'a [(&'a str, &'a str)];

const S3: Pairs<'static> = &[("url", "s3://bucket/prod"), ("region", "eu-west-1")];
const GCS: Pairs<'static> = &[("url", "gs://bucket/prod")];
const AZURE: Pairs<'static> = &[("url", "az://bucket/prod"), ("azure.account", "account")];
const S3_KEYS: Pairs<'static> = &[("access-key-id", "ID"), ("secret-access-key", "hunter2")];

#[derive(Debug, Clone)]
struct Recorded {
    /// The method and the URL.
    line: String,
    headers: HeaderMap,
    thread: String,
}

impl Recorded {
    fn header(&self, name: &str) -> &str {
        self.headers.get(name).map_or("", |it| it.to_str().unwrap())
    }
}

/// Gives the answers that it was given, in order, and then a success without a body.
#[derive(Debug, Clone, Default)]
struct Recorder {
    requests: Arc<Mutex<Vec<Recorded>>>,
    answers: Arc<Mutex<Vec<Response<Bytes>>>>,
}

fn response(status: u16, headers: Pairs<'_>, body: Bytes) -> Response<Bytes> {
    let mut response = Response::builder()
        .status(status)
        .header("etag", "1")
        .header("last-modified", "Thu, 01 Jan 2026 00:00:00 GMT")
        .header("content-length", body.len());
    for (name, value) in headers {
        response = response.header(*name, *value);
    }
    response.body(body).unwrap()
}

#[async_trait]
impl HttpService for Recorder {
    async fn call(&self, request: HttpRequest) -> Result<HttpResponse, HttpError> {
        self.requests.lock().push(Recorded {
            line: format!("{} {}", request.method(), request.uri()),
            headers: request.headers().clone(),
            thread: std::thread::current().name().unwrap_or_default().to_owned(),
        });
        let answer = self.answers.lock().pop();
        let answer = answer.unwrap_or_else(|| response(200, &[], Bytes::new()));
        Ok(answer.map(Into::into))
    }
}

/// A directory for keys and tokens, and a recorder.
struct Cloud {
    dir: TempDir,
    recorder: Recorder,
}

impl Cloud {
    fn with_files(files: Pairs<'_>) -> Self {
        let cloud = Self {
            dir: tempfile::tempdir().unwrap(),
            recorder: Recorder::default(),
        };
        for (name, content) in files {
            std::fs::write(cloud.path(name), content).unwrap();
        }
        cloud
    }

    fn path(&self, name: &str) -> String {
        self.dir.path().join(name).display().to_string()
    }

    /// Opens a store that makes one attempt for each request.
    fn open(&self, service: Pairs<'_>, kind: &str, variables: Pairs<'_>) -> Result<Store, String> {
        let keys_dir = self.path("");
        let own = [("credentials", kind), ("keys.dir", &keys_dir)];
        let config = store_config(&[service, &own].concat());
        let StoreLocation::Cloud(cloud) = &config.location else {
            panic!("it is a cloud");
        };
        let owned = |&(name, value): &(&str, &str)| (name.to_owned(), value.to_owned());
        let variables: BTreeMap<_, _> = variables.iter().map(owned).collect();
        let recorder = self.recorder.clone();
        let environment = Environment {
            variable: Box::new(move |name| variables.get(name).cloned()),
            transport: Box::new(move |_, _, _| Ok(HttpClient::new(recorder.clone()))),
            reload_interval: Duration::ZERO,
        };
        let backend = CloudStore::open_in(&config.url, cloud, environment);
        let options = StoreOptions {
            attempts: 1,
            ..StoreOptions::default()
        };
        let backend = backend.map_err(|why| why.to_string())?;
        Ok(Store::new(Arc::new(backend), options))
    }

    fn answer(&self, status: u16, headers: Pairs<'_>, body: impl Into<Bytes>) {
        let answer = response(status, headers, body.into());
        self.recorder.answers.lock().insert(0, answer);
    }

    /// The requests since the last call.
    fn requests(&self) -> Vec<Recorded> {
        std::mem::take(&mut self.recorder.requests.lock())
    }

    /// Puts an object, and returns the requests that this takes.
    async fn put(&self, store: &Store) -> Vec<Recorded> {
        store.put("a/b", chunks("x")).await.unwrap();
        self.requests()
    }
}
