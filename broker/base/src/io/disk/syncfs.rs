//! What `syncfs` is worth on this kernel. Before Linux 5.8 it succeeds although data could not be
//! written back (syncfs(2), "NOTES"). `fsync` of each file reports that.

use std::fs::{self, File};
use std::io;
use std::path::Path;
use std::sync::LazyLock;

/// The first version of Linux whose `syncfs` reports failed writeback.
const FIRST_REPORTING_KERNEL: (u32, u32) = (5, 8);

pub(super) static REPORTS_ERRORS: LazyLock<bool> = LazyLock::new(|| {
    let system = rustix::system::uname();
    let kernel = system.release().to_string_lossy();
    let reports = reports_errors(&kernel);
    if !reports {
        tracing::warn!(%kernel, "syncfs hides write errors before Linux 5.8, so files are synced one by one, which is slower");
    }
    reports
});

/// `release` is the output of `uname -r`. One that can't be parsed counts as old.
fn reports_errors(release: &str) -> bool {
    let mut numbers = release.split(|it: char| !it.is_ascii_digit());
    let mut next = || numbers.next()?.parse::<u32>().ok();
    let version = next().zip(next());
    version.is_some_and(|version| version >= FIRST_REPORTING_KERNEL)
}

/// Syncs a directory, and all files and directories below it. Skips what is removed meanwhile.
pub(super) fn sync_tree(folder: &Path) -> io::Result<()> {
    for entry in fs::read_dir(folder)? {
        let entry = entry?;
        let synced = entry.file_type().and_then(|kind| {
            if kind.is_dir() {
                sync_tree(&entry.path())
            } else if kind.is_file() {
                File::open(entry.path())?.sync_all()
            } else {
                Ok(())
            }
        });
        match synced {
            Err(error) if error.kind() == io::ErrorKind::NotFound => {}
            other => other?,
        }
    }
    File::open(folder)?.sync_all()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn syncfs_is_trusted_from_linux_5_8_on() {
        for (release, expected) in [
            ("4.18.0-553.el8_10.x86_64", false),
            ("5.4.0-216-generic", false),
            ("5.7.19", false),
            ("5.8.0", true),
            ("5.10-rc1", true),
            ("6.1.0-37-amd64", true),
            ("6", false),
            ("", false),
        ] {
            assert_eq!(reports_errors(release), expected, "{release}");
        }
    }

    #[test]
    fn a_tree_is_synced_without_following_links_and_must_exist() {
        let root = tempfile::tempdir().expect("a temporary folder");
        let nested = root.path().join("topic/0");
        fs::create_dir_all(&nested).expect("made");
        fs::write(nested.join("0.log"), "a").expect("written");
        std::os::unix::fs::symlink(root.path(), nested.join("loop")).expect("linked");
        sync_tree(root.path()).expect("synced");
        let missing = sync_tree(&root.path().join("missing")).expect_err("it is missing");
        assert_eq!(missing.kind(), io::ErrorKind::NotFound);
    }
}
