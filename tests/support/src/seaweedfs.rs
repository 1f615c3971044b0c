//! A real S3 server, SeaweedFS, on 127.0.0.1.

use std::io::{self, BufRead, BufReader, Read, Write};
use std::net::TcpStream;
use std::path::PathBuf;
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use tempfile::TempDir;

pub const BUCKET: &str = "chronik";
/// The reason for a skip.
pub const MISSING: &str = "needs weed (SeaweedFS)";

/// Nodes sign their requests. The tests' own are unsigned, and only those may create buckets.
const IDENTITIES: &str = r#"{"identities": [
  {"name": "test", "credentials": [{"accessKey": "test", "secretKey": "test-secret"}],
   "actions": ["Read", "Write", "List"]},
  {"name": "drill", "credentials": [{"accessKey": "drill", "secretKey": "drill-secret"}],
   "actions": ["Read", "List", "Write:drill"]},
  {"name": "anonymous", "actions": ["Admin", "Read", "Write", "List"]}
]}"#;
const TIMEOUT: Duration = Duration::from_mins(1);

/// A server with the empty bucket [`BUCKET`]. It is killed when it is dropped.
#[derive(Debug)]
pub struct SeaweedFs {
    child: Child,
    dir: TempDir,
    /// It creates these outside of its directory, and no flag changes that.
    sockets: Vec<String>,
    /// `127.0.0.1:PORT`.
    pub address: String,
    /// For `chronik.remote.keys.dir`.
    pub keys_dir: PathBuf,
}

impl SeaweedFs {
    /// Starts a server on 8 free ports. Returns `None` if the program is not installed.
    pub fn start(ports: &[u16]) -> Option<Self> {
        let program = find_program()?;
        let dir = TempDir::new().expect("a temporary directory can be created");
        let keys_dir = dir.path().join("keys");
        std::fs::create_dir(&keys_dir).expect("the directory can be written");
        for (name, content) in [
            ("s3.json", IDENTITIES),
            ("keys/access-key-id", "test\n"),
            ("keys/secret-access-key", "test-secret\n"),
        ] {
            std::fs::write(dir.path().join(name), content).expect("the directory can be written");
        }
        let log = std::fs::File::create(dir.path().join("log")).expect("the log can be created");
        let mut command = Command::new(program);
        command.current_dir(dir.path()).env_clear();
        // By default it listens on the machine's address, and sends telemetry.
        command.args(["server", "-ip=127.0.0.1", "-ip.bind=127.0.0.1"]);
        command.args(["-master.telemetry=false", "-dir=.", "-volume.max=100"]);
        command.args(["-master.volumeSizeLimitMB=256", "-volume.preStopSeconds=0"]);
        command.args(["-s3", "-s3.config=s3.json", "-s3.port.iceberg=0"]);
        command.args(["-filer.localSocket=filer.sock", "-s3.localSocket=s3.sock"]);
        let mut sockets = Vec::new();
        for (part, ports) in ["s3", "master", "volume", "filer"]
            .iter()
            .zip(ports.chunks(2))
        {
            command.arg(format!("-{part}.port={}", ports[0]));
            command.arg(format!("-{part}.port.grpc={}", ports[1]));
            sockets.push(format!("/tmp/seaweedfs-{part}-grpc-{}.sock", ports[1]));
        }
        let child = command.stdout(Stdio::null()).stderr(log).spawn();
        let mut server = Self {
            child: child.expect("weed can be started"),
            dir,
            sockets,
            address: format!("127.0.0.1:{}", ports[0]),
            keys_dir,
        };
        server.wait_for("PUT", BUCKET, b"");
        // The first put creates a volume. After that, version 4.18 holds puts back until it has run for
        // 15 s.
        for _ in 0..2 {
            server.wait_for("PUT", &format!("{BUCKET}/probe"), b"probe");
        }
        server.wait_for("DELETE", &format!("{BUCKET}/probe"), b"");
        Some(server)
    }

