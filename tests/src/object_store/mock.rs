//! A mock of an S3 bucket with Object Lock and a default retention. Each put needs a checksum, and no
//! request removes a version. It checks no signatures, and knows only the checksum SHA-256.

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::io::{self, BufRead as _, BufReader, Read as _, Write as _};
use std::net::{TcpListener, TcpStream};
use std::sync::{Arc, Mutex, MutexGuard};
use std::thread;

use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use percent_encoding::percent_decode_str;
use ring::digest::{SHA256, digest};

use super::BUCKET;
use super::locked::{Server, Version};

/// The versions of each key, oldest first. `None` is a delete marker.
type Objects = BTreeMap<String, Vec<Option<Vec<u8>>>>;

/// Listens on 127.0.0.1 until the test process ends.
#[derive(Debug, Clone)]
pub(super) struct MockS3 {
    address: String,
    objects: Arc<Mutex<Objects>>,
}

struct Request {
    method: String,
    path: String,
    query: BTreeMap<String, String>,
    /// Their names are in lower case.
    headers: BTreeMap<String, String>,
    body: Vec<u8>,
}

impl Request {
    /// `None` if the connection has ended.
    fn read(stream: &mut BufReader<&TcpStream>) -> io::Result<Option<Self>> {
        let mut head = String::new();
        while !head.ends_with("\r\n\r\n") {
            if stream.read_line(&mut head)? == 0 {
                return Ok(None);
            }
        }
        let (method, rest) = head.split_once(' ').expect("it is HTTP");
        let (target, rest) = rest.split_once(' ').expect("it is HTTP");
        let (path, query) = target.split_once('?').unwrap_or((target, ""));
        let decode = |text: &str| percent_decode_str(text).decode_utf8_lossy().into_owned();
        let query = query.split('&').filter_map(|it| it.split_once('='));
        let headers = rest.lines().filter_map(|line| line.split_once(": "));
        let headers = headers.map(|(name, value)| (name.to_ascii_lowercase(), value.to_owned()));
        let headers: BTreeMap<_, _> = headers.collect();
        let length = headers.get("content-length");
        let length: usize = length.map_or(0, |it| it.parse().expect("it is a number"));
        let mut body = vec![0; length];
        stream.read_exact(&mut body)?;
        Ok(Some(Self {
            method: method.to_owned(),
            path: decode(path),
            query: query
                .map(|(name, value)| (name.to_owned(), decode(value)))
                .collect(),
            headers,
            body,
        }))
    }
}

/// Each of `headers` ends with a line break.
fn response(status: u16, headers: &str, body: &[u8]) -> Vec<u8> {
    let length = body.len();
    let head = format!(
        "HTTP/1.1 {status} Mock\r\nETag: \"1\"\r\n{headers}Content-Length: {length}\r\n\r\n"
    );
    [head.as_bytes(), body].concat()
}

fn refusal(status: u16, code: &str, message: &str) -> Vec<u8> {
    let body = format!("<Error><Code>{code}</Code><Message>{message}</Message></Error>");
    response(status, "", body.as_bytes())
}

/// The newest version of an object, unless it is hidden.
fn visible<'a>(objects: &'a Objects, key: &str) -> Option<&'a [u8]> {
    objects.get(key)?.last()?.as_deref()
}

