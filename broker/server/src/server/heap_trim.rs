//! Returns the gaps between buffers in use to the kernel.
//!
//! glibc's allocator gives back only the end of an arena. So each arena stays at its highest peak,
//! and a node's memory keeps growing under a steady load.

use std::time::Duration;

use chronik_base::io::blocking;
use tokio_util::sync::CancellationToken;

use super::allocator::{TRIM_VARIABLE, spare_bytes};

/// Trimming locks one arena after the other, and a page that is needed again costs a page fault.
const INTERVAL: Duration = Duration::from_secs(30);

/// Trims the heap while the process has more than [`spare_bytes`], so a node with
/// plenty of memory pays nothing. It never does if the environment says when to trim.
pub(super) async fn run(memory_bytes: u64, stop: CancellationToken) {
    let is_enabled = std::env::var_os(TRIM_VARIABLE).is_none();
    let pause = || stop.run_until_cancelled(tokio::time::sleep(INTERVAL));
    while pause().await.is_some() {
        if is_enabled && anonymous_bytes().is_some_and(|it| it > spare_bytes(memory_bytes)) {
            blocking(trim).await;
        }
    }
}

/// The resident memory that no file backs, see `proc_pid_statm(5)`. `None` without `/proc`.
fn anonymous_bytes() -> Option<u64> {
    let text = std::fs::read_to_string("/proc/self/statm").ok()?;
    let pages = |index| text.split(' ').nth(index)?.parse::<u64>().ok();
    let (resident, shared) = (pages(1)?, pages(2)?);
    Some(resident.saturating_sub(shared) * rustix::param::page_size() as u64)
}

#[expect(unsafe_code, reason = "no safe crate wraps `malloc_trim`")]
fn trim() {
    // SAFETY: the call takes only a number, and glibc locks each arena for it.
    unsafe { libc::malloc_trim(0) };
}

#[cfg(test)]
mod tests {
    use std::fs::File;
    use std::os::unix::fs::FileExt as _;

    use super::*;

    /// How many of the addresses are in resident pages, see `proc_pid_pagemap(5)`.
    fn count_resident(addresses: &[usize]) -> usize {
        let pagemap = File::open("/proc/self/pagemap").expect("/proc is mounted");
        let is_resident = |address: &&usize| {
            let (mut entry, page) = ([0; 8], *address / rustix::param::page_size());
            let read = pagemap.read_exact_at(&mut entry, 8 * page as u64);
            read.expect("each page has an entry");
            u64::from_ne_bytes(entry) >> 63 == 1
        };
        addresses.iter().filter(is_resident).count()
    }

    #[tokio::test(start_paused = true)]
    async fn gaps_are_returned_to_the_kernel_only_when_memory_is_short() {
        // Too small for mappings of their own. Those that stay keep the arena from shrinking.
        let mut buffers: Vec<_> = (0..900).map(|_| Some(vec![1_u8; 64 << 10])).collect();
        let mut gaps = Vec::with_capacity(buffers.len());
        for group in buffers.chunks_mut(9) {
            let freed = group[1..].iter_mut().filter_map(Option::take);
            gaps.extend(freed.map(|it| std::hint::black_box(&it).as_ptr().addr() + it.len() / 2));
        }
        for (memory_bytes, is_trimmed) in [(u64::MAX, false), (64 << 20, true)] {
            let stop = CancellationToken::new();
            let stopping = async {
                tokio::time::sleep(INTERVAL * 3 / 2).await;
                stop.cancel();
            };
            tokio::join!(run(memory_bytes, stop.clone()), stopping);
            let resident = count_resident(&gaps);
            assert_eq!(resident < gaps.len() / 2, is_trimmed, "{resident} gaps");
        }
        std::hint::black_box(buffers);
    }
}
