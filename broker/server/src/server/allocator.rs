//! Bounds the freed memory that glibc's allocator keeps.
//!
//! By default it has up to eight arenas for each core of the machine, and once a large buffer was
//! freed, each of them keeps up to 64 MiB. That is more than the limit of a small container.

use chronik_config::Resources;

const MEMORY_PER_ARENA: u64 = 64 << 20;
/// The most that glibc keeps by itself. It refuses a higher threshold for mapping than half of it.
const MAX_KEPT_BYTES: u64 = 64 << 20;
/// The variable with which the user says when glibc gives memory back.
pub(super) const TRIM_VARIABLE: &str = "MALLOC_TRIM_THRESHOLD_";

/// The share of the memory that the allocator may keep without using it.
pub(super) fn spare_bytes(memory_bytes: u64) -> u64 {
    memory_bytes / 8
}

#[derive(Debug, PartialEq, Eq)]
struct Limits {
    arenas: u64,
    /// The free memory at the end of an arena that is not given back to the kernel.
    kept_bytes: u64,
}

impl Limits {
    /// All arenas together keep at most [`spare_bytes`].
    fn new(cores: usize, memory_bytes: u64) -> Self {
        let arenas = (memory_bytes / MEMORY_PER_ARENA)
            .min(8 * cores as u64)
            .max(2);
        let kept_bytes = (spare_bytes(memory_bytes) / arenas).min(MAX_KEPT_BYTES);
        Self { arenas, kept_bytes }
    }

    fn apply(self) {
        #[cfg(all(target_os = "linux", target_env = "gnu", target_pointer_width = "64"))]
        for (parameter, variable, value) in [
            (libc::M_ARENA_MAX, "MALLOC_ARENA_MAX", self.arenas),
            (libc::M_TRIM_THRESHOLD, TRIM_VARIABLE, self.kept_bytes),
            // A larger buffer gets a mapping of its own, which ends when the buffer is freed.
            (
                libc::M_MMAP_THRESHOLD,
                "MALLOC_MMAP_THRESHOLD_",
                self.kept_bytes / 2,
            ),
        ] {
            if std::env::var_os(variable).is_some() {
                continue;
            }
            let value = value.try_into().unwrap_or(libc::c_int::MAX);
            #[expect(unsafe_code, reason = "no safe crate wraps `mallopt`")]
            // SAFETY: the call takes only numbers, and no other thread allocates yet.
            let is_set = unsafe { libc::mallopt(parameter, value) } == 1;
            debug_assert!(is_set, "{variable}={value} is within glibc's range");
        }
    }
}

/// Sets the limits that the environment has not set. Call it before the process starts a thread.
/// It does nothing with another allocator.
pub fn limit_allocator(resources: Resources) {
    Limits::new(resources.cores, resources.memory_bytes).apply();
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_arenas_keep_at_most_an_eighth_of_the_memory() {
        for (cores, mebibytes, arenas, kept_mebibytes) in [
            (1, 32, 2, 2),
            (64, 256, 4, 8),
            (8, 2048, 32, 8),
            (2, 4096, 16, 32),
            (64, 1 << 20, 512, 64),
        ] {
            let kept_bytes = kept_mebibytes << 20;
            assert_eq!(
                Limits::new(cores, mebibytes << 20),
                Limits { arenas, kept_bytes }
            );
            assert!(arenas * kept_mebibytes <= mebibytes / 8);
        }
    }
}