    /// Repeats a request until it succeeds.
    fn wait_for(&mut self, method: &str, path: &str, body: &[u8]) {
        let deadline = Instant::now() + TIMEOUT;
        while let Err(error) = self.request(method, path, body) {
            let has_ended = self.child.try_wait().expect("weed is our child").is_some();
            if has_ended || Instant::now() > deadline {
                let log = std::fs::read_to_string(self.dir.path().join("log"));
                panic!(
                    "SeaweedFS did not start: {error}\n{}",
                    log.unwrap_or_default()
                );
            }
            std::thread::sleep(Duration::from_millis(50));
        }
    }

    /// Sends an unsigned request, and returns the body of a successful response. `path` is without
    /// the first slash.
    pub fn request(&self, method: &str, path: &str, body: &[u8]) -> io::Result<Vec<u8>> {
        let mut stream = TcpStream::connect(&self.address)?;
        stream.set_read_timeout(Some(TIMEOUT))?;
        let (host, length) = (&self.address, body.len());
        // With HTTP/1.0 the response has no chunks.
        let head = format!(
            "{method} /{path} HTTP/1.0\r\nHost: {host}\r\nContent-Length: {length}\r\n\r\n"
        );
        stream.write_all(&[head.as_bytes(), body].concat())?;
        read_response(stream)
    }
}

/// Returns the body of a successful response. It stops at the `Content-Length`, because version 4.18
/// leaves one of a few thousand connections open after its response.
fn read_response(stream: impl Read) -> io::Result<Vec<u8>> {
    let mut stream = BufReader::new(stream);
    let mut head = String::new();
    while !head.ends_with("\r\n\r\n") {
        if stream.read_line(&mut head)? == 0 {
            return Err(io::Error::other(format!("the response ends in {head:?}")));
        }
    }
    let mut lines = head.lines();
    let mut body = Vec::new();
    match lines.find_map(|line| line.strip_prefix("Content-Length: ")) {
        Some(length) => {
            body.resize(length.parse().map_err(io::Error::other)?, 0);
            stream.read_exact(&mut body)?;
        }
        None if head.get(9..12) == Some("204") => {}
        None => {
            stream.read_to_end(&mut body)?;
        }
    }
    if head.get(9..10) == Some("2") {
        Ok(body)
    } else {
        Err(io::Error::other(head + &String::from_utf8_lossy(&body)))
    }
}

impl Drop for SeaweedFs {
    fn drop(&mut self) {
        // It may have ended by itself.
        let _ = self.child.kill();
        let _ = self.child.wait();
        for socket in &self.sockets {
            let _ = std::fs::remove_file(socket);
        }
    }
}

/// Looks in `PATH`, and where `.ci/run` installs it.
fn find_program() -> Option<PathBuf> {
    let variable = |name| std::env::var_os(name).map(PathBuf::from);
    let cache = variable("XDG_CACHE_HOME").or_else(|| Some(variable("HOME")?.join(".cache")));
    let path = std::env::var_os("PATH").unwrap_or_default();
    std::env::split_paths(&path)
        .chain(cache.map(|cache| cache.join("chronik/seaweedfs/bin")))
        .map(|dir| dir.join("weed"))
        .find(|program| program.is_file())
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A connection that stays open, until the read times out.
    struct Silence;

    impl Read for Silence {
        fn read(&mut self, _: &mut [u8]) -> io::Result<usize> {
            Err(io::ErrorKind::WouldBlock.into())
        }
    }

    #[test]
    fn a_whole_response_needs_no_end_of_its_connection() {
        let read = |response: &str| read_response(response.as_bytes().chain(Silence));
        let body = read("HTTP/1.0 200 OK\r\nContent-Length: 2\r\n\r\nab");
        assert_eq!(body.unwrap(), b"ab");
        assert_eq!(read("HTTP/1.0 204 No Content\r\n\r\n").unwrap(), b"");
        let error = read("HTTP/1.0 404 Not Found\r\nContent-Length: 4\r\n\r\ngone").unwrap_err();
        assert!(error.to_string().ends_with("gone"), "{error}");
    }
}
