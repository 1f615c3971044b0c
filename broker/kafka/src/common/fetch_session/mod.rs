//! Fetch sessions (KIP-227). The broker remembers the partitions that a client fetches. Requests
//! then only carry changes, and responses only the partitions that have something new.
//!
//! The epoch of a session counts its requests. It is checked when a request arrives and again when
//! the response is ready, because a client may have given up on a request and sent another one.
//! Only one of them may update the session.
//!
//! A session belongs to the principal that opened it. For all others it does not exist.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;
use std::time::Duration;

use chronik_base::security::Principal;
use chronik_protocol::ErrorCode;
use chronik_protocol::fetch::{FetchPartition, FetchRequest, FetchedPartitions, PartitionData};
use chronik_protocol::fields::TopicRef;
use parking_lot::Mutex;

use crate::session::{IdlePartitions, OrderedFetch};

/// When the cache is full, any new session can replace those that were unused for this long. A
/// larger one can also replace one that was created this long ago.
const EVICTION_AGE: Duration = Duration::from_mins(2);
/// The most partitions in all sessions, which bounds their memory. Beyond it, clients fetch without
/// sessions.
const MAX_PARTITIONS: usize = 250_000;
/// A small node has fewer: one for this much of its memory. Each takes a few hundred bytes.
const MEMORY_PER_PARTITION: u64 = 8 << 10;
/// The epoch of a request that opens a session.
const INITIAL_EPOCH: i32 = 0;
/// The epoch of a request that closes a session, or that has none.
const FINAL_EPOCH: i32 = -1;
/// First version with topic ids.
const TOPIC_IDS_VERSION: i16 = 13;

/// The fetch sessions of this node.
pub struct FetchSessionCache {
    max_sessions: usize,
    max_partitions: usize,
    sessions: Mutex<HashMap<i32, CacheEntry>>,
}

struct CacheEntry {
    owner: Principal,
    session: Arc<Mutex<FetchSession>>,
    created: Duration,
    last_used: Duration,
    /// The number of partitions after the last request.
    size: usize,
}

/// A Fetch request together with its session.
#[derive(Debug)]
pub struct FetchContext {
    /// In order. In a session, those that are idle are left out.
    pub partitions: Vec<FetchPartition>,
    /// The idle partitions of the session. It gets them back with the response.
    pub(crate) idle: IdlePartitions,
    kind: FetchKind,
}

impl FetchContext {
    fn new(partitions: Vec<FetchPartition>, kind: FetchKind) -> Self {
        Self {
            partitions,
            idle: IdlePartitions::default(),
            kind,
        }
    }

    /// The partitions with their positions, if the request continues a session.
    pub(crate) fn take_incremental(&mut self) -> Option<Vec<OrderedFetch>> {
        let FetchKind::Incremental { positions, .. } = &self.kind else {
            return None;
        };
        let partitions = self.partitions.drain(..).zip(positions);
        Some(
            partitions
                .map(|(fetch, &position)| OrderedFetch { position, fetch })
                .collect(),
        )
    }

    /// The id of the session that the request continues, or 0.
    pub fn session_id(&self) -> i32 {
        match self.kind {
            FetchKind::Incremental { id, .. } => id,
            FetchKind::Sessionless | FetchKind::Full { .. } => 0,
        }
    }
}

#[derive(Debug)]
enum FetchKind {
    /// A fetch without a session.
    Sessionless,
    /// A complete fetch that opens a session.
    Full { owner: Principal },
    /// A fetch in a session.
    Incremental {
        id: i32,
        session: Arc<Mutex<FetchSession>>,
        /// The epoch of the next request.
        epoch: i32,
        /// Of the partitions in the session.
        positions: Vec<u64>,
    },
}

impl FetchSessionCache {
    /// `max_sessions` is the setting `max.incremental.fetch.session.cache.slots`.
    pub fn new(max_sessions: usize) -> Self {
        Self {
            max_sessions,
            max_partitions: MAX_PARTITIONS,
            sessions: Mutex::default(),
        }
    }

