//! `--wait`: waits until a mirror has the records that its source had when the wait began. A mirror of
//! a busy source may never be without lag.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use chronik_client::units::format_duration;
use chronik_mirror::proto::{
    CheckMirrorRequest, DescribeMirrorsRequest, FindingKind, Mirror, MirrorPartition, MirrorPhase,
    MirrorTopic, Severity, TopicState,
};

use super::progress::CopyProgress;
use super::rows::phase_name;
use super::session::{self, POLL_INTERVAL, Session};
use crate::Failure;
use crate::exit::status_text;
use crate::output::count_of;
use crate::replica_moves::wait_unless_interrupted;

/// A wait that ends sooner prints no progress lines.
const SHOW_AFTER: Duration = Duration::from_secs(5);

/// The least that [`wait`] has to ask for.
pub(super) fn request_for(name: &str) -> DescribeMirrorsRequest {
    DescribeMirrorsRequest {
        partitions: true,
        ..session::request_for(name)
    }
}

/// Waits until nothing is left that could catch up, or until the timeout. Returns the last description, and
/// whether all topics have caught up.
pub(super) async fn wait(
    request: &DescribeMirrorsRequest,
    timeout: Duration,
    session: &mut Session<'_>,
) -> Result<(Mirror, Result<(), Failure>), Failure> {
    let name = &request.name;
    let describe = session.command(&format!("describe {name}"));
    let still_running = format!("the mirror continues in the background; see: {describe}");
    let waiting = async {
        let started = Instant::now();
        let mut progress = CopyProgress::new(SHOW_AFTER);
        let mut goal = Goal::default();
        loop {
            let mirror = session.poll(request).await?;
            progress.show(&mirror);
            if mirror.phase() == MirrorPhase::Running && goal.topics.is_none() {
                goal.list_topics(name, session).await;
                if goal.topics.is_some() {
                    // The source's ends must be newer than the start of the wait.
                    continue;
                }
            }
            let outcome = match goal.compare(&mirror) {
                State::Reached => Ok(()),
                State::Unreachable(why) => Err(why),
                State::Waiting(why) if started.elapsed() >= timeout => Err(format!(
                    "the mirror has not caught up after {}, and continues: {why}",
                    format_duration(timeout)
                )),
                State::Waiting(_) => {
                    tokio::time::sleep(POLL_INTERVAL).await;
                    continue;
                }
            };
            let failed = |why| Failure::Failed(format!("{why} (see: {describe})"));
            return Ok((mirror, outcome.map_err(failed)));
        }
    };
    wait_unless_interrupted(&still_running, waiting).await
}

#[derive(Debug, PartialEq, Eq)]
enum State {
    Reached,
    /// With the first thing that is missing.
    Waiting(String),
    /// All else has caught up, but this will not until someone acts.
    Unreachable(String),
}

#[derive(Debug, Default)]
struct Goal {
    /// The source's topics with their partition counts. The mirror may not have created them yet.
    topics: Option<BTreeMap<String, u32>>,
    /// The included topics that can't be copied, and why.
    refused: BTreeMap<String, String>,
    /// Why they could not be listed.
    source_error: String,
    /// For each topic, the first end that the source has reported for each partition.
    ends: BTreeMap<String, BTreeMap<i32, i64>>,
}

impl Goal {
    async fn list_topics(&mut self, name: &str, session: &Session<'_>) {
        let request = CheckMirrorRequest {
            name: name.to_owned(),
            spec: None,
            implied: None,
        };
        match session.client().check_mirror(request).await {
            Ok(response) => {
                let response = response.into_inner();
                let findings = response.findings.into_iter();
                // That both clusters write to a topic is only a warning.
                let obstacles = findings.filter(|it| {
                    it.severity() == Severity::Error || it.is(FindingKind::TopicNotCopied)
                });
                let refused = obstacles.filter_map(|it| Some((it.topic()?.to_owned(), it.message)));
                self.refused = refused.collect();
                let topics = response.topics.into_iter();
                self.topics = Some(topics.map(|it| (it.name, it.partitions)).collect());
            }
            Err(status) => self.source_error = status_text(&status),
        }
    }

    fn compare(&mut self, mirror: &Mirror) -> State {
        match mirror.phase() {
            MirrorPhase::Running => {}
            MirrorPhase::Ended => return State::Reached,
            phase => return State::Unreachable(format!("the mirror is {}", phase_name(phase))),
        }
        let Some(expected) = &self.topics else {
            return State::Waiting(format!("can't read the source: {}", self.source_error));
        };
        let present: BTreeSet<&String> = mirror.topics.iter().map(|it| &it.name).collect();
        let missing = expected.keys().find(|it| !present.contains(it));
        let mut waiting = missing.map(|it| format!("topic {it} is not created yet"));
        let refused = self.refused.iter().filter(|it| !present.contains(it.0));
        let refused = refused.map(|(name, why)| format!("topic {name}: {why}"));
        let mut stuck: Vec<String> = refused.collect();
        for topic in &mirror.topics {
            let partitions = expected.get(&topic.name).copied().unwrap_or(0);
            let ends = self.ends.entry(topic.name.clone()).or_default();
            waiting = waiting.or(missing_records(topic, partitions, ends));
            match topic.state() {
                TopicState::Paused => stuck.push(format!("topic {} is paused", topic.name)),
                TopicState::Failed => {
                    stuck.push(format!("topic {} has failed: {}", topic.name, topic.reason));
                }
                _ => {}
            }
        }
        match (waiting, stuck.as_slice()) {
            (Some(why), _) => State::Waiting(why),
            (None, []) => State::Reached,
            (None, [only]) => State::Unreachable(only.clone()),
            (None, [first, more @ ..]) => State::Unreachable(format!(
                "{first}; and {}",
                count_of(more.len() as u64, "other topic")
            )),
        }
    }
}

