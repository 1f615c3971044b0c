//! A real file system on a device that can be slow, hang, lose power, and have a bad block.
//! `tests/disk` makes it, and needs root.

use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use tempfile::TempDir;

use crate::Node;

const SCRIPT: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/disk/volume");

/// Runs the script. The error is what it has printed.
fn run_script(arguments: &[&str]) -> Result<(), String> {
    let output = Command::new(SCRIPT).args(arguments).output();
    let output = output.map_err(|why| format!("{SCRIPT}: {why}"))?;
    let message = String::from_utf8_lossy(&output.stderr);
    let failure = (!output.status.success()).then(|| message.trim().to_owned());
    failure.map_or(Ok(()), Err)
}

/// A mounted volume. Removed when dropped, so create it before the nodes that use it.
#[derive(Debug)]
pub struct Volume {
    mount_point: TempDir,
}

/// Keeps a volume slow or hung until it is dropped. A node that waits for its disk can't be killed, so
/// this must be dropped first. Local variables are, also in a panic, if they are declared later.
#[derive(Debug)]
#[must_use = "the fault ends when this is dropped"]
pub struct DiskFault<'a>(&'a Volume);

impl Volume {
    /// Mounts `ext4` or `xfs`. Where that is not possible, reports that the test is skipped and returns
    /// `None`.
    pub fn new(file_system: &str) -> Option<Self> {
        if let Err(reason) = run_script(&["check", file_system]) {
            crate::skip(&reason);
            return None;
        }
        let volume = Self {
            mount_point: TempDir::new().expect("a temporary directory can be created"),
        };
        volume.run("up", &["--fs", file_system, "--size", "2G"]);
        Some(volume)
    }

    /// A data directory on this volume.
    pub fn data_dir(&self) -> PathBuf {
        self.mount_point.path().join("data")
    }

    pub fn hang(&self) -> DiskFault<'_> {
        self.run("hang", &[]);
        DiskFault(self)
    }

    /// Adds a delay to each request of the device.
    pub fn slow_down(&self, delay: Duration) -> DiskFault<'_> {
        self.run("slow", &[&delay.as_millis().to_string()]);
        DiskFault(self)
    }

    /// Ends the node as a power failure does. Afterwards the volume has only what had reached the
    /// device.
    pub fn cut_power(&self, node: &mut Node) {
        let hang = self.hang();
        node.signal("KILL");
        self.run("power-off", &[]);
        drop(hang);
        node.wait_for_exit();
        self.run("power-on", &[]);
    }

    /// Makes the block with this byte of a file unreadable, until it is written again.
    pub fn spoil_block(&self, file: &Path, position: usize) {
        self.run(
            "bad-block",
            &[&file.to_string_lossy(), &position.to_string()],
        );
    }

    fn try_run(&self, command: &str, arguments: &[&str]) -> Result<(), String> {
        let dir = self.mount_point.path().to_string_lossy();
        run_script(&[&[command, &dir], arguments].concat())
            .map_err(|why| format!("volume {command} {dir}: {why}"))
    }

    fn run(&self, command: &str, arguments: &[&str]) {
        self.try_run(command, arguments)
            .unwrap_or_else(|why| panic!("{why}"));
    }

    /// Like `run`, but a second panic would abort the process, and leave the other volumes mounted.
    fn clean_up(&self, command: &str) {
        if let Err(why) = self.try_run(command, &[]) {
            assert!(std::thread::panicking(), "{why}");
            eprintln!("{why}");
        }
    }
}

impl DiskFault<'_> {
    /// Ends several faults at the same moment.
    pub fn end_together(faults: Vec<Self>) {
        let dirs = faults.iter().map(|it| it.0.mount_point.path().to_str());
        let dirs = dirs.map(|dir| dir.expect("temporary paths are UTF-8"));
        let arguments: Vec<&str> = std::iter::once("resume").chain(dirs).collect();
        run_script(&arguments).unwrap_or_else(|why| panic!("volume resume: {why}"));
    }
}

impl Drop for DiskFault<'_> {
    fn drop(&mut self) {
        self.0.clean_up("resume");
    }
}

impl Drop for Volume {
    fn drop(&mut self) {
        self.clean_up("down");
    }
}
