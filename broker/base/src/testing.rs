//! What the tests of all crates share: how long they run, and how they report a skip.

#[path = "../../../tests/src/skip.rs"]
mod skip;

pub use self::skip::skip;

/// Returns `short`, or `long` if `CHRONIK_LONG` is set (`make test-long`). For numbers of seeds, cases
/// and rounds.
pub fn short_or_long<T>(short: T, long: T) -> T {
    match std::env::var_os("CHRONIK_LONG") {
        None => short,
        Some(_) => long,
    }
}
