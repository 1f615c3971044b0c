//! The settings of the process in the operating system: file descriptors and memory pages.

use chronik_base::io::process;

/// File descriptors that are reserved for HTTP connections, the journal, the metadata and the
/// maintenance of logs.
const RESERVED_FILES: u64 = 512;
/// A lower limit of open files causes a warning.
const RECOMMENDED_FILE_LIMIT: u64 = 8192;
/// The maximum number of log files that stay open.
const MAX_LOG_FILES: u64 = 16_384;

/// Raises the limit of open files to the allowed maximum, because partitions and connections need
/// many file descriptors.
pub(super) fn raise_file_limit() {
    if let Err(error) = process::raise_file_limit() {
        tracing::warn!(%error, limit = process::file_limit(), "cannot raise the limit of open files");
    }
}

/// Disables transparent huge pages for this process. With them, the kernel may use a page of 2 MiB
/// where the process uses only 4 KiB, so a node with thousands of connections would need several
/// times the memory that it has allocated.
pub(super) fn disable_huge_pages() {
    if let Err(error) = process::disable_huge_pages() {
        tracing::debug!(%error, "cannot disable transparent huge pages");
    }
}

/// Divides the file descriptors of the process among log files and connections, so that neither can
/// use up those of the other.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct FileBudget {
    pub(super) log_files: usize,
    /// Connections of Kafka clients.
    pub(super) connections: usize,
}

impl FileBudget {
    /// Divides the limit of this process. Logs a warning if it is low.
    pub(super) fn for_process() -> Self {
        let limit = process::file_limit().unwrap_or(u64::MAX);
        let budget = Self::for_limit(limit);
        if limit < RECOMMENDED_FILE_LIMIT {
            tracing::warn!(
                limit,
                connections = budget.connections,
                log_files = budget.log_files,
                "the limit of open files is low; raise it (ulimit -n, LimitNOFILE) to serve more connections"
            );
        }
        budget
    }

    fn for_limit(limit: u64) -> Self {
        let available = limit - RESERVED_FILES.min(limit / 4);
        // Connections get the larger part: a closed log file can be opened again, but a rejected
        // connection leaves a client without service.
        let log_files = (available / 3).min(MAX_LOG_FILES);
        let connections = usize::try_from(available - log_files).unwrap_or(usize::MAX);
        Self {
            log_files: log_files as usize,
            connections,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn log_files_and_connections_together_stay_below_the_limit() {
        for (limit, log_files, connections) in [
            (0, 0, 0),
            (64, 16, 32),
            (400, 100, 200),
            (1024, 256, 512),
            (20_000, 6496, 12_992),
            (1 << 20, 16_384, 1_031_680),
        ] {
            assert_eq!(
                FileBudget::for_limit(limit),
                FileBudget {
                    log_files,
                    connections
                },
                "{limit}"
            );
        }
    }
}
