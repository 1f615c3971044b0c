use chronik_core::metadata::Outcome;
use chronik_core::metadata::testing::{Cluster, InMemoryMetadata, node};
use proptest::prelude::*;
use uuid::Uuid;

use super::*;
use crate::OFFSETS_TOPIC;

fn without_voters() -> InternalTopic {
    InternalTopic {
        name: OFFSETS_TOPIC,
        partitions: 50,
        replication_setting: "offsets.topic.replication.factor",
        replication_factor: None,
        configs: Vec::new(),
        initial_voters: Vec::new(),
    }
}

fn with_three_voters() -> InternalTopic {
    InternalTopic {
        initial_voters: (0..3).map(NodeId::new).collect(),
        ..without_voters()
    }
}

fn with_replication_factor(replicas: i16) -> InternalTopic {
    InternalTopic {
        replication_factor: Some(replicas),
        ..with_three_voters()
    }
}

fn admit(cluster: &mut Cluster, id: i32, vote: bool) {
    cluster.done(Command::AdmitMember {
        node: NodeId::new(id),
        directory: Uuid::from_u128(id as u128),
        address: String::new(),
        vote,
    });
}

fn new_topic_replicas_of(
    cluster: &Cluster,
    options: &InternalTopic,
    waited: Duration,
) -> Option<usize> {
    new_topic_replicas(&cluster.image(), options, waited).ok()
}

#[test]
fn groups_of_a_starting_cluster_wait_for_its_voters_for_a_while() {
    let mut cluster = Cluster::of(1);
    admit(&mut cluster, 0, true);
    assert_eq!(
        new_topic_replicas_of(&cluster, &with_three_voters(), Duration::ZERO),
        None
    );
    admit(&mut cluster, 1, true);
    cluster.register(node(1), false);
    assert_eq!(
        new_topic_replicas_of(&cluster, &with_three_voters(), Duration::ZERO),
        None
    );
    assert_eq!(
        new_topic_replicas_of(&cluster, &with_three_voters(), VOTERS_TIMEOUT),
        Some(2)
    );
    admit(&mut cluster, 2, true);
    assert_eq!(
        new_topic_replicas_of(&cluster, &with_three_voters(), Duration::ZERO),
        None
    );
    cluster.register(node(2), false);
    assert_eq!(
        new_topic_replicas_of(&cluster, &with_three_voters(), Duration::ZERO),
        Some(3)
    );
}

#[test]
fn groups_do_not_wait_for_nodes_that_do_not_vote() {
    let mut cluster = Cluster::of(1);
    admit(&mut cluster, 0, true);
    let options = without_voters();
    assert_eq!(
        new_topic_replicas_of(&cluster, &options, Duration::ZERO),
        Some(1)
    );
    admit(&mut cluster, 1, false);
    assert_eq!(
        new_topic_replicas_of(&cluster, &options, Duration::ZERO),
        Some(1)
    );
    cluster.register(node(1), false);
    assert_eq!(
        new_topic_replicas_of(&cluster, &options, Duration::ZERO),
        Some(2)
    );
}

#[test]
fn groups_wait_until_there_are_nodes_for_the_replication_factor() {
    let mut cluster = Cluster::of(2);
    let long = 100 * VOTERS_TIMEOUT;
    assert_eq!(
        new_topic_replicas_of(&cluster, &with_replication_factor(3), long),
        None
    );
    assert_eq!(
        new_topic_replicas_of(&cluster, &with_replication_factor(1), Duration::ZERO),
        Some(1)
    );
    cluster.register(node(2), false);
    cluster.register(node(3), false);
    cluster.register(node(4), false);
    for given in [1, 2, 3, 5] {
        let replicas =
            new_topic_replicas_of(&cluster, &with_replication_factor(given), Duration::ZERO);
        assert_eq!(replicas, Some(given as usize));
    }
}

/// A cluster with `nodes` registered nodes, and a topic whose replicas are on the first `on` of
/// them.
fn with_topic(nodes: i32, on: i32, partitions: usize, replicas: usize) -> Cluster {
    let mut cluster = Cluster::of(nodes);
    let registered: Vec<_> = (0..on).map(node).collect();
    let assignment = place(
        registered.iter(),
        &FullDisks::new(),
        partitions,
        replicas,
        7,
    )
    .expect("enough nodes");
    cluster.done(Command::CreateTopic(NewTopic {
        name: OFFSETS_TOPIC.to_owned(),
        id: Cluster::topic_id(1),
        assignment,
        configs: vec![],
    }));
    cluster
}

