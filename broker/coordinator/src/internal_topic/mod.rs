//! Creates the topic of a coordinator when it is first needed, adds missing replicas later, and finds the
//! partition of a key.
//!
//! # Number of replicas
//!
//! Each topic has a setting for it, such as `offsets.topic.replication.factor`.
//!
//! If it is set, the topic gets this number of replicas. As in
//! Kafka, clients wait until there are as many nodes. This wait has no end, because fewer replicas
//! would survive fewer failures than the setting asks for.
//!
//! If it is not set, the topic gets three replicas, or one on each node if there are fewer nodes.
//! In a cluster that is starting, clients wait for the planned voters, three at most, because a
//! topic on the first node alone would fail with that node. This wait ends after
//! [`VOTERS_TIMEOUT`]: if the third machine of three never starts, the other two still serve
//! topics, and users expect the same of groups.
//!
//! # Replicas that are added later
//!
//! A topic that was created on too few nodes gets the missing replicas once there are enough nodes.
//! Such a topic has all its partitions on the same nodes, because there were no others.
//!
//! A topic whose replicas an administrator has reduced stays as it is. Its partitions are on
//! different nodes, because `chronik topic reassign` spreads them. To keep fewer replicas on the
//! same nodes, or fewer replicas of a topic with one partition, set the replication factor.
//!
//! Each node adds replicas only once for each number of replicas. So it does not add replicas again
//! after an administrator has cancelled that.
//!
//! Moving replicas to or from a node spreads partitions, too. After a drain or a fill, a topic with
//! too few replicas stays as it is, and `chronik topic reassign --replication-factor` adds the
//! replicas.

#[cfg(test)]
mod tests;

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use chronik_base::ids::{NodeId, TopicId};
use chronik_base::io::rate_limited_log::RateLimitedLog;
use chronik_base::io::rng::Rng;
use chronik_config::{Settings, usable_segment_bytes};
use chronik_core::metadata::placement::{PlacementError, Replication, place, place_in};
use chronik_core::metadata::propose::{CommandError, propose, propose_each};
use chronik_core::metadata::spread::{Racks, Standing};
use chronik_core::metadata::{
    Command, DEFAULT_REPLICAS, FullDisks, Image, MetadataPlane, Move, NewTopic, ProposeError,
    Refused, TargetRole, Topic,
};

/// How long clients wait for planned voters. Voters register within seconds of each other, because
/// the cluster is formed when all of them respond. The clients of Kafka try for a minute, and
/// `chronik consume` for 30 s.
const VOTERS_TIMEOUT: Duration = Duration::from_secs(20);
/// The pause after a failed attempt to add replicas.
const RETRY_INTERVAL: Duration = Duration::from_secs(1);

static REPLICAS_NOT_ADDED: RateLimitedLog =
    RateLimitedLog::new("failed additions of replicas of internal topics");