    /// Lowers the number of partitions for a node with this much memory.
    #[must_use]
    pub fn within(self, memory_bytes: u64) -> Self {
        let max_partitions =
            (memory_bytes / MEMORY_PER_PARTITION).min(MAX_PARTITIONS as u64) as usize;
        Self {
            max_partitions,
            ..self
        }
    }

    /// Applies a request to its session, and returns the partitions to read. `now` is monotonic.
    pub fn begin(
        &self,
        version: i16,
        principal: &Principal,
        request: &mut FetchRequest,
        now: Duration,
    ) -> Result<FetchContext, ErrorCode> {
        let partitions = std::mem::take(&mut request.partitions);
        if matches!(request.session_epoch, INITIAL_EPOCH | FINAL_EPOCH) {
            if request.session_id != 0 {
                self.close(request.session_id, principal);
            }
            let kind = if request.session_epoch == FINAL_EPOCH {
                FetchKind::Sessionless
            } else {
                FetchKind::Full {
                    owner: principal.clone(),
                }
            };
            return Ok(FetchContext::new(partitions, kind));
        }
        let mut sessions = self.sessions.lock();
        let entry = sessions
            .get_mut(&request.session_id)
            .filter(|entry| entry.owner == *principal)
            .ok_or(ErrorCode::FetchSessionIdNotFound)?;
        let mut session = entry.session.lock();
        if session.epoch != request.session_epoch {
            return Err(ErrorCode::InvalidFetchSessionEpoch);
        }
        if session.uses_topic_ids != (version >= TOPIC_IDS_VERSION) {
            return Err(ErrorCode::FetchSessionTopicIdError);
        }
        session.update(partitions, &request.forgotten);
        session.epoch = next_epoch(session.epoch);
        let size = session.partitions.len();
        if size == 0 {
            drop(session);
            sessions.remove(&request.session_id);
            return Ok(FetchContext::new(Vec::new(), FetchKind::Sessionless));
        }
        entry.last_used = now;
        entry.size = size;
        let (positions, partitions) = session.busy_partitions();
        let idle = std::mem::take(&mut session.idle);
        let epoch = session.epoch;
        drop(session);
        let session = Arc::clone(&entry.session);
        if total_partitions(&sessions) > self.max_partitions {
            sessions.remove(&request.session_id);
            return Err(ErrorCode::FetchSessionIdNotFound);
        }
        Ok(FetchContext {
            partitions,
            idle,
            kind: FetchKind::Incremental {
                id: request.session_id,
                session,
                epoch,
                positions,
            },
        })
    }

    /// Returns the session id and the partitions for the response. Opens a session if the request
    /// asks for one. `random_id` returns a random session id.
    pub fn finish(
        &self,
        version: i16,
        context: FetchContext,
        partitions: FetchedPartitions,
        now: Duration,
        random_id: impl FnMut() -> i32,
    ) -> Result<(i32, FetchedPartitions), ErrorCode> {
        match context.kind {
            FetchKind::Sessionless => Ok((0, partitions)),
            FetchKind::Full { owner } => {
                let id = self.open(
                    version,
                    owner,
                    context.partitions,
                    &partitions,
                    now,
                    random_id,
                );
                Ok((id, partitions))
            }
            FetchKind::Incremental {
                id, session, epoch, ..
            } => {
                let mut session = session.lock();
                if session.epoch != epoch {
                    return Err(ErrorCode::InvalidFetchSessionEpoch);
                }
                session.idle = context.idle;
                Ok((id, session.take_changes(partitions)))
            }
        }
    }

    /// The number of sessions.
    pub fn len(&self) -> usize {
        self.sessions.lock().len()
    }

    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    fn close(&self, id: i32, principal: &Principal) {
        let mut sessions = self.sessions.lock();
        if sessions.get(&id).is_some_and(|it| it.owner == *principal) {
            sessions.remove(&id);
        }
    }

