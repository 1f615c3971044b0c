//! Tests of mirrors. The numbers are those of the rules in `docs/internals/mirroring.md`.

use std::sync::Arc;

use chronik_base::ids::{Offset, TopicId};

use crate::metadata::mirror::{
    LogReset, Mirror, MirrorChange, MirrorCommand, MirrorMarks, MirrorState, PartitionChange,
    PartitionChangeKind, VerifiedTopic,
};
use crate::metadata::testing::Cluster;
use crate::metadata::testing::mirror::{change_mirror, create_mirror, new_mirror_topic};
use crate::metadata::{Command, Image, Outcome, Refused};

mod encoding;
mod lifecycle;
mod partitions;
mod promotion;
mod properties;
mod remote;
mod security;

/// Three nodes and the mirror `m`. Its topic `t` (id 1) is on all of them, and `u` (id 2) has two partitions.
fn cluster() -> Cluster {
    cluster_at(crate::metadata::ClusterVersion::NEWEST)
}

fn cluster_at(version: crate::metadata::ClusterVersion) -> Cluster {
    let mut cluster = Cluster::at(version, 3);
    cluster.done(create_mirror("m", ".*"));
    let mut topics = vec![
        new_mirror_topic("t", 1, &[&[0, 1, 2]]),
        new_mirror_topic("u", 2, &[&[1], &[2]]),
    ];
    topics[0].topic.configs = vec![("min.insync.replicas".to_owned(), "2".to_owned())];
    done(&mut cluster, MirrorChange::CreateTopics(topics));
    cluster
}

fn topics(numbers: &[u128]) -> Vec<TopicId> {
    numbers.iter().copied().map(Cluster::topic_id).collect()
}

/// Applies a command, and checks that it changes nothing if it is refused.
fn attempt(cluster: &mut Cluster, command: Command) -> Result<(), Refused> {
    let mut unchanged = cluster.0.clone();
    unchanged.skip(unchanged.index() + 1);
    let refused = cluster.apply(command).refused();
    assert!(refused.is_none() || cluster.0 == unchanged, "{refused:?}");
    refused.map_or(Ok(()), Err)
}

fn change(cluster: &mut Cluster, change: MirrorChange) -> Result<(), Refused> {
    let command = change_mirror(&cluster.image(), "m", change);
    attempt(cluster, command)
}

#[track_caller]
fn done(cluster: &mut Cluster, it: MirrorChange) {
    assert_eq!(change(cluster, it), Ok(()));
}

fn mirror(cluster: &Cluster) -> Arc<Mirror> {
    Arc::clone(cluster.image().mirror("m").expect("created"))
}

fn state(cluster: &Cluster, topic: u128) -> MirrorState {
    let image = cluster.image();
    let topic = image.mirror_topic(Cluster::topic_id(topic));
    topic.expect("mirrored").state.clone()
}

fn marks(cluster: &Cluster) -> MirrorMarks {
    *cluster.partition("t").mirror.unwrap_or_default()
}

/// Changes the partition of `t` in its present leader epoch.
fn change_partition(cluster: &mut Cluster, kind: PartitionChangeKind) -> Result<(), Refused> {
    let change = PartitionChange {
        partition: cluster.first_partition_of("t"),
        leader_epoch: cluster.partition("t").leader_epoch,
        kind,
    };
    let command = MirrorCommand::ChangePartitions(vec![change]);
    match cluster.apply(Command::Mirror(command)) {
        Outcome::Partitions(results) => results[0],
        other => panic!("{other:?}"),
    }
}

fn truncation(end: i64) -> LogReset {
    LogReset::TruncateTo(Offset::new(end))
}

fn reset(cluster: &mut Cluster, reset: LogReset) -> Result<(), Refused> {
    let kind = PartitionChangeKind::Reset {
        reset,
        missed_offsets: 0,
    };
    change_partition(cluster, kind)
}

fn finish_reset(cluster: &mut Cluster) {
    let finished = change_partition(cluster, PartitionChangeKind::FinishReset);
    assert_eq!(finished, Ok(()));
}

fn begin(numbers: &[u128], ends_mirror: bool) -> MirrorChange {
    MirrorChange::BeginPromotion {
        topics: topics(numbers),
        deadline_ms: 60_000,
        ends_mirror,
        fences_with_acl: false,
        fences_at_end: false,
        accepts_loss: false,
    }
}

fn promotion_id(image: &Image) -> u64 {
    let promotion = image.mirror("m").and_then(|it| it.promotion.as_ref());
    promotion.map_or(0, |promotion| promotion.id)
}

/// Completes the last promotion with these topics, as they are in the image. Each partition ends at 7.
fn complete(image: &Image, topics: &[TopicId]) -> MirrorChange {
    let verified = topics.iter().map(|&topic| {
        let partitions = image.topic_by_id(topic).expect("created").partitions.iter();
        let partitions = partitions.map(|it| (it.leader_epoch, Offset::new(7)));
        let partitions = partitions.collect();
        VerifiedTopic { topic, partitions }
    });
    MirrorChange::CompletePromotion {
        promotion: promotion_id(image),
        topics: verified.collect(),
        at_ms: 5,
        notes: vec!["a note".to_owned()],
    }
}

fn complete_now(cluster: &mut Cluster, numbers: &[u128]) -> Result<(), Refused> {
    let complete = complete(&cluster.image(), &topics(numbers));
    change(cluster, complete)
}

fn fail_over(numbers: Option<&[u128]>) -> MirrorChange {
    let topics = numbers.map(topics);
    MirrorChange::FailOver { topics, at_ms: 9 }
}