impl MockS3 {
    pub(super) fn start() -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").expect("there is a free port");
        let address = listener.local_addr().expect("the listener is bound");
        let mock = Self {
            address: address.to_string(),
            objects: Arc::default(),
        };
        let shared = mock.clone();
        thread::spawn(move || {
            for client in listener.incoming().map_while(Result::ok) {
                let mock = shared.clone();
                // The node sees each error as a closed connection.
                thread::spawn(move || drop(mock.serve(&client)));
            }
        });
        mock
    }

    fn objects(&self) -> MutexGuard<'_, Objects> {
        self.objects.lock().expect("no thread panicked")
    }

    fn serve(&self, mut client: &TcpStream) -> io::Result<()> {
        client.set_nodelay(true)?;
        let mut requests = BufReader::new(client);
        while let Some(request) = Request::read(&mut requests)? {
            client.write_all(&self.answer(&request))?;
        }
        Ok(())
    }

    fn answer(&self, request: &Request) -> Vec<u8> {
        let path = request.path.trim_start_matches('/');
        let (bucket, key) = path.split_once('/').unwrap_or((path, ""));
        match request.method.as_str() {
            _ if bucket != BUCKET => refusal(404, "NoSuchBucket", "There is no such bucket"),
            "GET" if key.is_empty() => self.list(request),
            "GET" => self.get(key, request),
            "PUT" => self.put(key, request),
            "DELETE" if request.query.contains_key("versionId") => {
                refusal(403, "AccessDenied", "The version is locked")
            }
            "DELETE" => {
                self.delete(key);
                response(204, "", b"")
            }
            _ => refusal(501, "NotImplemented", "The mock lacks this request"),
        }
    }

    fn put(&self, key: &str, request: &Request) -> Vec<u8> {
        let Some(checksum) = request.headers.get("x-amz-checksum-sha256") else {
            return refusal(400, "InvalidRequest", "Object Lock needs a checksum");
        };
        if *checksum != BASE64_STANDARD.encode(digest(&SHA256, &request.body)) {
            return refusal(400, "BadDigest", "The checksum is wrong");
        }
        let mut objects = self.objects();
        if request.headers.contains_key("if-none-match") && visible(&objects, key).is_some() {
            return refusal(412, "PreconditionFailed", "The object exists");
        }
        let versions = objects.entry(key.to_owned()).or_default();
        versions.push(Some(request.body.clone()));
        response(200, "", b"")
    }

    fn get(&self, key: &str, request: &Request) -> Vec<u8> {
        let objects = self.objects();
        let Some(object) = visible(&objects, key) else {
            return refusal(404, "NoSuchKey", "There is no such key");
        };
        let Some(range) = request.headers.get("range") else {
            return response(200, "", object);
        };
        let range = range
            .strip_prefix("bytes=")
            .and_then(|it| it.split_once('-'));
        let (first, last) = range.expect("it is a range of bytes");
        let [first, last] = [first, last].map(|it| it.parse::<usize>().expect("it is a number"));
        let size = object.len();
        if first >= size {
            return refusal(416, "InvalidRange", "The object is shorter");
        }
        let last = last.min(size - 1);
        let header = format!("Content-Range: bytes {first}-{last}/{size}\r\n");
        response(206, &header, &object[first..=last])
    }

    fn list(&self, request: &Request) -> Vec<u8> {
        let parameter = |name: &str| request.query.get(name).cloned();
        let prefix = parameter("prefix").unwrap_or_default();
        let after = parameter("continuation-token").or_else(|| parameter("start-after"));
        let after = after.unwrap_or_default();
        let limit: usize =
            parameter("max-keys").map_or(1000, |it| it.parse().expect("it is a number"));
        let objects = self.objects();
        let keys = objects
            .keys()
            .filter(|key| key.starts_with(&prefix) && **key > after);
        let listed = keys.filter_map(|key| Some((key, visible(&objects, key)?.len())));
        let listed: Vec<_> = listed.collect();
        let mut page = String::new();
        for (key, size) in listed.iter().take(limit) {
            let time = "<LastModified>2026-01-01T00:00:00.000Z</LastModified>";
            write!(
                page,
                "<Contents><Key>{key}</Key><Size>{size}</Size>{time}</Contents>"
            )
            .expect("a string accepts any text");
        }
        if listed.len() > limit {
            let last = listed[limit - 1].0;
            write!(
                page,
                "<NextContinuationToken>{last}</NextContinuationToken>"
            )
            .expect("a string accepts any text");
        }
        let page = format!("<ListBucketResult>{page}</ListBucketResult>");
        response(200, "", page.as_bytes())
    }
}

impl Server for MockS3 {
    fn address(&self) -> &str {
        &self.address
    }

    fn versions(&self) -> Vec<Version> {
        let (objects, mut all) = (self.objects(), Vec::new());
        for (key, versions) in &*objects {
            all.extend(versions.iter().map(|it| Version {
                key: key.clone(),
                is_delete_marker: it.is_none(),
            }));
        }
        all
    }

    fn delete(&self, key: &str) {
        self.objects().entry(key.to_owned()).or_default().push(None);
    }

    fn remove_delete_marker(&self, key: &str) {
        let newest = self.objects().get_mut(key).and_then(Vec::pop);
        assert_eq!(newest, Some(None), "{key} is not hidden");
    }
}