    /// Opens a session after a complete response. Returns its id, or 0 if there is no room. The
    /// client then fetches without a session.
    fn open(
        &self,
        version: i16,
        owner: Principal,
        fetched: Vec<FetchPartition>,
        response: &FetchedPartitions,
        now: Duration,
        mut random_id: impl FnMut() -> i32,
    ) -> i32 {
        let mut sessions = self.sessions.lock();
        if !make_room(
            &mut sessions,
            (self.max_sessions, self.max_partitions),
            fetched.len(),
            now,
        ) {
            return 0;
        }
        let id = loop {
            let id = random_id();
            if id > 0 && !sessions.contains_key(&id) {
                break id;
            }
        };
        let session = FetchSession::new(version >= TOPIC_IDS_VERSION, fetched, response);
        let size = session.partitions.len();
        sessions.insert(
            id,
            CacheEntry {
                owner,
                session: Arc::new(Mutex::new(session)),
                created: now,
                last_used: now,
                size,
            },
        );
        id
    }
}

/// Makes room for a session of `size` partitions. First removes unused sessions, the least recently
/// used ones first. If that does not suffice, the new session can replace the smallest old one, if
/// that is smaller. Returns whether there is room.
fn make_room(
    sessions: &mut HashMap<i32, CacheEntry>,
    (max_sessions, max_partitions): (usize, usize),
    size: usize,
    now: Duration,
) -> bool {
    // `removed` is the number of partitions of a session that would be removed.
    let partitions_fit = |sessions: &HashMap<i32, CacheEntry>, removed: usize| {
        total_partitions(sessions) - removed + size <= max_partitions
    };
    while sessions.len() >= max_sessions || !partitions_fit(sessions, 0) {
        let least_recently_used = sessions
            .iter()
            .min_by_key(|(id, entry)| (entry.last_used, **id))
            .filter(|(_, entry)| now.saturating_sub(entry.last_used) > EVICTION_AGE)
            .map(|(id, _)| *id);
        if let Some(id) = least_recently_used {
            sessions.remove(&id);
            continue;
        }
        let smallest = sessions
            .iter()
            .filter(|(_, entry)| now.saturating_sub(entry.created) > EVICTION_AGE)
            .min_by_key(|(id, entry)| (entry.size, **id))
            .filter(|(_, entry)| entry.size < size && partitions_fit(sessions, entry.size))
            .map(|(id, _)| *id);
        return smallest.is_some_and(|id| sessions.remove(&id).is_some());
    }
    true
}

fn total_partitions(sessions: &HashMap<i32, CacheEntry>) -> usize {
    sessions.values().map(|entry| entry.size).sum()
}

/// Returns the next epoch. After the largest one it starts again at 1, because 0 and −1 have a
/// special meaning.
fn next_epoch(epoch: i32) -> i32 {
    if epoch == i32::MAX { 1 } else { epoch + 1 }
}

/// A partition in a session.
#[derive(Debug)]
struct CachedPartition {
    fetch: FetchPartition,
    /// The high watermark in the last response, or −1 after an error.
    high_watermark: i64,
    /// The log start offset in the last response.
    log_start_offset: i64,
}

/// The partitions that a client fetches.
#[derive(Debug)]
struct FetchSession {
    uses_topic_ids: bool,
    /// The epoch of the next request.
    epoch: i32,
    /// The partitions by their position in the response. A partition that had records moves to the
    /// end, so that `max_bytes` does not starve the others.
    partitions: BTreeMap<u64, CachedPartition>,
    positions: HashMap<(TopicRef, i32), u64>,
    next_position: u64,
    /// Empty while a request has them, and after one that got no response.
    idle: IdlePartitions,
    /// While some partitions are idle: the positions of all others, and of some forgotten ones.
    busy: Vec<u64>,
}

