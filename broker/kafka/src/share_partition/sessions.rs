//! Share sessions: the partitions that a member fetches from this node. A session ends with the
//! connection that opened it.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::sync::Arc;

use chronik_protocol::ErrorCode;
use chronik_protocol::share_fetch::TopicIdPartition;

/// The epoch of a request that opens a session.
pub const INITIAL_EPOCH: i32 = 0;
/// The epoch of a request that closes its session.
pub const FINAL_EPOCH: i32 = -1;
/// The most partitions in all sessions together. Clients can name partitions that do not exist.
const MAX_PARTITIONS: usize = 1_000_000;

/// A member of a share group.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct ShareSessionKey {
    pub group: Arc<str>,
    pub member: Arc<str>,
}

/// A partition that a request fetches.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct SessionPartition {
    pub id: TopicIdPartition,
    /// Whether the client has yet to get an answer without an error for it.
    pub is_new: bool,
}

struct ShareSession {
    connection: SocketAddr,
    next_epoch: i32,
    /// With [`SessionPartition::is_new`].
    partitions: BTreeMap<TopicIdPartition, bool>,
    fetches: usize,
}

/// The share sessions of a node.
pub struct ShareSessionCache {
    max_sessions: usize,
    sessions: BTreeMap<ShareSessionKey, ShareSession>,
    by_connection: BTreeMap<SocketAddr, BTreeSet<ShareSessionKey>>,
    partition_count: usize,
}

impl ShareSessionCache {
    pub(super) fn new(max_sessions: usize) -> Self {
        Self {
            max_sessions,
            sessions: BTreeMap::new(),
            by_connection: BTreeMap::new(),
            partition_count: 0,
        }
    }

    pub(super) fn count(&self) -> usize {
        self.sessions.len()
    }

    /// Opens a session without partitions. It replaces the member's former one.
    pub fn open(&mut self, key: &ShareSessionKey, connection: SocketAddr) -> Result<(), ErrorCode> {
        self.remove(key);
        if self.sessions.len() >= self.max_sessions {
            return Err(ErrorCode::ShareSessionLimitReached);
        }
        let session = ShareSession {
            connection,
            next_epoch: 1,
            partitions: BTreeMap::new(),
            fetches: 0,
        };
        self.sessions.insert(key.clone(), session);
        self.by_connection
            .entry(connection)
            .or_default()
            .insert(key.clone());
        Ok(())
    }

    /// Checks the epoch of a request in an open session, and moves on to the next.
    pub fn advance(&mut self, key: &ShareSessionKey, epoch: i32) -> Result<(), ErrorCode> {
        if epoch == INITIAL_EPOCH {
            return Err(ErrorCode::InvalidShareSessionEpoch);
        }
        let session = self
            .sessions
            .get_mut(key)
            .ok_or(ErrorCode::ShareSessionNotFound)?;
        if epoch == session.next_epoch {
            session.next_epoch = epoch.checked_add(1).unwrap_or(1);
        } else if epoch != FINAL_EPOCH {
            return Err(ErrorCode::InvalidShareSessionEpoch);
        }
        Ok(())
    }

    /// Changes the partitions of a session and returns all of them. Each fetch begins with another
    /// one, so that a busy partition does not starve the rest.
    pub fn update(
        &mut self,
        key: &ShareSessionKey,
        added: &[TopicIdPartition],
        forgotten: &[TopicIdPartition],
    ) -> Result<Vec<SessionPartition>, ErrorCode> {
        let session = self
            .sessions
            .get_mut(key)
            .ok_or(ErrorCode::ShareSessionNotFound)?;
        self.partition_count -= session.partitions.len();
        for id in added {
            session.partitions.entry(*id).or_insert(true);
        }
        for id in forgotten {
            session.partitions.remove(id);
        }
        self.partition_count += session.partitions.len();
        if self.partition_count > MAX_PARTITIONS {
            self.remove(key);
            return Err(ErrorCode::ShareSessionLimitReached);
        }
        let mut partitions: Vec<_> = (session.partitions.iter())
            .map(|(&id, &is_new)| SessionPartition { id, is_new })
            .collect();
        partitions.rotate_left(session.fetches % session.partitions.len().max(1));
        session.fetches = session.fetches.wrapping_add(1);
        Ok(partitions)
    }

