//! The first half of the restore of a single topic (rule 23): the leader copies the objects of the
//! partition in the backup. They name their partition, so each gets a new index, and the log a new manifest.

use std::sync::atomic::Ordering;

use bytes::Bytes;
use chronik_base::ids::TopicPartition;
use chronik_core::metadata::propose::{CommandError, propose};
use chronik_core::metadata::restore::Origin;
use chronik_core::metadata::{Command, ObjectId, RemoteLog, RestoreCommand};
use chronik_core::stream::LogRecovery;
use futures::{StreamExt as _, TryStreamExt as _, stream};

use super::{Attempt, Recovery, RecoveryError, holes};
use crate::format::{Object, OpenTransaction};
use crate::keys;
use crate::manifest::{self, Manifest, ObjectEntry, ObjectError};

/// The number of objects of one partition that are copied at once, if there is memory for them.
const COPIES_AT_ONCE: usize = 4;

/// An object of the copy, and the transactions that are open at its end.
type Copied = (ObjectEntry, Vec<OpenTransaction>);

enum Outcome {
    Copied(Copied),
    /// The entry is that of the origin.
    Skipped(ObjectEntry),
}

impl Recovery {
    /// Copies the objects, and commits the new remote log, which ends the leader epoch. `attempt.manifest`
    /// lists the copies so far.
    pub(super) async fn copy_origin(
        &self,
        attempt: &mut Attempt,
        origin: &Origin,
    ) -> Result<(), RecoveryError> {
        let log = {
            let _turn = self.turns.acquire().await;
            self.copied_log(attempt, origin).await?
        };
        let command = Command::Restore(RestoreCommand::Copied {
            partition: attempt.log.partition().id(),
            leader_epoch: attempt.log.epoch(),
            log,
        });
        match propose(&*self.context.metadata, command).await {
            Ok(_) => Ok(()),
            Err(CommandError::Refused(why)) => Err(why.into()),
            Err(CommandError::NotCommitted(why)) => Err(why.into()),
        }
    }

    async fn copied_log(
        &self,
        attempt: &mut Attempt,
        origin: &Origin,
    ) -> Result<RemoteLog, RecoveryError> {
        let (store, recovery) = (&self.context.store, &attempt.log);
        let (id, skips) = (recovery.partition().id(), self.skips_lost_objects(recovery));
        let Some(at) = origin.log.manifest else {
            return Ok(origin.log);
        };
        let original = match holes::load_manifest(store, origin.partition, &origin.log, at).await {
            Err(error) if error.is_lost() => {
                self.give_up_log(recovery, &origin.log, error)?;
                let end = origin.log.next_offset();
                return Ok(RemoteLog {
                    log_start: end,
                    end,
                    ..RemoteLog::EMPTY
                });
            }
            loaded => loaded?,
        };
        let mut objects = holes::load_objects(store, &original, at, skips).await?;
        objects.retain(|object| object.end > origin.log.log_start);
        let now_ms = self.context.clock.wall_ms();
        let start = objects.first().map_or(original.end, |object| object.start);
        let copy = attempt.manifest.get_or_insert_with(|| Manifest {
            epochs: original.epochs.clone(),
            ..Manifest::empty(id, start, now_ms)
        });
        objects.retain(|object| object.end > copy.end);
        // Copies that stood still while a hole is filled could hold all requests to the store.
        let at_once = if skips { 1 } else { COPIES_AT_ONCE };
        let mut copies = stream::iter(objects)
            .map(|object| self.copy_object(recovery, origin.partition, object, skips))
            .buffered(at_once)
            .boxed();
        while let Some(outcome) = copies.try_next().await? {
            let (entry, open) = match outcome {
                Outcome::Copied(copied) => copied,
                Outcome::Skipped(lost) => self.fill_hole(recovery, copy, lost).await?,
            };
            copy.push(entry);
            copy.open = open;
            attempt.next = Some(copy.end);
        }
        while let Some(objects) = copy.next_page(self.options.manifest_entries) {
            let (chunks, page) = manifest::page_object(self.next_id(recovery)?, id, objects);
            self.put(id, page.id, chunks).await?;
            copy.add_page(page);
        }
        let (chunks, (copy, at)) =
            manifest::last_object(self.next_id(recovery)?, None, copy.clone(), now_ms);
        self.put(id, at.object, chunks).await?;
        Ok(RemoteLog {
            bytes: copy.bytes(),
            manifest: Some(at),
            ..origin.log
        })
    }

    /// Writes an object without records in the place of a lost one, which follows those of `copy`. So the
    /// cluster's backups name no object that is missing.
    async fn fill_hole(
        &self,
        recovery: &LogRecovery,
        copy: &Manifest,
        lost: ObjectEntry,
    ) -> Result<Copied, RecoveryError> {
        let id = self.next_id(recovery)?;
        let Some(object) = holes::filler(copy, lost.end) else {
            // This key is never written, so no reader passes over the hole with a transaction open.
            return Ok((ObjectEntry { id, ..lost }, copy.open.clone()));
        };
        let (chunks, entry) = manifest::data_object(id, &object, lost.uploaded_ms);
        self.put(copy.partition, id, chunks).await?;
        Ok((entry, object.index.open))
    }

    async fn copy_object(
        &self,
        recovery: &LogRecovery,
        origin: TopicPartition,
        entry: ObjectEntry,
        skips: bool,
    ) -> Result<Outcome, RecoveryError> {
        let (store, partition) = (&self.context.store, recovery.partition());
        let _memory = self.memory.reserve(entry.bytes() as usize).await;
        let id = self.next_id(recovery)?;
        let load = async {
            let mut index = manifest::load_index(store, origin, &entry).await?;
            let data = manifest::load_blocks(store, origin, entry.id, &index.blocks).await?;
            index.partition = partition.id();
            Ok::<_, ObjectError>(Object { data, index })
        };
        let object = match load.await {
            Err(error) if skips && error.is_lost() => {
                holes::report(partition, entry.start..entry.end, &error);
                return Ok(Outcome::Skipped(entry));
            }
            loaded => loaded?,
        };
        self.downloaded_bytes
            .fetch_add(entry.bytes(), Ordering::Relaxed);
        let (chunks, copy) = manifest::data_object(id, &object, entry.uploaded_ms);
        self.put(partition.id(), id, chunks).await?;
        Ok(Outcome::Copied((copy, object.index.open)))
    }

    /// No upload has a key of this epoch, because the replica does not lead in it.
    fn next_id(&self, recovery: &LogRecovery) -> Result<ObjectId, RecoveryError> {
        Ok(ObjectId {
            timeline: self.context.ownership.borrow().clone()?,
            leader_epoch: recovery.epoch(),
            sequence: self.next_sequence.fetch_add(1, Ordering::Relaxed),
            slot: None,
        })
    }

    async fn put(
        &self,
        partition: TopicPartition,
        id: ObjectId,
        chunks: Vec<Bytes>,
    ) -> Result<(), ObjectError> {
        let key = keys::log_object(partition, id);
        Ok(self.context.store.put(&key, chunks).await?)
    }
}
