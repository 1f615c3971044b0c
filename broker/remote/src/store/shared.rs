//! Reads of objects in which many partitions have a small range each. Neighbouring ranges are asked for
//! at about the same time, so the last few chunks that were downloaded serve most of them.

use std::collections::VecDeque;
use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use parking_lot::Mutex;
use tokio::sync::OnceCell;

use super::{ErrorKind, Store, StoreError};

const CHUNK_BYTES: u64 = 256 << 10;
/// They take 4 MiB, which are in no pool.
const MAX_CHUNKS: usize = 16;

/// All readers of a chunk share its download.
type Download = Arc<OnceCell<Result<Bytes, StoreError>>>;

/// The chunks with their keys and positions, the most recently used last.
#[derive(Default)]
pub(super) struct ChunkCache(Mutex<VecDeque<(String, u64, Download)>>);

impl ChunkCache {
    fn download(&self, key: &str, position: u64) -> Download {
        let mut chunks = self.0.lock();
        let found = chunks.iter().position(|it| it.1 == position && it.0 == key);
        let found = found.and_then(|at| chunks.remove(at));
        let found = found.filter(|it| !matches!(it.2.get(), Some(Err(_))));
        let chunk = found.unwrap_or_else(|| (key.to_owned(), position, Download::default()));
        let download = Arc::clone(&chunk.2);
        if chunks.len() == MAX_CHUNKS {
            chunks.pop_front();
        }
        chunks.push_back(chunk);
        download
    }
}

impl Store {
    /// Like [`Self::get_range`], but the bytes may be from an earlier download. `size` is that of the
    /// object.
    pub async fn get_shared_range(
        &self,
        key: &str,
        size: u64,
        range: Range<u64>,
    ) -> Result<Bytes, StoreError> {
        let start = range.start - range.start % CHUNK_BYTES;
        let end = size.min(start + CHUNK_BYTES);
        if range.is_empty() || range.end > end {
            return self.get_range(key, range).await;
        }
        let download = self.chunks.download(key, start);
        match download
            .get_or_init(|| self.get_range(key, start..end))
            .await
        {
            // A copy does not keep the chunk in memory.
            Ok(chunk) => Ok(Bytes::copy_from_slice(
                &chunk[(range.start - start) as usize..(range.end - start) as usize],
            )),
            // An object that was cut short may still have the range.
            Err(error) if error.kind == ErrorKind::Invalid => self.get_range(key, range).await,
            Err(error) => Err(error.clone()),
        }
    }

    /// The same store, for which no earlier download counts.
    #[must_use]
    pub fn without_earlier_downloads(&self) -> Self {
        Self {
            chunks: Arc::default(),
            ..self.clone()
        }
    }
}
