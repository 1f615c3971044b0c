//! The sessions that this node has opened. An id is the node's id and 256 random bits. Only its hash is
//! kept, so the time of a look-up tells nothing about it.

use std::collections::HashMap;
use std::time::Duration;

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use chronik_base::ids::NodeId;
use chronik_base::security::Principal;
use chronik_base::security::scram::ScramMechanism;
use chronik_console::backend::SessionTicket;

const MAX_LIFETIME: Duration = Duration::from_hours(12);
/// Beyond these limits, the session that would end first makes room.
const MAX_SESSIONS: usize = 10_000;
const MAX_SESSIONS_PER_PRINCIPAL: usize = 64;
/// Of the groups and refresh tokens of all sessions.
const MAX_HEAP_BYTES: usize = 16 << 20;

pub(super) trait HeapSize {
    /// The bytes of the parts whose size an identity provider decides.
    fn heap_size(&self) -> usize;
}

/// `L` is what is known about a login.
pub(super) struct Sessions<L> {
    node: NodeId,
    by_hash: HashMap<Vec<u8>, Session<L>>,
}

struct Session<L> {
    principal: Principal,
    login: L,
    ends_at: Duration,
}

/// The node that an id names.
pub(super) fn issuer(id: &str) -> Option<NodeId> {
    id.split_once('.')?.0.parse::<i32>().ok()?.try_into().ok()
}

fn hash(id: &str) -> Vec<u8> {
    ScramMechanism::Sha256.hash(id.as_bytes())
}

impl<L: HeapSize> Sessions<L> {
    pub(super) fn new(node: NodeId) -> Self {
        let by_hash = HashMap::new();
        Self { node, by_hash }
    }

    /// `valid_for` is the lifetime of the credentials, if they expire and can't be refreshed.
    pub(super) fn open(
        &mut self,
        principal: Principal,
        login: L,
        valid_for: Option<Duration>,
        now: Duration,
    ) -> SessionTicket {
        self.by_hash.retain(|_, session| now < session.ends_at);
        self.make_room(MAX_SESSIONS_PER_PRINCIPAL, |it| it.principal == principal);
        self.make_room(MAX_SESSIONS, |_| true);
        let secret = URL_SAFE_NO_PAD.encode(rand::random::<[u8; 32]>());
        let id = format!("{}.{secret}", self.node);
        let lifetime = valid_for.map_or(MAX_LIFETIME, |it| it.min(MAX_LIFETIME));
        let session = Session {
            principal,
            login,
            ends_at: now + lifetime,
        };
        self.by_hash.insert(hash(&id), session);
        self.limit_memory();
        SessionTicket { id, lifetime }
    }

    /// Must be called when a login has grown.
    pub(super) fn limit_memory(&mut self) {
        while self
            .by_hash
            .values()
            .map(|it| it.login.heap_size())
            .sum::<usize>()
            > MAX_HEAP_BYTES
        {
            self.make_room(0, |it| it.login.heap_size() > 0);
        }
    }

    fn make_room(&mut self, limit: usize, counts: impl Fn(&Session<L>) -> bool) {
        let counted = || self.by_hash.iter().filter(|(_, session)| counts(session));
        if counted().count() >= limit
            && let Some((first, _)) = counted().min_by_key(|(_, session)| session.ends_at)
        {
            self.by_hash.remove(&first.clone());
        }
    }

    pub(super) fn find(&mut self, id: &str, now: Duration) -> Option<&mut L> {
        let session = self.by_hash.get_mut(&hash(id))?;
        (now < session.ends_at).then_some(&mut session.login)
    }

    pub(super) fn end(&mut self, id: &str) {
        self.by_hash.remove(&hash(id));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const NODE: NodeId = NodeId::new(7);

    impl HeapSize for usize {
        fn heap_size(&self) -> usize {
            *self
        }
    }

    #[test]
    fn large_logins_end_the_oldest_sessions_that_take_memory() {
        let mut sessions = Sessions::new(NODE);
        let half = MAX_HEAP_BYTES / 2;
        let tickets = [(0, 0), (1, half), (2, half), (3, 1)].map(|(second, bytes)| {
            sessions.open(
                Principal::user("a"),
                bytes,
                None,
                Duration::from_secs(second),
            )
        });
        let are_open = tickets.map(|it| sessions.find(&it.id, Duration::ZERO).is_some());
        assert_eq!(are_open, [true, false, true, true]);
    }

    #[test]
    fn a_session_ends_at_logout_with_its_token_or_after_twelve_hours() {
        let mut sessions = Sessions::new(NODE);
        let minute = Duration::from_mins(1);
        for (valid_for, lifetime) in [
            (None, MAX_LIFETIME),
            (Some(minute), minute),
            (Some(Duration::MAX), MAX_LIFETIME),
        ] {
            let ticket = sessions.open(Principal::user("a"), 0_usize, valid_for, Duration::ZERO);
            assert_eq!(
                (issuer(&ticket.id), ticket.lifetime),
                (Some(NODE), lifetime)
            );
            assert!(sessions.find(&ticket.id, lifetime / 2).is_some());
            assert!(sessions.find(&ticket.id, lifetime).is_none());
            assert!(sessions.find("7.", Duration::ZERO).is_none());
            sessions.end(&ticket.id);
            assert!(sessions.find(&ticket.id, Duration::ZERO).is_none());
        }
    }

    #[test]
    fn many_logins_of_one_user_end_only_sessions_of_that_user() {
        let mut sessions = Sessions::new(NODE);
        let mut open = |user, second| {
            sessions.open(
                Principal::user(user),
                0_usize,
                None,
                Duration::from_secs(second),
            )
        };
        let other = open("other", 0);
        let own: Vec<_> = (1..=100).map(|second| open("busy", second)).collect();
        let mut is_open =
            |ticket: &SessionTicket| sessions.find(&ticket.id, Duration::ZERO).is_some();
        assert!(is_open(&other));
        assert_eq!(
            own.iter().position(is_open),
            Some(100 - MAX_SESSIONS_PER_PRINCIPAL)
        );
    }
}
