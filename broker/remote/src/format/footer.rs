//! The last part of each object. A broker never reads it, because manifests and Raft have the
//! positions. It lets tools read an object by itself.

use super::part::{FRAME_BYTES, Reader, Writer};
use super::{Extent, FormatError};

const KIND: [u8; 4] = *b"CHRK";
const VERSION: u16 = 1;

/// Where an object's parts are.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Footer {
    /// The index and the transactions. The blocks are before them. `None` without batches.
    pub index: Option<Extent>,
    pub manifest: Option<Extent>,
    pub page: Option<Extent>,
}

impl Footer {
    /// The size of a footer, in all versions.
    pub const BYTES: usize = FRAME_BYTES + 3 * 12;

    pub fn encode(&self) -> Vec<u8> {
        let mut writer = Writer::new(KIND, VERSION);
        for extent in [self.index, self.manifest, self.page] {
            writer.extent(extent.unwrap_or(Extent::of(&[], 0)));
        }
        writer.finish()
    }

    /// Decodes the footer at the end of `tail`, which may be the whole object.
    pub fn decode(tail: &[u8]) -> Result<Self, FormatError> {
        let bytes = &tail[tail.len().saturating_sub(Self::BYTES)..];
        let mut reader = Reader::whole(bytes, KIND, "footer", VERSION)?;
        let mut extent = || reader.extent().map(|it| (it.len > 0).then_some(it));
        let footer = Self {
            index: extent()?,
            manifest: extent()?,
            page: extent()?,
        };
        reader.finish()?;
        Ok(footer)
    }
}
