//! What a shard knows about mirrors: which groups they include, which of these are promoted, and
//! whose members wait for that (mirroring rule 15).

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use chronik_core::metadata::Image;
use chronik_core::metadata::mirror::{Mirror, MirrorPhase};
use crc_fast::{CrcAlgorithm, Digest};
use tokio::sync::watch;

use super::records::{MirrorMark, MirrorRole};
use crate::name_pattern::NameMatcher;

/// How long a client counts as waiting after its last attempt to join.
const WAITING_TIME: Duration = Duration::from_secs(10);
/// Further groups are noted when others have stopped waiting.
const MAX_WAITING_GROUPS: usize = 10_000;
/// Further clients of a group are not counted.
const MAX_WAITING_MEMBERS: usize = 256;

#[derive(Default)]
pub(super) struct MirroredGroups {
    /// The mirrors that are not deleted, with the groups that they include.
    mirrors: Vec<(Arc<Mirror>, NameMatcher)>,
    /// As in the log. A mark can exist before its group does.
    marks: BTreeMap<Arc<str>, MirrorMark>,
    /// When each waiting client last tried to join, by a hash of its identity.
    waiting: BTreeMap<Arc<str>, BTreeMap<u64, Duration>>,
    /// Notified when members of another group begin to wait.
    pub(super) new_waiters: watch::Sender<()>,
}

impl MirroredGroups {
    pub(super) fn set_mirrors(&mut self, image: &Image) {
        let mirrors = image.mirrors();
        let mirrors = mirrors.filter(|mirror| mirror.phase != MirrorPhase::Deleted);
        let mirrors = mirrors.filter_map(|mirror| {
            let same_groups = |(old, _): &&(Arc<Mirror>, _)| old.spec.groups == mirror.spec.groups;
            let matcher = match self.mirrors.iter().find(same_groups) {
                Some((_, matcher)) => matcher.clone(),
                // The sync of the groups reports an invalid expression.
                None => NameMatcher::new(&mirror.spec.groups).ok()?,
            };
            Some((Arc::clone(mirror), matcher))
        });
        self.mirrors = mirrors.collect();
    }

    /// The mirrors that include a group, also those that have ended.
    pub(super) fn including(&self, group: &str) -> impl Iterator<Item = &Mirror> {
        let including = self.mirrors.iter().filter(|(_, it)| it.matches(group));
        including.map(|(mirror, _)| &**mirror)
    }

    /// The running and paused mirrors that include a group, and for which it is not promoted.
    pub(super) fn holding(&self, group: &str) -> impl Iterator<Item = &Mirror> {
        self.including(group)
            .filter(|it| it.phase != MirrorPhase::Ended && !self.is_promoted(group, it.id))
    }

    pub(super) fn knows(&self, mirror: u64) -> bool {
        self.mirrors.iter().any(|(it, _)| it.id == mirror)
    }

    pub(super) fn mark(&self, group: &str) -> Option<&MirrorMark> {
        self.marks.get(group)
    }

    pub(super) fn marked_groups(&self) -> impl Iterator<Item = &Arc<str>> {
        self.marks.keys()
    }

    pub(super) fn set_mark(&mut self, group: &Arc<str>, mark: Option<MirrorMark>) {
        match mark {
            Some(mark) => self.marks.insert(Arc::clone(group), mark),
            None => self.marks.remove(group),
        };
    }

    pub(super) fn role(&self, group: &str, mirror: u64) -> Option<MirrorRole> {
        self.mark(group)?.roles.get(&mirror).copied()
    }

    pub(super) fn is_promoted(&self, group: &str, mirror: u64) -> bool {
        self.role(group, mirror) == Some(MirrorRole::Promoted)
    }

    /// Whether the group's offsets follow a source's. Only a mirror lets them expire then (rule 14).
    pub(super) fn is_mirrored(&self, group: &str) -> bool {
        self.holding(group)
            .any(|mirror| self.role(group, mirror.id).is_some())
    }

    /// Whether clients may come with a membership that they got at a source.
    pub(super) fn may_have_moved(&self, group: &str) -> bool {
        self.marks.contains_key(group) || self.including(group).next().is_some()
    }

    pub(super) fn add_waiter(&mut self, group: &Arc<str>, identity: &[&str], now: Duration) {
        if self.waiting.len() >= MAX_WAITING_GROUPS && !self.waiting.contains_key(group) {
            return;
        }
        let mut digest = Digest::new(CrcAlgorithm::Crc64Nvme);
        for part in identity {
            digest.update(part.as_bytes());
            digest.update(&[0]);
        }
        let members = self.waiting.entry(Arc::clone(group)).or_default();
        if members.is_empty() {
            self.new_waiters.send_replace(());
        }
        if members.len() == MAX_WAITING_MEMBERS {
            members.pop_first();
        }
        members.insert(digest.finalize(), now);
    }

    pub(super) fn remove_waiters(&mut self, group: &str) {
        self.waiting.remove(group);
    }

    /// Forgets the clients that have stopped trying.
    pub(super) fn expire_waiters(&mut self, now: Duration) {
        self.waiting.retain(|_, members| {
            members.retain(|_, last| now < *last + WAITING_TIME);
            !members.is_empty()
        });
    }

    pub(super) fn waiting_groups(&self) -> impl Iterator<Item = &Arc<str>> {
        self.waiting.keys()
    }

    pub(super) fn waiting_members(&self, group: &str) -> usize {
        self.waiting.get(group).map_or(0, BTreeMap::len)
    }
}
