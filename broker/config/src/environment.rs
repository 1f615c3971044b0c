//! The environment variables that settings are read from.

/// The environment's variables. Variables that are not UTF-8 are skipped, because no setting has
/// such a value.
pub fn environment() -> impl Iterator<Item = (String, String)> {
    std::env::vars_os()
        .filter_map(|(name, value)| Some((name.into_string().ok()?, value.into_string().ok()?)))
}
