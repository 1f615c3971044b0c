//! Finds and reads backups. It needs only the store.
//!
//! Not every object in `backups/` counts: a deposed controller's put may arrive after the objects that it
//! names were deleted. The newest backup is always whole, and its header lists the others that are.

use std::collections::BTreeSet;

use chronik_base::io::blocking;
use chronik_core::metadata::BackupId;

use super::format::{
    Backup, BackupError, BackupHeader, MAX_OBJECT_BYTES, PREAMBLE_BYTES, Preamble, damaged,
};
use crate::keys;
use crate::ownership::backup_ids;
use crate::store::{ErrorKind, Store, StoreError};

/// How often something is downloaded before it counts as damaged. The damage may have happened on the way.
const ATTEMPTS: usize = 3;

/// The backups that can be restored, oldest first. If the newest ones are damaged, they are included, so
/// that nobody gets an older backup without noticing.
pub async fn kept(store: &Store) -> Result<Vec<BackupId>, BackupError> {
    let (mut ids, newest) = list(store).await?;
    if let Some(newest) = newest {
        ids.retain(|id| *id >= newest.id || newest.keeps(*id));
    }
    Ok(ids)
}

/// Like [`kept`], and also those that the store should have, but has lost.
pub(crate) async fn expected(store: &Store) -> Result<BTreeSet<BackupId>, BackupError> {
    let (mut ids, newest) = list(store).await?;
    if let Some(newest) = newest {
        ids.retain(|id| *id >= newest.id);
        ids.extend(newest.kept.iter().map(|it| it.id));
    }
    Ok(ids.into_iter().collect())
}

/// The ids of all objects in `backups/`, and the newest header that is not damaged.
pub(super) async fn list(
    store: &Store,
) -> Result<(Vec<BackupId>, Option<BackupHeader>), BackupError> {
    let mut attempt = 1;
    loop {
        let ids = backup_ids(store).await?;
        match newest_header(store, &ids).await {
            // It has expired since the listing, so there is a newer one.
            Err(error) if error.is_missing() && attempt < ATTEMPTS => attempt += 1,
            newest => return Ok((ids, newest?)),
        }
    }
}

async fn newest_header(
    store: &Store,
    ids: &[BackupId],
) -> Result<Option<BackupHeader>, BackupError> {
    for &id in ids.iter().rev() {
        match read_header(store, id).await {
            Err(error @ BackupError::Damaged { .. }) => tracing::warn!(%error, "skipped a backup"),
            header => return header.map(Some),
        }
    }
    Ok(None)
}

pub async fn read_header(store: &Store, id: BackupId) -> Result<BackupHeader, BackupError> {
    let (key, name) = &key_and_name(store, id);
    retry_damaged(|| async move {
        let wrong_size = |error| size_as_damage(name, error);
        let start = store.get_range(key, 0..PREAMBLE_BYTES).await;
        let preamble = Preamble::decode(name, &start.map_err(wrong_size)?)?;
        let bytes = store.get_range(key, preamble.header_range()).await;
        let header = preamble.decode_header(name, &bytes.map_err(wrong_size)?)?;
        check_id(name, &header, id).map(|()| header)
    })
    .await
}

pub async fn read(store: &Store, id: BackupId) -> Result<Backup, BackupError> {
    let (key, name) = &key_and_name(store, id);
    retry_damaged(|| async move {
        let object = store.get(key, MAX_OBJECT_BYTES).await;
        let object = object.map_err(|error| size_as_damage(name, error))?;
        let owned_name = name.clone();
        let backup = blocking(move || Backup::decode(&owned_name, &object)).await?;
        check_id(name, &backup.header, id).map(|()| backup)
    })
    .await
}

/// The key of a backup, and its full name for errors.
fn key_and_name(store: &Store, id: BackupId) -> (String, String) {
    let key = keys::backup(id);
    let name = format!("{}/{key}", store.name());
    (key, name)
}

async fn retry_damaged<T, F: Future<Output = Result<T, BackupError>>>(
    download: impl Fn() -> F,
) -> Result<T, BackupError> {
    for _ in 1..ATTEMPTS {
        match download().await {
            Err(BackupError::Damaged { .. }) => {}
            result => return result,
        }
    }
    download().await
}

/// The store calls a request invalid if the object is too short or too long for it.
fn size_as_damage(name: &str, error: StoreError) -> BackupError {
    match error.kind {
        ErrorKind::Invalid => damaged(name, error.reason),
        _ => error.into(),
    }
}

fn check_id(name: &str, header: &BackupHeader, id: BackupId) -> Result<(), BackupError> {
    if header.id == id {
        Ok(())
    } else {
        Err(damaged(name, format!("it is a copy of {}", header.id)))
    }
}