/// How the topic of a coordinator is created.
#[derive(Debug, Clone)]
pub struct InternalTopic {
    pub name: &'static str,
    partitions: i32,
    /// The name of the setting for the number of replicas.
    replication_setting: &'static str,
    /// `None` if that setting is not set.
    replication_factor: Option<i16>,
    configs: Vec<(&'static str, String)>,
    initial_voters: Vec<NodeId>,
}

impl InternalTopic {
    /// The replication factor is given as the name of its setting and its value.
    pub fn new(
        settings: &Settings,
        name: &'static str,
        partitions: i32,
        (replication_setting, replication_factor): (&'static str, i16),
        configs: Vec<(&'static str, String)>,
    ) -> Self {
        let config = settings.config();
        let is_set = config.broker.contains_key(replication_setting);
        let initial_voters = config.cluster.initial_voters.iter();
        Self {
            name,
            partitions,
            replication_setting,
            replication_factor: is_set.then_some(replication_factor),
            configs,
            initial_voters: initial_voters.map(|voter| voter.node).collect(),
        }
    }
}

/// The topic's `segment.bytes`, given the name and the value of the broker setting for it. Too small
/// a value is not an error, because release 0.2 has started with it.
pub(super) fn segment_bytes(setting: &'static str, bytes: i32) -> (&'static str, String) {
    let usable = usable_segment_bytes(bytes);
    if usable != bytes {
        tracing::warn!(
            setting,
            "{bytes} bytes are too few for a segment, so {usable} are used"
        );
    }
    ("segment.bytes", usable.to_string())
}

/// The reason for which the topic is not created, or gets no more replicas.
#[derive(Debug, thiserror::Error)]
pub enum InternalTopicError {
    #[error("{setting}={replicas} needs as many nodes, and {nodes} are registered")]
    TooFewNodes {
        setting: &'static str,
        replicas: usize,
        nodes: usize,
    },
    #[error(
        "{voters} voters are planned, and {nodes} nodes are registered; clients wait for the others, {} s at most",
        VOTERS_TIMEOUT.as_secs()
    )]
    VotersMissing { voters: usize, nodes: usize },
    #[error(transparent)]
    Placement(#[from] PlacementError),
    #[error(transparent)]
    Propose(ProposeError),
    #[error("the metadata plane refused: {0}")]
    Refused(Refused),
}

impl From<CommandError> for InternalTopicError {
    fn from(error: CommandError) -> Self {
        match error {
            CommandError::NotCommitted(error) => Self::Propose(error),
            CommandError::Refused(refused) => Self::Refused(refused),
        }
    }
}

/// The partition of a key. As in Kafka, it is the key's `String.hashCode` of Java, made
/// positive, modulo the number of partitions.
pub fn partition_for(key: &str, partitions: usize) -> usize {
    let hash = key.encode_utf16().fold(0i32, |hash, unit| {
        hash.wrapping_mul(31).wrapping_add(i32::from(unit))
    });
    // Like `Utils.abs` in Kafka, which returns 0 for the one number without a positive counterpart.
    hash.checked_abs().unwrap_or(0) as usize % partitions
}

/// The planned number of voters: the members that are voters or will be, and the initial voters
/// that have not joined yet.
fn planned_voters(image: &Image, options: &InternalTopic) -> usize {
    let members = image.all_members();
    let initial = options.initial_voters.iter();
    members
        .filter(|member| member.target == TargetRole::Voter)
        .count()
        + initial
            .filter(|voter| image.member(**voter).is_none())
            .count()
}

/// The minimum number of replicas that the topic should have.
fn min_replicas(image: &Image, options: &InternalTopic) -> usize {
    match options.replication_factor {
        Some(replication_factor) => replication_factor as usize,
        None => planned_voters(image, options).clamp(1, DEFAULT_REPLICAS),
    }
}

/// The number of replicas of a new topic. `waited` is the time since clients first looked for a
/// coordinator.
fn new_topic_replicas(
    image: &Image,
    options: &InternalTopic,
    waited: Duration,
) -> Result<usize, InternalTopicError> {
    let nodes = image.nodes_for_replicas().count();
    let minimum = min_replicas(image, options);
    match options.replication_factor {
        Some(_) if nodes < minimum => Err(InternalTopicError::TooFewNodes {
            setting: options.replication_setting,
            replicas: minimum,
            nodes,
        }),
        Some(_) => Ok(minimum),
        None if nodes < minimum && waited < VOTERS_TIMEOUT => {
            Err(InternalTopicError::VotersMissing {
                voters: planned_voters(image, options),
                nodes,
            })
        }
        None => Ok(nodes.min(DEFAULT_REPLICAS)),
    }
}

/// Creates the topic. Succeeds if it exists already.
pub async fn create(
    metadata: &dyn MetadataPlane,
    options: &InternalTopic,
    waited: Duration,
    rng: &Rng,
) -> Result<(), InternalTopicError> {
    let image = metadata.image();
    let random_start = rng.u64() as usize;
    let configs = options
        .configs
        .iter()
        .map(|(name, value)| (*name, &**value));
    let factor = new_topic_replicas(&image, options, waited)?;
    let assignment = place_in(
        &image,
        &metadata.full_disks(),
        options.partitions as usize,
        Replication::of_new_topic(&image, configs, factor),
        random_start,
    )?;
    let topic = NewTopic {
        name: options.name.to_owned(),
        id: TopicId::from_uuid(rng.uuid()).expect("a random id is not zero"),
        assignment,
        configs: options
            .configs
            .iter()
            .map(|(name, value)| ((*name).to_owned(), value.clone()))
            .collect(),
    };
    let command = image.creation_of(topic, options.replication_factor.is_none());
    match propose(metadata, command).await {
        Ok(_) | Err(CommandError::Refused(Refused::TopicExists)) => Ok(()),
        Err(error) => Err(error.into()),
    }
}

/// The moves that add missing replicas to a topic that was created on too few nodes. Empty if
/// nothing is missing, or while there are too few nodes. All partitions are in one command, because
/// a topic with only some of them moved would not be recognised again. The existing replicas stay,
/// so only the new ones are copied.
fn missing_replicas(image: &Image, full_disks: &FullDisks, options: &InternalTopic) -> Vec<Move> {
    let Some(topic) = image.topic(options.name) else {
        return Vec::new();
    };
    let nodes_of = |replicas: &[NodeId]| replicas.iter().copied().collect::<BTreeSet<_>>();
    let nodes = nodes_of(&topic.partitions[0].replicas);
    let minimum = min_replicas(image, options);
    let is_on_same_nodes = topic.partitions.iter().all(|partition| {
        partition.leader.is_some()
            && partition.reassignment.is_none()
            && nodes_of(&partition.replicas) == nodes
    });
    if nodes.len() >= minimum || !is_on_same_nodes {
        return Vec::new();
    }
    let alive = image
        .nodes_for_replicas()
        .filter(|node| !node.fenced && !node.stopping);
    let Ok(targets) = place(alive, full_disks, topic.partitions.len(), minimum, 0) else {
        return Vec::new();
    };
    let racks = Racks::of(image);
    let moves = topic.indexed().zip(targets);
    moves
        .map(|((id, partition), placed)| {
            let mut target = partition.replicas.clone();
            while target.len() < minimum {
                let new = placed.iter().copied().filter(|it| !target.contains(it));
                let best = new.min_by_key(|it| racks.fit(*it, Standing::default(), &target));
                target.push(best.expect("the placement has more nodes than the target"));
            }
            // The order of the placement gives each node its share of preferred leaders.
            target.sort_by_key(|node| {
                let position = placed.iter().position(|placed| placed == node);
                position.unwrap_or(usize::MAX)
            });
            Move {
                partition: id,
                target,
                partition_epoch: Some(partition.partition_epoch),
            }
        })
        .collect()
}

/// Begins all moves. The metadata plane decides on each partition separately, and refuses those that
/// have just changed, for example because a replica has joined the ISR. They are tried again until
/// all are moving, because a topic with only some partitions moved would not be recognised again.
async fn begin_moves(
    metadata: &dyn MetadataPlane,
    mut moves: Vec<Move>,
) -> Result<(), InternalTopicError> {
    let mut refused = None;
    loop {
        let command = Command::BeginReassignment(moves.clone());
        let results = propose_each(metadata, command).await?;
        let mut changed = Vec::new();
        for (one, result) in moves.into_iter().zip(results) {
            match result {
                Ok(()) => {}
                Err(Refused::PartitionEpochChanged) => changed.push(one),
                Err(other) => refused = Some(other),
            }
        }
        if changed.is_empty() {
            return refused.map_or(Ok(()), |refused| Err(InternalTopicError::Refused(refused)));
        }
        tokio::time::sleep(RETRY_INTERVAL).await;
        let image = metadata.image();
        changed.retain_mut(|one| {
            // An administrator may have moved the partition, or deleted the topic.
            let still_missing = image.partition(&one.partition).filter(|partition| {
                partition.reassignment.is_none()
                    && partition.replicas.len() < one.target.len()
                    && partition
                        .replicas
                        .iter()
                        .all(|node| one.target.contains(node))
            });
            one.partition_epoch = still_missing.map(|partition| partition.partition_epoch);
            still_missing.is_some()
        });
        moves = changed;
    }
}

/// Adds missing replicas while this node leads the first partition, so that only one node does it.
/// Ends when the metadata plane stops.
pub async fn add_missing_replicas(
    metadata: Arc<dyn MetadataPlane>,
    options: Arc<InternalTopic>,
    node: NodeId,
) {
    let mut images = metadata.subscribe();
    images.mark_changed();
    // The id of the topic, and the number of replicas up to which this node has added some.
    let mut raised: Option<(TopicId, usize)> = None;
    while images.changed().await.is_ok() {
        let image = images.borrow_and_update().clone();
        let leads_first_partition = |topic: &&Arc<Topic>| topic.partitions[0].leader == Some(node);
        let topic = image.topic(options.name).filter(leads_first_partition);
        let Some(id) = topic.map(|topic| topic.id) else {
            continue;
        };
        let moves = missing_replicas(&image, &metadata.full_disks(), &options);
        let replicas = moves.first().map_or(0, |one| one.target.len());
        if replicas == 0 || raised.is_some_and(|(topic, to)| topic == id && to >= replicas) {
            continue;
        }
        let Err(error) = begin_moves(&*metadata, moves).await else {
            raised = Some((id, replicas));
            tracing::info!(
                replicas,
                "{} was created on fewer nodes: replicas are added",
                options.name
            );
            continue;
        };
        if let Some(line) = REPLICAS_NOT_ADDED.line() {
            tracing::warn!(%error, replicas, left_out = line.left_out(), "replicas of {} are not added yet", options.name);
        }
        tokio::time::sleep(RETRY_INTERVAL).await;
        images.mark_changed();
    }
}
