//! MinIO on 127.0.0.1, with a bucket that has Object Lock.

use std::process::{Child, Command, Output, Stdio};

use serde_json::Value;
use tempfile::TempDir;

use super::BUCKET;
use super::locked::{ACCESS_KEY, SECRET_KEY, Server, Version};
use crate::cluster::free_ports;
use crate::wait_until;

const MISSING: &str =
    "needs minio and mc in PATH; conda-forge has them as minio-server and minio-client";

/// It is killed when it is dropped.
#[derive(Debug)]
pub(super) struct Minio {
    child: Child,
    dir: TempDir,
    address: String,
}

/// A program that gets none of the user's settings.
fn command(program: &str, home: &TempDir) -> Command {
    let mut command = Command::new(program);
    command.env_clear().env("HOME", home.path());
    command.env("PATH", std::env::var_os("PATH").unwrap_or_default());
    command.stdin(Stdio::null());
    command
}

impl Minio {
    pub(super) fn start() -> Self {
        let dir = TempDir::new().expect("a temporary directory can be created");
        let address = format!("127.0.0.1:{}", free_ports(1)[0]);
        let mut server = command("minio", &dir);
        server.args(["server", "--quiet", "--address", &address]);
        server.arg(dir.path().join("data"));
        // By default it asks for a newer release, and opens another port.
        server.envs([("MINIO_UPDATE", "off"), ("MINIO_BROWSER", "off")]);
        server.envs([
            ("MINIO_ROOT_USER", ACCESS_KEY),
            ("MINIO_ROOT_PASSWORD", SECRET_KEY),
        ]);
        let child = server.spawn().expect(MISSING);
        let minio = Self {
            child,
            dir,
            address,
        };
        wait_until("MinIO to create the bucket", || {
            minio.try_mc("mb --with-lock", "").status.success()
        });
        minio.mc("retention set --default compliance 1d", "");
        minio
    }

    /// Runs the client on a key of the bucket. Spaces separate the arguments.
    fn try_mc(&self, arguments: &str, key: &str) -> Output {
        let url = format!("http://{ACCESS_KEY}:{SECRET_KEY}@{}", self.address);
        let mut client = command("mc", &self.dir);
        client.env("MC_HOST_own", url).arg("--json");
        client.args(arguments.split(' '));
        client.arg(format!("own/{BUCKET}/{key}").trim_end_matches('/'));
        client.output().expect(MISSING)
    }

    fn mc(&self, arguments: &str, key: &str) -> String {
        let output = self.try_mc(arguments, key);
        assert!(output.status.success(), "mc {arguments}: {output:?}");
        String::from_utf8(output.stdout).expect("it is JSON")
    }
}

impl Server for Minio {
    fn address(&self) -> &str {
        &self.address
    }

    fn versions(&self) -> Vec<Version> {
        let version = |line: &str| {
            let entry: Value = serde_json::from_str(line).expect("each line is JSON");
            Version {
                key: entry["key"].as_str().expect("it has a key").to_owned(),
                is_delete_marker: entry["isDeleteMarker"] == true,
            }
        };
        let listing = self.mc("ls --recursive --versions", "");
        listing.lines().map(version).collect()
    }

    fn delete(&self, key: &str) {
        self.mc("rm", key);
    }

    fn remove_delete_marker(&self, key: &str) {
        self.mc("undo", key);
    }
}

impl Drop for Minio {
    fn drop(&mut self) {
        // It may have ended by itself.
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}
