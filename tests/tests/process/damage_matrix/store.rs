//! The object store of a case.

use chronik_tests::run_chronik;

use super::case::Topic;
use super::files::wait_until_first_segment_is_gone;
use super::load::Load;
use super::supervised::Supervised;

/// Uploads, backups, their checks and the deletion of objects all happen during a case.
pub(super) const SETTINGS: [(&str, &str); 4] = [
    ("chronik.remote.object.bytes", "262144"),
    ("chronik.backup.interval.ms", "2000"),
    ("chronik.backup.deletion.interval.ms", "5000"),
    ("chronik.backup.retention.ms", "60000"),
];

/// Waits until only the store has the oldest records of the tiered topic.
pub(super) fn wait_until_tiered(cluster: &mut Supervised, load: &Load) {
    if cluster.store.is_some() {
        wait_until_first_segment_is_gone(cluster, &load.topic_name(Topic::Tiered));
    }
}

/// Takes a backup, which must be complete, and verifies its records.
pub(super) fn check_backup(cluster: &Supervised, load: &Load) {
    let Some(store) = &cluster.store else { return };
    let admin = cluster.nodes.admin_addresses();
    let now = [
        "backup",
        "now",
        "--timeout=50s",
        "--output=json",
        "--admin",
        &admin,
    ];
    let backup = run_chronik(&now).json();
    let name = backup["name"].as_str().expect("a backup has a name");
    let flags = store.flags();
    let mut verify = vec!["backup", "verify", name, "--records", "--output=json"];
    verify.extend(flags.iter().map(String::as_str));
    let report = run_chronik(&verify).json();
    let required = load.required_bytes();
    assert!(
        report["bytes"].as_u64() >= Some(required as u64),
        "the backup is too small for values of {required} bytes: {report}"
    );
}
