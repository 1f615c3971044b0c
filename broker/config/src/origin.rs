//! Where a static setting was given: in the file, the environment or on the command line.

use std::fmt;
use std::path::PathBuf;

/// Where a static setting was given, for error messages and priorities. `ConfigSource` also has
/// dynamic settings and defaults.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ConfigOrigin {
    /// A file, and the line if it is known. The first line is 1.
    File(PathBuf, Option<usize>),
    /// The environment variable with this name.
    Environment(String),
    CommandLine,
}

impl ConfigOrigin {
    /// Settings from an origin with a higher priority override those with a lower one.
    pub(super) fn priority(&self) -> u8 {
        match self {
            Self::File(..) => 0,
            Self::Environment(_) => 1,
            Self::CommandLine => 2,
        }
    }
}

impl fmt::Display for ConfigOrigin {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::File(path, None) => write!(f, "in {}", path.display()),
            Self::File(path, Some(line)) => write!(f, "in {}, line {line}", path.display()),
            Self::Environment(variable) => write!(f, "in {variable}"),
            Self::CommandLine => f.write_str("on the command line"),
        }
    }
}
