//! What the tests of all crates share: how long they run, how they report a skip, and the manual.

pub use chronik_test_support::skip;

/// Returns `short`, or `long` if `CHRONIK_LONG` is set (`make test-long`). For numbers of seeds, cases
/// and rounds.
pub fn short_or_long<T>(short: T, long: T) -> T {
    match std::env::var_os("CHRONIK_LONG") {
        None => short,
        Some(_) => long,
    }
}

/// Reads a page of the manual, such as `reference/metrics.md`. With `include_str!`, each edit of the page
/// would compile the tests again.
pub fn manual_page(page: &str) -> String {
    let path = format!("{}/../../docs/{page}", env!("CARGO_MANIFEST_DIR"));
    std::fs::read_to_string(&path).unwrap_or_else(|why| panic!("can't read {path}: {why}"))
}