/// What a topic lacks that is still being copied. Notes the ends of all its partitions.
fn missing_records(
    topic: &MirrorTopic,
    partitions: u32,
    ends: &mut BTreeMap<i32, i64>,
) -> Option<String> {
    let has_failed = |it: &MirrorPartition| !it.failure.is_empty();
    let is_copied = match topic.state() {
        TopicState::Mirroring | TopicState::Stopping => true,
        // The other partitions go on.
        TopicState::Failed => topic.partitions.iter().any(has_failed),
        TopicState::Paused | TopicState::Stopped | TopicState::Unspecified => false,
    };
    if !is_copied {
        return None;
    }
    let name = &topic.name;
    let mut missing = (topic.partition_count < partitions)
        .then(|| format!("the new partitions of {name} are not created yet"));
    for partition in topic.partitions.iter().filter(|it| !has_failed(it)) {
        let index = partition.index;
        let known = current_source_end(partition);
        // A source that has truncated its log will not reach its earlier end soon.
        if let Some(end) = known {
            let goal = ends.entry(index).or_insert(end);
            *goal = end.min(*goal);
        }
        let lacking = ends.get(&index).zip(partition.high_watermark);
        let lacking = lacking.map(|(end, here)| end.saturating_sub(here));
        if missing.is_some() || lacking.is_some_and(|it| it <= 0) {
            continue;
        }
        missing = Some(match lacking {
            _ if !partition.error.is_empty() => format!("{name}-{index}: {}", partition.error),
            Some(count) => format!("{name}-{index} lacks {}", count_of(count as u64, "record")),
            None => format!("the lag of {name}-{index} is unknown"),
        });
    }
    missing
}

/// `None` if the source's last answer is old, or if the log here is longer, and may be about to fail.
fn current_source_end(partition: &MirrorPartition) -> Option<i64> {
    let is_silent = partition.lag_records == Some(0) && partition.lag_ms > Some(0);
    let is_current = partition.error.is_empty() && !is_silent;
    let is_ahead = partition.high_watermark > partition.source_end;
    partition.source_end.filter(|_| is_current && !is_ahead)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn goal() -> Goal {
        Goal {
            topics: Some([("t".to_owned(), 2)].into()),
            ..Goal::default()
        }
    }

    /// Each partition has its high watermark and the source's end.
    fn mirror(offsets: &[(i64, Option<i64>)]) -> Mirror {
        let partitions = (0..).zip(offsets).map(|(index, it)| MirrorPartition {
            index,
            high_watermark: Some(it.0),
            source_end: it.1,
            ..Default::default()
        });
        let topic = MirrorTopic {
            name: "t".to_owned(),
            state: TopicState::Mirroring.into(),
            partition_count: offsets.len() as u32,
            partitions: partitions.collect(),
            ..Default::default()
        };
        Mirror {
            phase: MirrorPhase::Running.into(),
            topics: vec![topic],
            ..Default::default()
        }
    }

    fn waiting(why: &str) -> State {
        State::Waiting(why.to_owned())
    }

    #[test]
    fn a_mirror_catches_up_although_the_source_goes_on() {
        let mut goal = goal();
        let mut empty = mirror(&[]);
        empty.topics.clear();
        assert_eq!(goal.compare(&empty), waiting("topic t is not created yet"));
        assert_eq!(
            goal.compare(&mirror(&[(0, Some(10))])),
            waiting("the new partitions of t are not created yet")
        );
        assert_eq!(
            goal.compare(&mirror(&[(10, Some(15)), (0, None)])),
            waiting("the lag of t-1 is unknown")
        );
        assert_eq!(
            goal.compare(&mirror(&[(15, Some(20)), (3, Some(5))])),
            waiting("t-1 lacks 2 records")
        );
        let behind = mirror(&[(20, Some(25)), (5, Some(9))]);
        assert_eq!(goal.compare(&behind), State::Reached);
    }

    #[test]
    fn a_failure_ends_the_wait_once_the_other_partitions_have_caught_up() {
        let mut goal = goal();
        let mut compare = |source_end| {
            let mut mirror = mirror(&[(9, None), (5, source_end)]);
            let topic = &mut mirror.topics[0];
            topic.set_state(TopicState::Failed);
            topic.reason = "diverged".to_owned();
            topic.partitions[0].failure = "diverged".to_owned();
            goal.compare(&mirror)
        };
        assert_eq!(compare(None), waiting("the lag of t-1 is unknown"));
        assert_eq!(
            compare(Some(5)),
            State::Unreachable("topic t has failed: diverged".to_owned())
        );
    }
}
