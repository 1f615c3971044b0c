//! Metrics of the process, read from `/proc` and from the allocator. The names that begin with
//! `process_` are the standard ones of the Prometheus client libraries.

use std::fmt;

use prometheus_client::collector::Collector;
use prometheus_client::encoding::DescriptorEncoder;

use super::encode::{encode_counter, encode_gauge};

#[derive(Debug)]
pub(super) struct ProcessCollector;

/// Values of `/proc/self/stat`, in the units of the file.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct ProcStat {
    cpu_ticks: u64,
    threads: u64,
    start_ticks: u64,
    virtual_bytes: u64,
    resident_pages: u64,
}

impl Collector for ProcessCollector {
    fn encode(&self, mut encoder: DescriptorEncoder<'_>) -> fmt::Result {
        let encoder = &mut encoder;
        // Without /proc, no metrics are better than wrong ones.
        let Some(stat) = std::fs::read_to_string("/proc/self/stat")
            .ok()
            .and_then(|text| parse_stat(&text))
        else {
            return Ok(());
        };
        let ticks_per_second = rustix::param::clock_ticks_per_second() as f64;
        let cpu = stat.cpu_ticks as f64 / ticks_per_second;
        encode_counter(
            encoder,
            (
                "process_cpu_seconds",
                "User and system CPU time of the process in seconds",
            ),
            cpu,
        )?;
        let resident = stat.resident_pages as f64 * rustix::param::page_size() as f64;
        encode_gauge(
            encoder,
            (
                "process_resident_memory_bytes",
                "Resident memory size in bytes",
            ),
            resident,
        )?;
        encode_gauge(
            encoder,
            (
                "process_virtual_memory_bytes",
                "Virtual memory size in bytes",
            ),
            stat.virtual_bytes as f64,
        )?;
        encode_gauge(
            encoder,
            ("process_threads", "Number of threads"),
            stat.threads as f64,
        )?;
        if let Some(boot) = std::fs::read_to_string("/proc/stat")
            .ok()
            .and_then(|text| parse_boot_time(&text))
        {
            let started = boot as f64 + stat.start_ticks as f64 / ticks_per_second;
            encode_gauge(
                encoder,
                (
                    "process_start_time_seconds",
                    "Start time of the process in seconds since the Unix epoch",
                ),
                started,
            )?;
        }
        if let Ok(open) = std::fs::read_dir("/proc/self/fd") {
            encode_gauge(
                encoder,
                ("process_open_fds", "Number of open file descriptors"),
                open.count() as f64,
            )?;
        }
        if let Some(limit) = rustix::process::getrlimit(rustix::process::Resource::Nofile).current {
            encode_gauge(
                encoder,
                ("process_max_fds", "Maximum number of open file descriptors"),
                limit as f64,
            )?;
        }
        #[cfg(all(target_os = "linux", target_env = "gnu"))]
        encode_heap(encoder)?;
        Ok(())
    }
}

/// What glibc's allocator holds. It walks the free chunks of one arena after the other, under that arena's lock.
#[cfg(all(target_os = "linux", target_env = "gnu"))]
fn encode_heap(encoder: &mut DescriptorEncoder<'_>) -> fmt::Result {
    #[expect(unsafe_code, reason = "no safe crate wraps `mallinfo2`")]
    // SAFETY: the call takes no arguments, and returns only numbers.
    let heap = unsafe { libc::mallinfo2() };
    let used = (
        "chronik_heap_used_bytes",
        "Memory that the process has allocated and not freed, in bytes",
    );
    // Large buffers have mappings of their own, outside of the arenas.
    encode_gauge(encoder, used, (heap.uordblks + heap.hblkhd) as f64)?;
    let free = (
        "chronik_heap_free_bytes",
        "Freed memory that the allocator keeps for later allocations, in bytes",
    );
    encode_gauge(encoder, free, heap.fordblks as f64)
}

/// Parses `/proc/self/stat`, see proc_pid_stat(5). Field 2 is the name of the command, which may
/// contain spaces and parentheses.
fn parse_stat(text: &str) -> Option<ProcStat> {
    let (_, rest) = text.rsplit_once(')')?;
    let fields: Vec<&str> = rest.split_ascii_whitespace().collect();
    let field = |number: usize| fields.get(number - 3)?.parse::<u64>().ok();
    Some(ProcStat {
        cpu_ticks: field(14)? + field(15)?,
        threads: field(20)?,
        start_ticks: field(22)?,
        virtual_bytes: field(23)?,
        resident_pages: field(24)?,
    })
}

/// Returns the boot time in `/proc/stat`, in seconds since the Unix epoch.
fn parse_boot_time(text: &str) -> Option<u64> {
    text.lines()
        .find_map(|line| line.strip_prefix("btime "))?
        .trim()
        .parse()
        .ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn proc_stat_can_be_parsed_whatever_the_name_of_the_command_is() {
        let text = "7 (a) b) S 1 2 3 4 5 6 7 8 9 10 100 20 13 14 15 16 8 18 5000 4096 33 0";
        let stat = ProcStat {
            cpu_ticks: 120,
            threads: 8,
            start_ticks: 5000,
            virtual_bytes: 4096,
            resident_pages: 33,
        };
        assert_eq!(parse_stat(text), Some(stat));
        assert_eq!(parse_stat("7 (a) S 1"), None);
        #[cfg(target_os = "linux")]
        assert!(parse_stat(&std::fs::read_to_string("/proc/self/stat").unwrap()).is_some());
    }
}
