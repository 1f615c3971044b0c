//! Tests of mirrored groups that the source no longer has.

use super::*;
use crate::group::Presence;

impl Harness {
    fn set_missing(&mut self, mirror: &str, group: &str, is_missing: bool) {
        let id = self.mirror_id(mirror);
        let set = |reply| MirrorRequest::SetMissing(id, group.into(), is_missing, reply);
        self.mirror(set).expect("it is mirrored");
    }

    /// Asks for the deletion, and returns the offset that is left.
    fn expire(&mut self, group: &str) -> Result<Option<i64>, ErrorCode> {
        let id = self.mirror_id("m");
        let expired = self.mirror(|reply| MirrorRequest::Expire(id, group.into(), reply));
        assert_eq!(expired.map_err(|error| error.code)?, None);
        Ok(self.committed(group, "t"))
    }
}

#[test]
fn mirror_rule_14_the_time_for_which_a_group_is_missing_survives_a_restart() {
    let mut h = Harness::mirroring();
    let half = h.options.offsets_retention / 2;
    for group in ["g", "g-back", "g-promoted"] {
        assert_eq!(h.store(group, 5, false), Ok(()));
        h.advance(2 * half);
        assert_eq!(h.expire(group), Ok(Some(5)), "the source has it");
    }
    for group in ["g", "g-back", "g-promoted"] {
        h.set_missing("m", group, true);
    }
    h.advance(half);
    assert_eq!(h.expire("g"), Ok(Some(5)));
    h.set_missing("m", "g-back", false);
    for group in ["g", "g-back"] {
        h.set_missing("m", group, true);
    }
    assert_eq!(h.promote("m", "g-promoted"), Ok(()));
    h.compact();
    h.restart();
    h.advance(half);
    assert_eq!(
        ["g", "g-back", "g-promoted"].map(|group| h.expire(group)),
        [Ok(None), Ok(Some(5)), Err(NonEmptyGroup)]
    );
    assert_eq!(h.local("g"), LocalGroup::default());
}

#[test]
fn mirror_rule_14_a_missing_group_stays_until_a_running_mirror_asks_and_no_other_copies_it() {
    let mut h = Harness::mirroring();
    let retention = h.options.offsets_retention;
    h.begin_mirror("second");
    assert_eq!(h.store("g", 5, false), Ok(()));
    let mut offsets = h.mirrored_offsets("g", 5, false);
    offsets.mirror = h.mirror_id("second");
    let stored = h.mirror(|reply| MirrorRequest::Store(offsets, reply));
    stored.expect("it is mirrored");
    h.set_missing("m", "g", true);
    h.advance(2 * retention);
    assert_eq!(h.expire("g"), Ok(Some(5)));

    h.set_missing("second", "g", true);
    h.advance(2 * retention);
    assert_eq!(h.local("g").presence, Some(Presence::Expired));
    h.change("m", MirrorChange::SetPaused(true));
    assert_eq!(h.expire("g"), Err(InvalidRequest));
    assert_eq!(h.committed("g", "t"), Some(5));
    h.change("m", MirrorChange::SetPaused(false));
    assert_eq!(h.expire("g"), Ok(None));
    h.compact();
    assert_eq!(h.log, []);
}
