//! Tests of the verification of a promotion.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use chronik_base::ids::{LeaderEpoch, Offset, ProducerId};
use chronik_core::metadata::mirror::{MirrorChange, TopicFailure};
use chronik_core::metadata::testing::Cluster;
use chronik_core::metadata::{ClusterVersion, Image};
use tokio::time::Instant;

use super::gaps::{Gaps, judge_groups};
use super::obstacle::{Obstacle, Producer, listed};
use super::verifier::{Observation, Verifier, epoch_mismatch};
use crate::controller::tests::{change, mirrored, source};
use crate::controller::topics::topics_of;
use crate::proto::{GroupState, LeaderReport, MirrorGroup};

/// The verification of the only partition of `t`.
struct Fixture {
    image: Arc<Image>,
    verifier: Verifier,
    start: Instant,
}

impl Fixture {
    fn new() -> Self {
        Self {
            image: mirrored(&[&[0]]).image(),
            verifier: Verifier::new(Duration::from_secs(5)),
            start: Instant::now(),
        }
    }

    /// Both logs end at `end`, and the source takes a second to answer.
    fn seen(&self, second: u64, end: i64) -> Observation {
        let leader = LeaderReport {
            leader_epoch: 10,
            log_end: end,
            high_watermark: end,
            last_stable: end,
            ..Default::default()
        };
        Observation {
            leaders: [(self.image.partitions().next().unwrap().0, leader)].into(),
            source: source(&[("t", 1, &[0])]),
            ends: [(("t".to_owned(), 0), Ok(Offset::new(end)))].into(),
            asked_at: self.start + Duration::from_secs(second),
            answered_at: self.start + Duration::from_secs(second + 1),
        }
    }

    /// The verified end, or the first obstacle.
    fn judge(&mut self, seen: &Observation) -> Result<i64, String> {
        match self.verifier.judge(&topics_of(&self.image, "m"), seen) {
            Ok(topics) => Ok(topics[0].partitions[0].1.get()),
            Err(obstacles) => Err(obstacles[0].to_string()),
        }
    }

    fn look(&mut self, second: u64, end: i64) -> Result<i64, String> {
        self.judge(&self.seen(second, end))
    }
}

#[test]
fn mirror_rule_21_the_end_must_stand_still_from_an_answer_to_a_question() {
    let mut fixture = Fixture::new();
    assert!(fixture.look(0, 7).unwrap_err().contains("stands still"));
    assert!(fixture.look(5, 7).is_err());
    assert_eq!(fixture.look(6, 7), Ok(7));
    let writer = "t-0 has a live writer at the source: it was written to from offset 7 to 9";
    assert!(fixture.look(7, 9).unwrap_err().starts_with(writer));
    assert!(fixture.look(12, 9).unwrap_err().starts_with(writer));
    assert_eq!(fixture.look(13, 9), Ok(9));
}

#[test]
fn mirror_rule_21_each_difference_is_an_obstacle() {
    type Difference = fn(&mut Observation);
    fn leader(seen: &mut Observation) -> &mut LeaderReport {
        seen.leaders.values_mut().next().unwrap()
    }
    let cases: [(Difference, &str); 8] = [
        (
            |it| leader(it).high_watermark = 5,
            "t-0: 2 offsets are not copied yet",
        ),
        (
            |it| leader(it).log_end = 8,
            "t-0: it ends at offset 8 here, but at 7",
        ),
        (
            |it| leader(it).last_stable = 3,
            "t-0 has an open transaction from offset 3",
        ),
        (
            |it| leader(it).leader_epoch = 9,
            "t-0: it has no leader here",
        ),
        (|it| it.leaders.clear(), "t-0: it has no leader here"),
        (
            |it| it.ends.clear(),
            "t-0: its end at the source is unknown",
        ),
        (
            |it| it.source = source(&[("t", 1, &[0, 0])]),
            "topic t: it has 2 partitions at the source",
        ),
        (
            |it| it.source = source(&[("t", 2, &[0])]),
            "topic t: a broker of the source has another topic",
        ),
    ];
    for (difference, expected) in cases {
        let mut fixture = Fixture::new();
        assert!(fixture.look(0, 7).is_err());
        let mut seen = fixture.seen(9, 7);
        difference(&mut seen);
        let obstacle = fixture.judge(&seen).unwrap_err();
        assert!(obstacle.starts_with(expected), "{obstacle}");
    }
}

