//! The number of cases of property tests.

use proptest::test_runner::Config;

/// Runs `short` cases, or `long` cases if `CHRONIK_LONG` is set (`make test-long`).
pub(crate) fn cases(short: u32, long: u32) -> Config {
    let is_long = std::env::var_os("CHRONIK_LONG").is_some();
    Config::with_cases(if is_long { long } else { short })
}
