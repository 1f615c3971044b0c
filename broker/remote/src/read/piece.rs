//! Reads for the repair of a replica. They bypass the cache: a compacted log may be re-uploaded at any
//! time, and pieces of two versions could bring a deleted key back.

use std::ops::Range;

use bytes::Bytes;
use chronik_base::ids::{Offset, TopicPartition};
use chronik_core::log::LogPiece;
use chronik_core::log::segment::transaction_index::AbortedTransaction;
use chronik_core::metadata::ManifestLocation;

use super::RemoteReader;
use crate::format::{FormatError, batches};
use crate::keys;
use crate::manifest::{self, ObjectError};

/// A block has about 1 MiB.
const MAX_BLOCKS: usize = 4;

impl RemoteReader {
    /// Reads the beginning of these offsets, as the manifest `at` has them.
    pub async fn read_piece(
        &self,
        partition: TopicPartition,
        at: ManifestLocation,
        offsets: Range<Offset>,
    ) -> Result<LogPiece, ObjectError> {
        let (store, from) = (&self.store, offsets.start);
        let damaged = |object, cause| ObjectError::Damaged {
            store: store.name().into(),
            key: keys::log_object(partition, object),
            cause,
        };
        let manifest = manifest::load_first_level(store, partition, at).await?;
        let objects = match manifest.pages.iter().find(|it| it.end > from) {
            Some(page) => manifest::load_page(store, partition, page).await?,
            None => manifest.objects,
        };
        let Some(object) = (objects.iter()).find(|it| (it.start..it.end).contains(&from)) else {
            let cause = FormatError::new(format!("the manifest lacks offset {from}"));
            return Err(damaged(at.object, cause));
        };
        let index = manifest::load_index(store, partition, object).await?;
        let blocks = &index.blocks[index.blocks.partition_point(|it| it.end <= from)..];
        let wanted = blocks.partition_point(|it| it.start < offsets.end);
        let blocks = &blocks[..wanted.min(MAX_BLOCKS)];
        let end = blocks.last().map_or(from, |it| it.end.min(offsets.end));
        let bytes = manifest::load_blocks(store, partition, object.id, blocks).await?;
        let mut within = Vec::new();
        for batch in batches(&bytes) {
            let (header, batch) = batch.map_err(|cause| damaged(object.id, cause))?;
            if header.end() > from && header.base() < end {
                within.extend_from_slice(batch);
            }
        }
        let aborted = (index.aborted.iter()).filter(|it| it.first < end && from <= it.last);
        let aborted = aborted.map(|it| AbortedTransaction {
            producer_id: it.producer_id,
            first: it.first,
            last: it.last,
            // The index does not say which other transactions were open.
            last_stable: Offset::FIRST,
        });
        Ok(LogPiece {
            batches: Bytes::from(within),
            end,
            aborted: aborted.collect(),
        })
    }
}