impl FetchSession {
    fn new(
        uses_topic_ids: bool,
        fetched: Vec<FetchPartition>,
        response: &FetchedPartitions,
    ) -> Self {
        let mut session = Self {
            uses_topic_ids,
            epoch: next_epoch(INITIAL_EPOCH),
            partitions: BTreeMap::new(),
            positions: HashMap::new(),
            next_position: 0,
            idle: IdlePartitions::default(),
            busy: Vec::new(),
        };
        session.update(fetched, &[]);
        for (topic, data) in response {
            if let Some(position) = session.positions.get(&(topic.clone(), data.index)) {
                let cached = session
                    .partitions
                    .get_mut(position)
                    .expect("each position has a partition");
                cached.high_watermark = data.high_watermark;
                cached.log_start_offset = data.log_start_offset;
            }
        }
        session
    }

    /// Applies the changes in a request. Partitions that the session has already keep their
    /// positions.
    fn update(&mut self, changed: Vec<FetchPartition>, forgotten: &[(TopicRef, i32)]) {
        for fetch in changed {
            self.idle.remove(&fetch.topic, fetch.index);
            let key = (fetch.topic.clone(), fetch.index);
            if let Some(position) = self.positions.get(&key) {
                self.busy.push(*position);
                self.partitions
                    .get_mut(position)
                    .expect("each position has a partition")
                    .fetch = fetch;
            } else {
                self.append(
                    key,
                    CachedPartition {
                        fetch,
                        high_watermark: -1,
                        log_start_offset: -1,
                    },
                );
            }
        }
        for key in forgotten {
            self.idle.remove(&key.0, key.1);
            if let Some(position) = self.positions.remove(key) {
                self.partitions.remove(&position);
            }
        }
    }

    /// The partitions that are not idle, in order, and their positions.
    fn busy_partitions(&mut self) -> (Vec<u64>, Vec<FetchPartition>) {
        let mut busy = std::mem::take(&mut self.busy);
        let entry =
            |(position, cached): (&u64, &CachedPartition)| (*position, cached.fetch.clone());
        if self.idle.is_empty() {
            return self.partitions.iter().map(entry).unzip();
        }
        busy.sort_unstable();
        busy.dedup();
        let found = busy
            .iter()
            .filter_map(|it| self.partitions.get_key_value(it));
        found.map(entry).unzip()
    }

    fn append(&mut self, key: (TopicRef, i32), cached: CachedPartition) {
        self.busy.push(self.next_position);
        self.partitions.insert(self.next_position, cached);
        self.positions.insert(key, self.next_position);
        self.next_position += 1;
    }

    /// Returns the partitions with records or other changes since the last response.
    fn take_changes(&mut self, partitions: FetchedPartitions) -> FetchedPartitions {
        let mut changes = FetchedPartitions::new();
        for (topic, data) in partitions {
            let key = (topic, data.index);
            let Some(&position) = self.positions.get(&key) else {
                continue;
            };
            let cached = self
                .partitions
                .get_mut(&position)
                .expect("each position has a partition");
            let has_records = !data.records.is_empty();
            if !has_records && !self.idle.contains(&key.0, key.1) {
                self.busy.push(position);
            }
            if !cached.update(&data) && !has_records {
                continue;
            }
            if has_records {
                let cached = self
                    .partitions
                    .remove(&position)
                    .expect("it was found above");
                self.append(key.clone(), cached);
            }
            changes.push((key.0, data));
        }
        changes
    }
}

impl CachedPartition {
    /// Remembers the offsets of a response. Returns whether anything but the records has changed.
    /// After an error, everything counts as changed.
    fn update(&mut self, data: &PartitionData) -> bool {
        let has_error = data.error != ErrorCode::None || data.diverging_epoch.is_some();
        let has_changed = has_error
            || data.preferred_read_replica.is_some()
            || self.high_watermark != data.high_watermark
            || self.log_start_offset != data.log_start_offset;
        self.high_watermark = if has_error { -1 } else { data.high_watermark };
        self.log_start_offset = data.log_start_offset;
        has_changed
    }
}

#[cfg(test)]
mod tests;
