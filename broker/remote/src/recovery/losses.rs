//! Counts the offsets that a restore leaves out if it may skip lost objects (rule 24). Changes nothing.

use std::time::Duration;

use chronik_base::ids::TopicPartition;
use chronik_core::metadata::{Image, Topic};
use futures::{StreamExt as _, TryStreamExt as _, stream};
use parking_lot::Mutex;

use super::download::{self, FailedPiece};
use super::{Recovery, holes};
use crate::context::remote_log;
use crate::manifest::ObjectError;

const PARTITIONS_AT_ONCE: usize = 16;

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Losses {
    /// Those in missing or damaged objects.
    pub offsets: u64,
    /// Those of the partitions whose manifest is lost.
    pub offsets_without_manifest: u64,
    /// Why not all objects were read, so that more may be lost.
    pub unfinished: Option<String>,
}

impl Recovery {
    /// Reads all objects of the topic's partitions that are being restored, for at most `limit`.
    pub async fn count_losses(&self, image: &Image, topic: &Topic, limit: Duration) -> Losses {
        let (found, mut counts) = (Mutex::new(Losses::default()), Vec::new());
        for (id, _) in topic.indexed() {
            if image.is_being_restored(&id) {
                counts.push(self.count_in(image, id, &found));
            }
        }
        let all = stream::iter(counts).buffer_unordered(PARTITIONS_AT_ONCE);
        let unfinished = match tokio::time::timeout(limit, all.try_collect::<()>()).await {
            Ok(result) => result.err().map(|error| error.to_string()),
            Err(_elapsed) => Some("the time is up".to_owned()),
        };
        let found = found.lock().clone();
        Losses {
            unfinished,
            ..found
        }
    }

    async fn count_in(
        &self,
        image: &Image,
        id: TopicPartition,
        found: &Mutex<Losses>,
    ) -> Result<(), ObjectError> {
        let (store, origin) = (&self.context.store, image.origin(&id));
        let (id, log) = origin.map_or((id, remote_log(image, id)), |it| (it.partition, it.log));
        let Some(at) = log.manifest else {
            return Ok(());
        };
        let manifest = match holes::load_manifest(store, id, &log, at).await {
            Err(error) if error.is_lost() => {
                found.lock().offsets_without_manifest += log.end.since(log.log_start);
                return Ok(());
            }
            loaded => loaded?,
        };
        let objects = holes::load_objects(store, &manifest, at, true).await?;
        let mut counted = log.log_start;
        let mut pieces = download::pieces(store, &self.memory, id, objects.clone(), counted, true);
        while let Some(piece) = pieces.next().await {
            let Err(FailedPiece { mut offsets, error }) = piece else {
                continue;
            };
            if !error.is_lost() {
                return Err(error);
            }
            // A copy loses whole objects.
            if origin.is_some() {
                let object = &objects[objects.partition_point(|it| it.end <= offsets.start)];
                offsets = object.start..object.end;
            }
            found.lock().offsets += offsets.end.since(offsets.start.max(counted));
            counted = offsets.end;
        }
        Ok(())
    }
}
