//! Reports skipped tests.

use std::io::Write;

/// Reports that the current test can't run on this machine. The test has to return afterwards.
///
/// Writes to standard error directly, because the output of a passing test is not shown. If
/// `CHRONIK_SKIPPED` names a file, the report is also appended to it, for the summary of `make test`.
pub fn skip(reason: &str) {
    let thread = std::thread::current();
    let line = format!("{}: {reason}\n", thread.name().unwrap_or("a test"));
    // If standard error is closed, there is no other place to report it.
    let _ = write!(std::io::stderr(), "skipped {line}");
    if let Some(path) = std::env::var_os("CHRONIK_SKIPPED") {
        // In one write, because tests run at the same time.
        std::fs::File::options()
            .create(true)
            .append(true)
            .open(path)
            .and_then(|mut file| file.write_all(line.as_bytes()))
            .expect("CHRONIK_SKIPPED names a file that can be written");
    }
}