proptest! {
    #[test]
    fn a_topic_that_was_created_on_too_few_nodes_gets_all_its_replicas_once(
        on in 1..5_i32, more in 0..4_i32, wanted in 1..6_i16, partitions in 1..20_usize,
    ) {
        let (nodes, wanted) = (on + more, wanted as usize);
        let options = with_replication_factor(wanted as i16);
        let mut cluster = with_topic(nodes, on, partitions, wanted.min(on as usize));
        let moves = missing_replicas(&cluster.image(), &FullDisks::new(), &options);
        if wanted <= on as usize || wanted > nodes as usize {
            prop_assert!(moves.is_empty(), "{:?}", moves);
            return Ok(());
        }
        prop_assert_eq!(moves.len(), partitions);
        for one in &moves {
            let distinct: BTreeSet<_> = one.target.iter().collect();
            prop_assert_eq!(distinct.len(), wanted);
            prop_assert_eq!(one.target.len(), wanted);
            let image = cluster.image();
            let partition = image.partition(&one.partition).expect("it exists");
            prop_assert!(partition.replicas.iter().all(|kept| distinct.contains(kept)));
        }
        let begun = cluster.apply(Command::BeginReassignment(moves));
        prop_assert_eq!(begun, Outcome::Partitions(vec![Ok(()); partitions]));
        prop_assert!(missing_replicas(&cluster.image(), &FullDisks::new(), &options).is_empty());
    }

    #[test]
    fn a_topic_whose_replicas_were_reduced_and_spread_keeps_them(nodes in 3..7_i32, replicas in 1..3_usize) {
        let cluster = with_topic(nodes, nodes, 50, replicas);
        prop_assert!(missing_replicas(&cluster.image(), &FullDisks::new(), &with_replication_factor(3)).is_empty());
    }
}

/// The partitions of the offsets topic that are being moved.
fn moving(image: &Arc<Image>) -> Vec<chronik_base::ids::TopicPartition> {
    let topic = image.topic(OFFSETS_TOPIC).expect("it was created");
    let moving = topic.indexed().filter(|(_, it)| it.reassignment.is_some());
    moving.map(|(id, _)| id).collect()
}

/// A cluster of three nodes whose offsets topic has two partitions, both on the first node only.
async fn with_missing_replicas() -> Arc<InMemoryMetadata> {
    let metadata = InMemoryMetadata::new();
    let created = metadata.propose(Command::CreateTopic(NewTopic {
        name: OFFSETS_TOPIC.to_owned(),
        id: Cluster::topic_id(1),
        assignment: vec![vec![NodeId::FIRST]; 2],
        configs: vec![],
    }));
    assert_eq!(created.await.ok(), Some(Outcome::Done));
    for id in 1..3 {
        let registered = metadata.propose(Command::RegisterNode {
            node: node(id),
            acked_may_be_lost: false,
        });
        assert!(registered.await.is_ok());
    }
    metadata
}

/// An ISR often changes while a cluster starts. The metadata plane then refuses to move this
/// partition, and accepts the others.
#[tokio::test(start_paused = true)]
async fn partitions_that_have_just_changed_get_their_replicas_too() {
    let metadata = with_missing_replicas().await;
    let moves = missing_replicas(
        &metadata.image(),
        &FullDisks::new(),
        &with_replication_factor(3),
    );
    let changed = moves[0].partition;
    for command in [
        Command::BeginReassignment(vec![moves[0].clone()]),
        Command::CancelReassignment(vec![changed]),
    ] {
        assert!(metadata.propose(command).await.is_ok());
    }
    assert!(moving(&metadata.image()).is_empty());
    assert!(begin_moves(&*metadata, moves).await.is_ok());
    assert_eq!(moving(&metadata.image()).len(), 2);
}

#[tokio::test(start_paused = true)]
async fn replicas_are_not_added_again_after_an_administrator_has_cancelled_the_reassignment() {
    let metadata = with_missing_replicas().await;
    let options = Arc::new(with_replication_factor(3));
    let task = tokio::spawn(add_missing_replicas(
        metadata.clone(),
        options,
        NodeId::FIRST,
    ));
    let mut images = metadata.subscribe();
    let image = images.wait_for(|image| moving(image).len() == 2).await;
    let begun = moving(&image.expect("the metadata plane runs"));
    let cancelled = metadata.propose(Command::CancelReassignment(begun));
    assert!(cancelled.await.is_ok());
    // The clock is paused, so this returns once the task only waits.
    tokio::time::sleep(2 * RETRY_INTERVAL).await;
    assert!(moving(&metadata.image()).is_empty());
    task.abort();
}

#[test]
fn replicas_are_added_on_nodes_that_are_alive_only() {
    let mut cluster = with_topic(3, 1, 50, 1);
    cluster.fence(2);
    assert!(
        missing_replicas(
            &cluster.image(),
            &FullDisks::new(),
            &with_replication_factor(3)
        )
        .is_empty()
    );
    cluster.unfence(2);
    assert_eq!(
        missing_replicas(
            &cluster.image(),
            &FullDisks::new(),
            &with_replication_factor(3)
        )
        .len(),
        50
    );
}

#[test]
fn groups_are_placed_as_java_hashes_them() {
    // Java returns these for `String.hashCode`: 0, 97, 96354, 3556498, −1106363674 ("length") and 1
    // << 31 (the last group).
    for (group, partition) in [
        ("", 0),
        ("a", 97 % 50),
        ("abc", 96354 % 50),
        ("test", 3_556_498 % 50),
    ] {
        assert_eq!(partition_for(group, 50), partition, "{group}");
    }
    assert_eq!(partition_for("length", 50), 1_106_363_674 % 50);
    assert_eq!(partition_for("polygenelubricants", 50), 0);
}
