//! Tells the configuration about the machine that this process runs on.

use std::net::{ToSocketAddrs as _, UdpSocket};
use std::os::unix::fs::MetadataExt as _;
use std::path::Path;

use chronik_base::io::disk::real::RealDisk;
use chronik_base::io::memory::memory_limit_bytes;
use chronik_base::io::text::read_text_file;
use chronik_config::{DirContent, Machine};
use rustix::fs::{Access, access};

use crate::datadir::{self, FoundNode, KAFKA_IDENTITY_FILE};

/// The machine or container of this process. Its methods block.
pub struct ThisMachine;

impl Machine for ThisMachine {
    /// The standard library follows the CPU affinity, and the quotas of the process's cgroup and of
    /// those above it, in both versions. It rounds a quota down.
    fn cores(&self) -> usize {
        std::thread::available_parallelism().map_or(1, std::num::NonZero::get)
    }

    fn memory_bytes(&self) -> Option<u64> {
        memory_limit_bytes()
    }

    fn content(&self, dir: &Path) -> DirContent {
        match datadir::find_node(&RealDisk, dir) {
            Ok(Some(FoundNode {
                has_data,
                has_quorum_mark,
            })) => DirContent::Node {
                has_other_cluster: has_data && !has_quorum_mark,
            },
            Ok(None) if dir.join(KAFKA_IDENTITY_FILE).exists() => DirContent::Kafka,
            Ok(None) if dir.exists() => DirContent::Unused {
                is_writable: access(dir, Access::WRITE_OK).is_ok(),
            },
            Ok(None) => DirContent::Missing,
            // If the node needs this directory, it reports the cause when it opens it.
            Err(_) => DirContent::Unreadable,
        }
    }

    fn depth_in_volume(&self, dir: &Path) -> Option<usize> {
        // Only this list shows a bind mount within one file system. A sandbox may lack it.
        let mounts = std::fs::read("/proc/self/mounts").unwrap_or_default();
        let mounts = String::from_utf8_lossy(&mounts);
        let mount_points = || mounts.lines().filter_map(|line| line.split(' ').nth(1));
        let device = |dir: &Path| dir.metadata().ok().map(|it| it.dev());
        let dir = std::path::absolute(dir).ok()?;
        dir.ancestors().position(|dir| {
            dir.parent().is_some_and(|parent| {
                mount_points().any(|it| Path::new(it) == dir)
                    || device(dir).is_some_and(|it| Some(it) != device(parent))
            })
        })
    }

    fn is_same_dir(&self, one: &Path, other: &Path) -> bool {
        let id = |dir: &Path| dir.metadata().ok().map(|it| (it.dev(), it.ino()));
        id(one).is_some_and(|it| Some(it) == id(other))
    }

    fn works_in_root(&self) -> bool {
        self.is_same_dir(Path::new("."), Path::new("/"))
    }

    fn read_text(&self, file: &Path) -> std::io::Result<String> {
        read_text_file(file)
    }

    fn is_own_host(&self, host: &str) -> Option<bool> {
        // A socket can be bound only to an address of this machine. Nothing is sent.
        let mut addresses = (host, 0).to_socket_addrs().ok()?;
        Some(addresses.any(|address| UdpSocket::bind(address).is_ok()))
    }
}
