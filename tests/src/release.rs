//! The earlier releases, for tests of upgrades from them.

use std::path::{Path, PathBuf};

/// The newest cluster version of the build under test, which is also the format of its data directories.
pub const NEWEST_VERSION: u32 = 7;

/// A release. Older ones compare as less.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Release {
    V0_1,
    V0_2,
    /// The first with object storage and mirrors. It reports the version 0.2.0.
    V0_3Preview,
    V0_3,
    V0_4,
}

impl Release {
    fn commit(self) -> &'static str {
        match self {
            Self::V0_1 => "e72c373",
            Self::V0_2 => "b6c80e11",
            Self::V0_3Preview => "f23af196",
            Self::V0_3 => "70d79aa5",
            Self::V0_4 => "5f773487",
        }
    }

    /// The newest cluster version that it supports.
    pub fn cluster_version(self) -> u32 {
        match self {
            Self::V0_1 => 1,
            Self::V0_2 => 3,
            Self::V0_3Preview => 4,
            Self::V0_3 => 5,
            Self::V0_4 => 6,
        }
    }

    /// Its `chronik` in the directory `CHRONIK_RELEASES`. Without that variable the test counts as skipped.
    pub fn binary(self) -> Option<PathBuf> {
        let Some(dir) = std::env::var_os("CHRONIK_RELEASES") else {
            crate::skip("needs CHRONIK_RELEASES");
            return None;
        };
        let (dir, commit) = (Path::new(&dir), self.commit());
        let binary = dir.join(commit).join("chronik");
        assert!(
            binary.exists(),
            "{} is not built: tests/release-check/build-releases {} {commit}",
            binary.display(),
            dir.display()
        );
        Some(binary)
    }
}

/// Makes a test of a `fn(Release, &Path)` for each release from the given one on. The path is the release's
/// binary.
///
/// `test_releases_since!(V0_3, restores)` defines `restores::v0_3` and `restores::v0_4`.
#[macro_export]
macro_rules! test_releases_since {
    ($first:ident, $test:ident) => {
        mod $test {
            $crate::test_releases_since!(@since $first, $test);
        }
    };
    (@since V0_1, $test:ident) => {
        $crate::test_releases_since!(@one V0_1, v0_1, $test);
        $crate::test_releases_since!(@since V0_2, $test);
    };
    (@since V0_2, $test:ident) => {
        $crate::test_releases_since!(@one V0_2, v0_2, $test);
        $crate::test_releases_since!(@since V0_3Preview, $test);
    };
    (@since V0_3Preview, $test:ident) => {
        $crate::test_releases_since!(@one V0_3Preview, v0_3_preview, $test);
        $crate::test_releases_since!(@since V0_3, $test);
    };
    (@since V0_3, $test:ident) => {
        $crate::test_releases_since!(@one V0_3, v0_3, $test);
        $crate::test_releases_since!(@since V0_4, $test);
    };
    (@since V0_4, $test:ident) => {
        $crate::test_releases_since!(@one V0_4, v0_4, $test);
    };
    (@one $release:ident, $name:ident, $test:ident) => {
        #[test]
        fn $name() {
            let release = $crate::Release::$release;
            if let Some(binary) = release.binary() {
                super::$test(release, &binary);
            }
        }
    };
}