    /// Notes the partitions of a response, each with whether it has an error.
    pub fn answered(
        &mut self,
        key: &ShareSessionKey,
        partitions: impl Iterator<Item = (TopicIdPartition, bool)>,
    ) {
        let Some(session) = self.sessions.get_mut(key) else {
            return;
        };
        for (id, has_error) in partitions {
            session
                .partitions
                .entry(id)
                .and_modify(|is_new| *is_new = has_error);
        }
    }

    pub(super) fn remove(&mut self, key: &ShareSessionKey) {
        let Some(session) = self.sessions.remove(key) else {
            return;
        };
        self.partition_count -= session.partitions.len();
        let keys = self.by_connection.entry(session.connection).or_default();
        keys.remove(key);
        if keys.is_empty() {
            self.by_connection.remove(&session.connection);
        }
    }

    /// Removes the sessions of a connection, and returns their members.
    pub(super) fn remove_connection(
        &mut self,
        connection: SocketAddr,
    ) -> BTreeSet<ShareSessionKey> {
        let keys = self.by_connection.remove(&connection).unwrap_or_default();
        for key in &keys {
            self.remove(key);
        }
        keys
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn key(member: &str) -> ShareSessionKey {
        ShareSessionKey {
            group: "group".into(),
            member: member.into(),
        }
    }

    fn connection(port: u16) -> SocketAddr {
        SocketAddr::from(([127, 0, 0, 1], port))
    }

    #[test]
    fn epochs_count_up_from_one() {
        let (mut cache, key) = (ShareSessionCache::new(1), key("a"));
        assert_eq!(cache.advance(&key, 1), Err(ErrorCode::ShareSessionNotFound));
        assert_eq!(cache.open(&key, connection(1)), Ok(()));
        let accepted = [0, 2, 1, 1, -2, 2, -1].map(|epoch| cache.advance(&key, epoch).is_ok());
        assert_eq!(accepted, [false, false, true, false, false, true, true]);
    }

    #[test]
    fn a_session_takes_room_until_its_newest_connection_ends() {
        let mut cache = ShareSessionCache::new(1);
        assert_eq!(cache.open(&key("a"), connection(1)), Ok(()));
        assert_eq!(cache.open(&key("a"), connection(2)), Ok(()));
        assert!(cache.remove_connection(connection(1)).is_empty());
        assert_eq!(
            cache.open(&key("b"), connection(3)),
            Err(ErrorCode::ShareSessionLimitReached)
        );
        assert_eq!(cache.remove_connection(connection(2)), [key("a")].into());
        assert!(cache.by_connection.is_empty());
        assert_eq!(cache.open(&key("b"), connection(3)), Ok(()));
    }

    #[test]
    fn each_partition_comes_first_in_turn_and_their_number_is_bounded() {
        let (mut cache, key) = (ShareSessionCache::new(1), key("a"));
        let ids = [0, 1, 2].map(|index| TopicIdPartition {
            topic: [1; 16],
            index,
        });
        assert_eq!(cache.open(&key, connection(1)), Ok(()));
        for first in [0, 1, 0] {
            let partitions = cache.update(&key, &ids, &ids[2..]).expect("it is open");
            assert_eq!((partitions.len(), partitions[0].id.index), (2, first));
        }
        cache.partition_count = MAX_PARTITIONS;
        assert_eq!(
            cache.update(&key, &ids, &[]),
            Err(ErrorCode::ShareSessionLimitReached)
        );
        assert_eq!(cache.partition_count, MAX_PARTITIONS - 2);
    }
}