#[test]
fn mirror_rule_21_a_recreated_topic_is_refused_at_once() {
    let mut cluster = mirrored(&[&[0]]);
    change(
        &mut cluster,
        MirrorChange::FailTopics(vec![(Cluster::topic_id(1), TopicFailure::Recreated)]),
    );
    let (image, mut fixture) = (cluster.image(), Fixture::new());
    let seen = fixture.seen(0, 7);
    let obstacles = fixture
        .verifier
        .judge(&topics_of(&image, "m"), &seen)
        .unwrap_err();
    assert_eq!(
        obstacles,
        [Obstacle::Final(format!(
            "topic t: {}",
            TopicFailure::Recreated
        ))]
    );
}

#[test]
fn mirror_rule_21_equal_ends_in_other_epochs_are_noticed() {
    let mismatch = |epoch, end| {
        epoch_mismatch(
            LeaderEpoch::new(3),
            10,
            (LeaderEpoch::new(epoch), Offset::new(end)),
        )
        .map(Offset::get)
    };
    assert_eq!(
        [
            mismatch(3, 10),
            mismatch(3, i64::MAX),
            mismatch(3, 9),
            mismatch(2, 10)
        ],
        [None, None, Some(9), Some(9)]
    );
}

#[test]
fn obstacles_name_their_producer_and_are_limited() {
    let producer = Producer {
        id: ProducerId::new(4),
        transactional_id: Some("pay\n".to_owned()),
    };
    let open = Obstacle::OpenTransaction {
        partition: ("t".to_owned(), 1),
        offset: Offset::new(3),
        producer: Some(producer),
    };
    let texts = listed(&vec![open; 25]);
    assert!(texts[0].starts_with(
        r"t-1 has an open transaction of producer id 4 (transactional id pay\n) from offset 3"
    ));
    assert_eq!(texts[20..], ["and 5 more"]);
}

/// What a promoted group means for a promotion of `t`, if it is behind there or else ahead.
fn judge_promoted_group(is_behind: bool, has_members: bool, accepts_loss: bool) -> Gaps {
    judge_in(
        ClusterVersion::INTEGRITY,
        is_behind,
        has_members,
        accepts_loss,
    )
}

fn judge_in(
    version: ClusterVersion,
    is_behind: bool,
    has_members: bool,
    accepts_loss: bool,
) -> Gaps {
    let topics_if = |applies: bool| Vec::from_iter(applies.then(|| "t".to_owned()));
    let group = MirrorGroup {
        name: "g".to_owned(),
        state: GroupState::Promoted.into(),
        behind_topics: topics_if(is_behind),
        ahead_topics: topics_if(!is_behind),
        has_members,
        ..Default::default()
    };
    judge_groups(
        &[group],
        &BTreeSet::from(["t".to_owned()]),
        true,
        accepts_loss,
        version,
    )
}

#[test]
fn mirror_rule_21_a_promoted_group_is_only_a_note_while_no_loss_can_be_accepted() {
    let gaps = judge_in(ClusterVersion::OPERATIONS, true, false, false);
    assert!(gaps.obstacles.is_empty(), "{gaps:?}");
    assert!(gaps.notes[0].contains("lack offsets"), "{gaps:?}");
}

#[test]
fn mirror_rule_21_a_promoted_group_that_is_empty_and_behind_needs_a_flag() {
    let refused = judge_promoted_group(true, false, false);
    assert!(refused.obstacles[0].outlasts_fence());
    assert!(refused.obstacles[0].to_string().contains("--accept-loss"));
    for (has_members, accepts_loss) in [(true, false), (false, true)] {
        let gaps = judge_promoted_group(true, has_members, accepts_loss);
        assert!(gaps.obstacles.is_empty(), "{gaps:?}");
        assert!(gaps.notes[0].contains("lack offsets"), "{gaps:?}");
    }
}

#[test]
fn mirror_rule_21_the_advice_to_delete_a_group_says_what_that_drops() {
    let obstacle = &listed(&judge_promoted_group(true, false, false).obstacles)[0];
    for part in ["offsets in other topics", "--export", "--accept-loss"] {
        assert!(obstacle.contains(part), "{obstacle}");
    }
    let note = &judge_promoted_group(false, false, false).notes[0];
    assert!(note.contains("offsets in all topics"), "{note}");
}

#[test]
fn mirror_rule_21_a_group_that_reads_on_here_is_not_taken_for_a_trial_run() {
    let notes = |has_members| judge_promoted_group(false, has_members, false).notes;
    assert!(notes(false)[0].contains("trial run"));
    assert!(notes(true).is_empty());
}
