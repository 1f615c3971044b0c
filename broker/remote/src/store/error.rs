//! The errors of object stores.

use std::fmt;
use std::sync::Arc;

use chronik_base::io::printable::escape;

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Operation {
    Put,
    Get,
    List,
    Delete,
}

impl Operation {
    pub const ALL: [Self; 4] = [Self::Put, Self::Get, Self::List, Self::Delete];

    pub const fn name(self) -> &'static str {
        match self {
            Self::Put => "put",
            Self::Get => "get",
            Self::List => "list",
            Self::Delete => "delete",
        }
    }
}

impl fmt::Display for Operation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ErrorKind {
    /// The store is there, but the object is not.
    NotFound,
    AlreadyExists,
    /// Somebody has to repair the credentials, the permissions, or the bucket or directory.
    Denied,
    /// The key is not valid, or the object is shorter or longer than the request allows.
    Invalid,
    /// The same request may succeed later.
    Transient,
    /// The URL leads to another place than the intended store, perhaps only for a while.
    WrongStore,
}

impl ErrorKind {
    /// Whether the intended store has not answered, so that the error says nothing about the object.
    pub fn is_outage(self) -> bool {
        matches!(self, Self::Transient | Self::WrongStore)
    }
}

/// A request that has failed.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("cannot {operation} {store}/{}: {}", escape(key), escape(reason))]
pub struct StoreError {
    pub kind: ErrorKind,
    pub operation: Operation,
    /// The store's URL.
    pub store: Arc<str>,
    /// The prefix of a listing, or the first key of a batch that was to be deleted.
    pub key: String,
    pub reason: String,
}

/// Why a backend's attempt has failed. [`StoreError`] adds what was attempted.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{reason}")]
pub struct Failure {
    pub kind: ErrorKind,
    pub reason: String,
    /// The keys that a delete is known to have deleted all the same.
    pub deleted: Vec<String>,
}

impl Failure {
    pub fn new(kind: ErrorKind, reason: impl Into<String>) -> Self {
        Self {
            kind,
            reason: reason.into(),
            deleted: Vec::new(),
        }
    }

    pub(super) fn not_found() -> Self {
        Self::new(ErrorKind::NotFound, "the object does not exist")
    }

    pub(super) fn already_exists() -> Self {
        Self::new(ErrorKind::AlreadyExists, "the object exists already")
    }

    pub(super) fn denied(reason: impl Into<String>) -> Self {
        Self::new(ErrorKind::Denied, reason)
    }

    pub(super) fn invalid(reason: impl Into<String>) -> Self {
        Self::new(ErrorKind::Invalid, reason)
    }

    pub(super) fn transient(reason: impl Into<String>) -> Self {
        Self::new(ErrorKind::Transient, reason)
    }

    pub(super) fn too_short(size: u64, end: u64) -> Self {
        Self::invalid(format!("the object has {size} bytes, but {end} are needed"))
    }

    pub(super) fn too_long(max_bytes: u64) -> Self {
        Self::invalid(format!("it is longer than {max_bytes} bytes"))
    }
}

/// Why a store can't be used with this node's settings, files and variables.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("cannot open the store {store}: {reason}")]
pub struct OpenError {
    pub(super) store: String,
    pub(super) reason: String,
}
