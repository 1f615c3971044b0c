//! The format of the objects in `logs/`. There is no I/O here.
//!
//! ```text
//! blocks of batches │ index │ transactions │ manifest or page, in some objects │ footer
//! ```
//!
//! - `part`: the frame of everything but the blocks, with a version and a CRC-32C
//! - `index`: the blocks and transactions of an object
//! - `footer`: where the parts are, for tools that have only the object
//! - `transactions`: follows the transactions through the batches of an upload
//! - `builder`: makes an object of batches
//!
//! The manifest is in [`crate::manifest`]. No decoder allocates more than a small multiple of its
//! input.

mod builder;
mod footer;
mod index;
pub mod part;
#[cfg(test)]
mod tests;
mod transactions;

use std::ops::Range;

pub use builder::{Object, ObjectBuilder};
use chronik_base::record::batch::BatchHeader;
pub use chronik_core::log::OpenTransaction;
pub use footer::Footer;
pub use index::{AbortedTransaction, Block, ObjectIndex};
pub(crate) use index::{read_open_transactions, write_open_transactions};
pub use transactions::TransactionTracker;

/// Why bytes are not what they should be.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{reason}")]
pub struct FormatError {
    reason: String,
    is_newer: bool,
}

impl FormatError {
    pub fn new(reason: impl Into<String>) -> Self {
        Self {
            reason: reason.into(),
            is_newer: false,
        }
    }

    /// Whether the bytes are intact, but a newer release has written them.
    pub fn is_newer(&self) -> bool {
        self.is_newer
    }
}

/// A range of bytes in an object.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Extent {
    pub position: u64,
    pub len: u32,
}

impl Extent {
    /// The extent of a part that was encoded in memory, and so has less than 4 GiB.
    pub(crate) fn of(part: &[u8], position: u64) -> Self {
        let len = u32::try_from(part.len()).expect("a part has less than 4 GiB");
        Self { position, len }
    }

    pub fn end(self) -> u64 {
        self.position.saturating_add(u64::from(self.len))
    }

    pub fn range(self) -> Range<u64> {
        self.position..self.end()
    }
}

/// The batches in whole blocks, each with its header. Checks the CRC of each, and ends after an
/// error.
pub fn batches(
    mut bytes: &[u8],
) -> impl Iterator<Item = Result<(BatchHeader, &[u8]), FormatError>> {
    std::iter::from_fn(move || {
        if bytes.is_empty() {
            return None;
        }
        let rest = std::mem::take(&mut bytes);
        Some(match BatchHeader::read_stored(rest) {
            Ok(header) => {
                let (batch, after) = rest.split_at(header.size());
                bytes = after;
                Ok((header, batch))
            }
            Err(error) => Err(FormatError::new(format!("a batch is invalid: {error}"))),
        })
    })
}
