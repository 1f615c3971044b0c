//! A wall clock that a test sets for one node, with libfaketime. The monotonic clock stays as it is.

use std::path::PathBuf;

use tempfile::TempDir;

use crate::NodeBuilder;

pub struct FakeClock {
    library: PathBuf,
    dir: TempDir,
}

impl FakeClock {
    /// A clock that is right. Without libfaketime it reports the test as skipped, and returns `None`.
    pub fn new_or_skip() -> Option<Self> {
        let arch = std::env::consts::ARCH;
        let library = PathBuf::from(format!(
            "/usr/lib/{arch}-linux-gnu/faketime/libfaketimeMT.so.1"
        ));
        if !library.exists() {
            crate::skip("needs Debian's libfaketime");
            return None;
        }
        let dir = TempDir::new().expect("a temporary directory can be made");
        let clock = Self { library, dir };
        clock.set_days_ahead(0);
        Some(clock)
    }

    fn path(&self) -> PathBuf {
        self.dir.path().join("offset")
    }

    /// Lists the processes that have had this clock.
    fn pids_path(&self) -> PathBuf {
        self.dir.path().join("pids")
    }

    /// Gives a node this clock.
    pub fn install(&self, node: NodeBuilder) -> NodeBuilder {
        node.command_prefix(&[
            "sh",
            "-c",
            r#"echo $$ >>"$0" && exec "$@""#,
            &self.pids_path().to_string_lossy(),
            "env",
            &format!("LD_PRELOAD={}", self.library.display()),
            &format!("FAKETIME_TIMESTAMP_FILE={}", self.path().display()),
            "FAKETIME_NO_CACHE=1",
            "FAKETIME_DONT_FAKE_MONOTONIC=1",
            "NO_FAKE_STAT=1",
        ])
    }

    /// Takes effect at once, also for a running node.
    pub fn set_days_ahead(&self, days: i32) {
        let new = self.dir.path().join("new");
        std::fs::write(&new, format!("{days:+}d\n")).expect("the directory is writable");
        std::fs::rename(new, self.path()).expect("the directory is writable");
    }
}

impl Drop for FakeClock {
    /// libfaketime leaves its shared memory behind when its process is killed.
    fn drop(&mut self) {
        let pids = std::fs::read_to_string(self.pids_path()).unwrap_or_default();
        for pid in pids.lines() {
            for name in ["faketime_shm", "sem.faketime_sem"] {
                // A process that has stopped has removed it.
                drop(std::fs::remove_file(format!("/dev/shm/{name}_{pid}")));
            }
        }
    }
}
