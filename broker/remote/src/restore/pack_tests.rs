//! Restores of backups whose newest records and manifests are in packs (rule 27).

use std::sync::Arc;

use chronik_base::io::rng::Rng;
use chronik_config::RestoreMode;
use chronik_core::metadata::testing::{Cluster, ids};
use chronik_core::metadata::{Command, MetadataPlane as _, NewTopic};
use chronik_core::stream::Partition;
use uuid::Uuid;

use super::{BackedUpTopic, ReclaimRequest, RestoreRequest, first_image, reclaim};
use crate::backup::{self, VerifyDepth};
use crate::keys;
use crate::ownership::NotOwner;
use crate::store::sim::SimStore;
use crate::test_cluster::{QUICK, TestCluster};
use crate::test_leader::{LeaderSetup, append_to_all, local, pass};

const PARTITIONS: usize = 3;

fn partitions(cluster: &TestCluster, topic: &str) -> [Arc<Partition>; PARTITIONS] {
    let all = &cluster.leader.node.partitions;
    std::array::from_fn(|index| all.by_name(topic, index as i32).unwrap())
}

fn contents(cluster: &TestCluster, topic: &str) -> [Vec<u8>; PARTITIONS] {
    partitions(cluster, topic).map(|it| local(&it).0)
}

/// Each partition of topic `t` has an object of its own, and a part of one pack, whose key is returned.
async fn start() -> (TestCluster, String) {
    let cluster = TestCluster::start(LeaderSetup::packed(), QUICK).await;
    cluster.leader.node.create("t", PARTITIONS);
    let mut earlier = Vec::new();
    for count in [5, 1] {
        // An upload may begin before all five batches are flushed, and leave the rest to a pack.
        earlier = cluster.leader.bucket.keys(keys::PACKS);
        append_to_all(&partitions(&cluster, "t"), count).await;
        cluster.assert_backs_up(&partitions(&cluster, "t")).await;
    }
    let mut packs = cluster.leader.bucket.keys(keys::PACKS);
    packs.retain(|it| !earlier.contains(it));
    assert_eq!(packs.len(), 1);
    (cluster, packs.remove(0))
}

#[tokio::test(start_paused = true)]
async fn rule_21_a_copy_has_the_packs_or_goes_on_naming_them_until_the_source_is_repaired() {
    let (cluster, key) = start().await;
    let source = cluster.leader.bucket.snapshot();
    let pack = source.object(&key).unwrap();
    let mut damaged = pack.to_vec();
    damaged[70] ^= 1;
    let request = RestoreRequest {
        source: Some(source.store()),
        ..RestoreRequest::of_latest(RestoreMode::TakeOverIfUnused)
    };
    let problems_of_copy = async |target: &SimStore| {
        let (store, rng) = (target.store(), Rng::seeded(target.changes().len() as u64));
        let image = first_image(&store, &request, &rng).await.unwrap();
        let id = image.timeline_claim().unwrap().restored_from.unwrap();
        let backup = backup::read(&store, id).await.unwrap();
        let verified = backup::verify(&store, &backup, VerifyDepth::Everything, |_| ()).await;
        let problems = verified.unwrap().problems.into_iter();
        problems.map(|it| it.key).collect::<Vec<_>>()
    };
    let short = pack[..pack.len() / 2].to_vec();
    for (harmed, lost) in [
        (None, PARTITIONS),
        (Some(short), PARTITIONS),
        (Some(damaged), 1),
    ] {
        let target = SimStore::new(2);
        source.remove(&key);
        if let Some(bytes) = harmed {
            source.insert(&key, bytes.into());
        }
        assert_eq!(problems_of_copy(&target).await, vec![key.clone(); lost]);

        source.insert(&key, pack.clone());
        assert_eq!(problems_of_copy(&target).await, [""; 0]);
        // The backup does not need an earlier pack, if `start` has left one.
        let mut needed = source.keys(keys::LOGS);
        needed.retain(|it| *it == key || !it.starts_with(keys::PACKS));
        assert_eq!(target.keys(keys::LOGS), needed);
        for key in target.keys(keys::LOGS) {
            assert_eq!(target.object(&key), source.object(&key));
        }
    }
    assert_eq!(source.changes(), []);
}

#[tokio::test(start_paused = true)]
async fn rule_23_the_pack_of_a_deleted_topic_stays_until_the_topic_is_restored() {
    let (cluster, key) = start().await;
    let (leader, expected) = (&cluster.leader, contents(&cluster, "t"));
    let image = leader.node.plane.image();
    let found = BackedUpTopic::find(&leader.bucket.store(), &image, "t", None).await;
    let found = found.unwrap();
    leader.node.command(Command::DeleteTopic(found.topic.id));
    // The leaders can't copy meanwhile, but the controller lets the backup expire, and deletes.
    let owner = leader.ownership.send_replace(Err(NotOwner::Unchecked));
    leader
        .node
        .command(Command::Restore(found.command(NewTopic {
            name: "again".to_owned(),
            id: Cluster::topic_id(9999),
            assignment: vec![ids(&[0]); PARTITIONS],
            configs: Vec::new(),
        })));
    pass(QUICK.retention * 4).await;
    assert!(leader.node.plane.image().has_origins());
    assert!(leader.bucket.object(&key).is_some());

    leader.ownership.send_modify(|it| *it = owner);
    pass(QUICK.retention * 4).await;
    assert_eq!(contents(&cluster, "again"), expected);
    assert_eq!(leader.bucket.object(&key), None);
    cluster
        .assert_backs_up(&partitions(&cluster, "again"))
        .await;
}

#[tokio::test(start_paused = true)]
async fn rule_21_the_packs_of_a_cluster_that_took_its_prefix_back_stay_while_it_needs_them() {
    let (cluster, key) = start().await;
    let leader = &cluster.leader;
    let takeover = RestoreRequest::of_latest(RestoreMode::TakeOver);
    first_image(&leader.bucket.store(), &takeover, &Rng::seeded(2))
        .await
        .unwrap();
    let request = ReclaimRequest {
        force: true,
        accept_loss: false,
    };
    let timeline = reclaim(cluster.backups.context(), request, Uuid::from_u128(3)).await;
    let timeline = timeline.unwrap();
    leader.ownership.send_modify(|it| *it = Ok(timeline));
    pass(QUICK.retention * 4).await;
    assert!(leader.bucket.object(&key).is_some());
    cluster.assert_backs_up(&partitions(&cluster, "t")).await;

    append_to_all(&partitions(&cluster, "t"), 1).await;
    cluster.assert_backs_up(&partitions(&cluster, "t")).await;
    pass(QUICK.retention * 4).await;
    assert_eq!(leader.bucket.object(&key), None);
    cluster.assert_backs_up(&partitions(&cluster, "t")).await;
}
