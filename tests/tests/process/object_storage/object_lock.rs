//! Backup, expiry and restore on buckets with Object Lock.

use chronik_tests::object_store::{LockedBucket, Version};
use chronik_tests::secured::as_operator;
use chronik_tests::{CommandOutput, Node, run_chronik, wait_for, wait_until};
use serde_json::Value;

use super::restore::{LATEST, TAKE_OVER, back_up, produce_with_keys, records};
use super::{QUICK, lines};

fn status(node: &Node) -> Value {
    as_operator(node, "cluster status --output json", "").json()["object_storage"].take()
}

fn verify(bucket: &LockedBucket) -> CommandOutput {
    let settings = bucket.settings_with(&[]).into_iter();
    let flags: Vec<_> = settings
        .map(|(name, value)| format!("--set={name}={value}"))
        .collect();
    let mut arguments = vec!["backup", "verify", "--records"];
    arguments.extend(flags.iter().map(String::as_str));
    run_chronik(&arguments)
}

fn back_up_expire_and_restore(bucket: &LockedBucket) {
    let settings = [QUICK, &[("chronik.backup.retention.ms", "1500")]].concat();
    let mut node = Node::start_with(&bucket.settings_with(&settings));
    node.create_topic("doomed", 1, 1);
    node.produce("doomed", "a\n");
    let first_key = |prefix: &str| bucket.versions(prefix).into_iter().next().map(|it| it.key);
    let expiring = ["logs/", "backups/"].map(|prefix| wait_for(prefix, || first_key(prefix)));
    node.create_topic("large", 1, 1);
    node.produce("large", &lines(0..1000, 1000));
    node.create_topic("many", 100, 1);
    produce_with_keys(&node, "many", &lines(0..1000, 20));
    let many = records(&node, "many");
    node.run(&["topic", "delete", "doomed"]).expect_success();
    back_up(&node);

    for key in &expiring {
        let versions = wait_for("the expiry of an object", || {
            Some(bucket.versions(key)).filter(|all| all.iter().any(|it| it.is_delete_marker))
        });
        let locked = Version {
            key: key.clone(),
            is_delete_marker: false,
        };
        assert_eq!(versions[0], locked);
    }
    wait_until("healthy backups", || status(&node)["health"] == "healthy");
    node.stop();
    verify(bucket).expect_success();

    // Somebody deletes all records. The lock keeps them.
    let versions = bucket.versions("logs/");
    let is_hidden = |key: &str| {
        versions
            .iter()
            .any(|it| it.key == key && it.is_delete_marker)
    };
    let mut deleted: Vec<&str> = versions.iter().map(|it| it.key.as_str()).collect();
    deleted.retain(|key| !is_hidden(key));
    for key in &deleted {
        bucket.delete(key);
    }
    assert_eq!(verify(bucket).code, 1);
    for key in &deleted {
        bucket.remove_delete_marker(key);
    }

    let restore = [LATEST, TAKE_OVER, ("cluster_id", "restored")];
    let restored = Node::start_with(&bucket.settings_with(&restore));
    wait_until("the partitions to load", || {
        status(&restored)["recovering_partitions"] == 0
    });
    assert_eq!(restored.consume_all("large"), lines(0..1000, 1000));
    assert_eq!(records(&restored, "many"), many);
    back_up(&restored);
}

#[test]
fn backups_are_taken_expire_and_restore_on_a_mock_of_s3_with_object_lock() {
    back_up_expire_and_restore(&LockedBucket::mock());
}

#[test]
#[ignore = "needs MinIO: make minio-test"]
fn backups_are_taken_expire_and_restore_on_minio_with_object_lock() {
    back_up_expire_and_restore(&LockedBucket::minio());
}

#[test]
fn a_bucket_with_object_lock_refuses_a_node_that_sends_no_checksum() {
    let bucket = LockedBucket::mock();
    let node = Node::start_with(&bucket.settings_with(&[("chronik.remote.checksum", "none")]));
    wait_until("the status to name the cause", || {
        status(&node)
            .to_string()
            .contains("Object Lock needs a checksum")
    });
    assert!(bucket.versions("").is_empty());
}
