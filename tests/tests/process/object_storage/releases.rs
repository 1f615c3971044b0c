//! Backups and tiered segments that earlier releases have written.

use std::path::Path;

use chronik_tests::clients::create_transactional_producer;
use chronik_tests::object_store::TestStore;
use chronik_tests::{Cluster, Node, Release, WAIT_TIMEOUT, test_releases_since, wait_until};
use rdkafka::producer::{FutureRecord, Producer};

use super::backups::on_store;
use super::restore::{
    FEW_OFFSET_PARTITIONS, LATEST, READ_ONLY, TAKE_OVER, back_up, builder, define_everything,
    definitions, group_offsets, produce_with_keys, records, run,
};
use super::{QUICK, create_tiered_topic, lines, local_bytes};

/// What consumers get: the records of each topic, and the offsets of the group.
fn contents(node: &Node) -> ([Vec<String>; 3], Vec<(i64, i64)>) {
    let topics = ["orders", "prices", "tiered"].map(|topic| records(node, topic));
    (topics, group_offsets(node, "billing"))
}

fn write_transactions(cluster: &Cluster, topic: &str) {
    let producer = create_transactional_producer(cluster, "shop");
    for value in ["aborted", "committed"] {
        producer.begin_transaction().unwrap();
        let record = FutureRecord::to(topic).key("transaction").payload(value);
        // The end of the transaction reports errors.
        assert!(producer.send_result(record).is_ok());
        producer.flush(WAIT_TIMEOUT).unwrap();
        match value {
            "aborted" => producer.abort_transaction(WAIT_TIMEOUT).unwrap(),
            _ => producer.commit_transaction(WAIT_TIMEOUT).unwrap(),
        }
    }
}

fn wait_until_tiered(cluster: &Cluster) {
    wait_until("the old segments to leave the disks", || {
        cluster
            .nodes()
            .all(|it| local_bytes(it, "tiered") < 2 << 20)
    });
}

/// Three nodes of a release, with a backup. Most of the topic `tiered` is only in the store.
fn start_release(earlier: &Path, store: &TestStore) -> Cluster {
    let mut cluster = Cluster::build(3, |_, node| {
        node.set_all(&store.settings_with(QUICK))
            .set_all(&[FEW_OFFSET_PARTITIONS])
    });
    for id in 0..3 {
        cluster[id].change_binary(Some(earlier.to_owned()));
    }
    cluster.start_all();
    let node = &cluster[0];
    define_everything(node);
    create_tiered_topic(node, "tiered", 1, 3, &[]);
    for topic in ["orders", "tiered"] {
        write_transactions(&cluster, topic);
    }
    produce_with_keys(node, "orders", &lines(0..2000, 100));
    produce_with_keys(node, "prices", &lines(0..100, 100));
    node.produce("tiered", &lines(0..400, 10_000));
    run(node, "group reset billing -t orders --to-latest");
    wait_until_tiered(&cluster);
    back_up(node);
    let counts = contents(node).0.map(|records| records.len());
    assert_eq!(counts, [2001, 100, 401]);
    cluster
}

/// Gives one node after the other this binary, which must not change the contents. `None` is the one under test.
fn replace_all(cluster: &mut Cluster, binary: Option<&Path>) {
    let written = contents(&cluster[0]);
    for id in 0..3 {
        cluster[id].change_binary(binary.map(Path::to_owned));
        cluster.restart(id);
        for topic in ["orders", "prices", "tiered"] {
            cluster.wait_until_in_sync(id, topic);
        }
        assert!(contents(&cluster[id]) == written, "after node {id}");
    }
}

/// Adds records, of which the tiered ones leave the disks, and backs them up.
fn write_more(cluster: &Cluster) {
    produce_with_keys(&cluster[0], "orders", &lines(2000..2500, 100));
    cluster[0].produce("tiered", &lines(400..700, 10_000));
    wait_until_tiered(cluster);
    back_up(&cluster[0]);
}

/// Restores the latest backup with this binary, after [`write_more`].
fn assert_backup_is_complete(cluster: &Cluster, store: &TestStore, binary: Option<&Path>) {
    let mut restored = builder(store, &[LATEST, READ_ONLY, ("cluster_id", "restored")]).build();
    restored.change_binary(binary.map(Path::to_owned));
    restored.start();
    let found = contents(&restored);
    assert_eq!(found.0.each_ref().map(Vec::len), [2501, 100, 701]);
    assert!(found == contents(&cluster[0]));
}

test_releases_since!(V0_3Preview, a_backup_is_restored);
fn a_backup_is_restored(release: Release, earlier: &Path) {
    let store = TestStore::directory();
    let source = start_release(earlier, &store);
    let (defined, written) = (definitions(&source[0]), contents(&source[0]));
    drop(source);
    on_store(&store, &["verify", "latest", "--records"]).expect_success();

    let mut settings = store.settings_with(QUICK);
    settings.extend([LATEST, TAKE_OVER, ("cluster_id", "restored")]);
    if release == Release::V0_3Preview {
        // Its backups lack the nodes' defaults for topics.
        settings.push(("log.retention.hours", "168"));
    }
    let restored = Cluster::start(3, &settings);
    restored.wait_until_in_sync(0, "orders");
    assert_eq!(definitions(&restored[1]), defined);
    assert!(contents(&restored[2]) == written);
}

test_releases_since!(
    V0_3Preview,
    after_an_upgrade_backups_build_on_the_old_objects
);
fn after_an_upgrade_backups_build_on_the_old_objects(_: Release, earlier: &Path) {
    let store = TestStore::directory();
    let mut cluster = start_release(earlier, &store);
    replace_all(&mut cluster, None);
    cluster.administer(&["upgrade"]).expect_success();
    write_more(&cluster);
    assert_backup_is_complete(&cluster, &store, None);
}

test_releases_since!(
    V0_3Preview,
    after_a_rollback_the_release_reads_the_new_objects
);
fn after_a_rollback_the_release_reads_the_new_objects(_: Release, earlier: &Path) {
    let store = TestStore::directory();
    let mut cluster = start_release(earlier, &store);
    replace_all(&mut cluster, None);
    write_more(&cluster);
    replace_all(&mut cluster, Some(earlier));
    back_up(&cluster[0]);
    assert_backup_is_complete(&cluster, &store, Some(earlier));
}
