//! Decides whether topics can be promoted without loss (mirroring rule 21). No I/O.

use std::collections::BTreeMap;
use std::time::Duration;

use chronik_base::ids::{LeaderEpoch, Offset, TopicPartition};
use chronik_core::metadata::mirror::{MirrorState, MirrorTopic, VerifiedTopic};
use chronik_core::metadata::{PartitionRegistration, Topic};
use tokio::time::Instant;

use super::obstacle::Obstacle;
use crate::controller::log_starts::NO_LEADER;
use crate::controller::topics::original;
use crate::findings::explained;
use crate::proto::LeaderReport;
use crate::source_admin::{PartitionKey, PartitionResults, SourceCluster};

/// Both clusters at one time.
pub(crate) struct Observation {
    pub(crate) leaders: BTreeMap<TopicPartition, LeaderReport>,
    pub(crate) source: SourceCluster,
    /// The source's log ends, which were read between the two instants.
    pub(crate) ends: PartitionResults<Offset>,
    pub(crate) asked_at: Instant,
    pub(crate) answered_at: Instant,
}

struct StableEnd {
    end: Offset,
    since: Instant,
    /// The end before this one.
    moved_from: Option<Offset>,
}

/// Remembers since when the source's log ends have stood still.
pub(crate) struct Verifier {
    stable_end_time: Duration,
    partitions: BTreeMap<TopicPartition, StableEnd>,
}

/// What the metadata alone has against promoting a topic.
pub(crate) fn known_obstacles(topic: &Topic, state: &MirrorTopic) -> Vec<Obstacle> {
    let name = &topic.name;
    let paused = (state.state == MirrorState::Paused)
        .then(|| format!("topic {name} is paused; resume it, or fail it over"));
    let failure = state.failure.map(|why| format!("topic {name}: {why}"));
    let partitions = state
        .failed_partitions
        .iter()
        .map(|(index, why)| format!("{name}-{index}: {why}"));
    failure
        .into_iter()
        .chain(partitions)
        .chain(paused)
        .map(Obstacle::Final)
        .collect()
}

/// Why the topic is not what this broker of the source has, unless [`known_obstacles`] has its failure.
pub(crate) fn difference(
    source: &SourceCluster,
    topic: &Topic,
    state: &MirrorTopic,
) -> Option<Obstacle> {
    if state.failure.is_some() {
        return None;
    }
    let (name, count) = (&topic.name, topic.partitions.len());
    let why = match original(source, topic, state).map(|it| it.partitions.len()) {
        Some(partitions) if partitions == count => return None,
        Some(partitions) => {
            format!("it has {partitions} partitions at the source, and {count} here")
        }
        None if source.topics.contains_key(&**name) => {
            "a broker of the source has another topic of this name".to_owned()
        }
        None if source.denies(name) => {
            "the mirror's user may not describe it at the source".to_owned()
        }
        None => "a broker of the source does not list it".to_owned(),
    };
    Some(Obstacle::Other(format!("topic {name}: {why}")))
}

/// An offset at which a log that ends at `end` in `last_epoch` has another epoch than the source.
/// `at_source` is the source's last epoch up to that one, with its end. Equal ends alone don't exclude
/// this: the source may have replaced records since the last fetch (rule 7).
pub(crate) fn epoch_mismatch(
    last_epoch: LeaderEpoch,
    end: i64,
    at_source: (LeaderEpoch, Offset),
) -> Option<Offset> {
    let (epoch, epoch_end) = at_source;
    let last = Offset::try_from(end - 1).ok()?;
    (epoch < last_epoch || epoch_end <= last).then(|| epoch_end.min(last))
}

impl Verifier {
    pub(crate) fn new(stable_end_time: Duration) -> Self {
        Self {
            stable_end_time,
            partitions: BTreeMap::new(),
        }
    }

    /// Returns the topics with their ends, or else the obstacles.
    pub(crate) fn judge(
        &mut self,
        topics: &[(&Topic, &MirrorTopic)],
        seen: &Observation,
    ) -> Result<Vec<VerifiedTopic>, Vec<Obstacle>> {
        let (mut verified, mut obstacles) = (Vec::new(), Vec::new());
        for &(topic, state) in topics {
            let mut against = known_obstacles(topic, state);
            against.extend(difference(&seen.source, topic, state));
            if !against.is_empty() {
                obstacles.append(&mut against);
                continue;
            }
            let mut partitions = Vec::new();
            for (id, registration) in topic.indexed() {
                let key = (topic.name.to_string(), id.partition.get());
                match self.judge_partition(id, key, registration, seen) {
                    Ok(end) => partitions.push((registration.leader_epoch, end)),
                    Err(obstacle) => obstacles.push(obstacle),
                }
            }
            verified.push(VerifiedTopic {
                topic: topic.id,
                partitions,
            });
        }
        obstacles.sort();
        if obstacles.is_empty() {
            Ok(verified)
        } else {
            Err(obstacles)
        }
    }

    fn judge_partition(
        &mut self,
        id: TopicPartition,
        partition: PartitionKey,
        registration: &PartitionRegistration,
        seen: &Observation,
    ) -> Result<Offset, Obstacle> {
        let other = |why: &str| Obstacle::of_partition(&partition, why);
        let end = match seen.ends.get(&partition) {
            Some(Ok(end)) => *end,
            Some(Err(why)) => {
                return Err(other(&format!(
                    "its end at the source is unknown: {}",
                    explained(why)
                )));
            }
            None => return Err(other("its end at the source is unknown")),
        };
        let first = StableEnd {
            end,
            since: seen.answered_at,
            moved_from: None,
        };
        let stable = self.partitions.entry(id).or_insert(first);
        if stable.end != end {
            *stable = StableEnd {
                end,
                since: seen.answered_at,
                moved_from: Some(stable.end),
            };
        }
        let is_still =
            seen.asked_at.saturating_duration_since(stable.since) >= self.stable_end_time;
        if let Some(offset) = stable.moved_from.filter(|from| !is_still && *from < end) {
            return Err(Obstacle::Writer {
                partition,
                offset,
                end,
                producer: None,
            });
        }

        let is_resetting = registration.pending_reset().is_some();
        let leader = seen.leaders.get(&id);
        let Some(leader) =
            leader.filter(|it| it.leader_epoch == registration.leader_epoch.get() && !is_resetting)
        else {
            return Err(other(NO_LEADER));
        };
        if leader.log_end > end.get() {
            return Err(other(&format!(
                "it ends at offset {} here, but at {end} at the source",
                leader.log_end
            )));
        }
        if leader.high_watermark != end.get() {
            let cause = match leader.error.as_str() {
                "" if leader.log_end == end.get() => {
                    "; its replicas here have yet to confirm them".to_owned()
                }
                "" => String::new(),
                error => format!("; {error}"),
            };
            let lag = end.get().saturating_sub(leader.high_watermark);
            return Err(other(&format!("{lag} offsets are not copied yet{cause}")));
        }
        if leader.last_stable < leader.high_watermark {
            let offset = Offset::try_from(leader.last_stable).unwrap_or(Offset::FIRST);
            return Err(Obstacle::OpenTransaction {
                partition,
                offset,
                producer: None,
            });
        }
        if is_still {
            Ok(end)
        } else {
            Err(Obstacle::Settling(partition))
        }
    }
}
