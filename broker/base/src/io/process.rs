//! The settings of this process that differ between operating systems.

use std::io;

use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

/// The highest limit of open files that a process can ask for, whatever its hard limit is. macOS
/// reports no hard limit, but only up to `OPEN_MAX` is sure to work (setrlimit(2), "COMPATIBILITY").
const FILE_LIMIT_CEILING: Option<u64> = if cfg!(target_os = "macos") {
    Some(10_240)
} else {
    None
};

/// A child process shares all open files until it runs its program, and keeps their locks. So a test
/// that starts one and a test that releases a file lock both hold this.
#[cfg(test)]
pub(super) static SPAWN_LOCK: parking_lot::Mutex<()> = parking_lot::Mutex::new(());

/// The limit of open files. `None` if there is none.
pub fn file_limit() -> Option<u64> {
    getrlimit(Resource::Nofile).current
}

/// Raises the limit of open files to the allowed maximum.
pub fn raise_file_limit() -> io::Result<()> {
    match raised(getrlimit(Resource::Nofile), FILE_LIMIT_CEILING) {
        Some(limit) => Ok(setrlimit(Resource::Nofile, limit)?),
        None => Ok(()),
    }
}

/// `None` if the limit can't be raised.
fn raised(limit: Rlimit, ceiling: Option<u64>) -> Option<Rlimit> {
    let highest = limit.maximum.into_iter().chain(ceiling).min();
    (limit.current? < highest.unwrap_or(u64::MAX)).then_some(Rlimit {
        current: highest,
        maximum: limit.maximum,
    })
}

/// Disables transparent huge pages for this process. Only Linux has them.
pub fn disable_huge_pages() -> io::Result<()> {
    #[cfg(target_os = "linux")]
    rustix::thread::disable_transparent_huge_pages(true)?;
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_file_limit_rises_to_the_hard_limit_or_the_ceiling_and_never_falls() {
        for (current, maximum, ceiling, expected) in [
            (Some(1024), Some(4096), None, Some(Some(4096))),
            (Some(1024), None, None, Some(None)),
            (Some(4096), Some(4096), None, None),
            (Some(256), None, Some(10_240), Some(Some(10_240))),
            (Some(256), Some(512), Some(10_240), Some(Some(512))),
            (Some(65_536), None, Some(10_240), None),
            (None, None, Some(10_240), None),
        ] {
            assert_eq!(
                raised(Rlimit { current, maximum }, ceiling),
                expected.map(|current| Rlimit { current, maximum }),
                "{current:?} {maximum:?} {ceiling:?}"
            );
        }
    }
}
