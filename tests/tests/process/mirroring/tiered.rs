//! Mirror topics that are tiered.

use chronik_tests::object_store::TestStore;
use chronik_tests::wait_until;
use tempfile::TempDir;

use super::site::Site;
use crate::object_storage::{QUICK, create_tiered_topic, lines, local_bytes};

const TOPIC: &str = "orders";
const LINE_BYTES: usize = 16 << 10;

fn wait_until_only_the_end_is_local(site: &Site) {
    wait_until("local retention", || {
        (site.cluster.nodes()).all(|node| local_bytes(node, TOPIC) < 2 << 20)
    });
}

fn expect_records(site: &Site, expected: &str) {
    let read = site.cluster[0].consume_all(TOPIC);
    let numbers = read.lines().filter_map(|line| line.split(' ').next());
    assert!(read == expected, "{:?}", numbers.collect::<Vec<_>>());
}

#[test]
fn mirror_rule_8_a_tiered_topic_with_uploaded_divergent_records_is_copied_again() {
    let store = TestStore::directory();
    let settings = store.settings_with(QUICK);
    let mut east = Site::start_with("east", 3, |node| node.set_all(&settings));
    let west = Site::start("west", 1);
    let [copied, lost, after] = [0..200, 200..400, 400..600].map(|it| lines(it, LINE_BYTES));
    create_tiered_topic(&east.cluster[0], TOPIC, 1, 3, &[]);
    east.cluster[0].produce(TOPIC, &copied);
    west.copy(&east, "");
    west.mirror("failover", "--all --yes").expect_success();
    wait_until("west to take a write", || {
        west.run(&format!("produce {TOPIC}"), "first\n").code == 0
    });
    west.cluster[0].produce(TOPIC, &after);
    east.cluster[0].produce(TOPIC, &lost);
    wait_until_only_the_end_is_local(&east);

    east.point_at(&west, "");
    let diverged = east.mirror("create", "--topics .* --fail-back --wait --timeout 1m");
    assert!(diverged.stderr.contains("has failed"), "{diverged:?}");
    let listed = east.mirror("recover", "");
    assert!(listed.stderr.contains("--copy-again"), "{listed:?}");
    let dir = TempDir::new().unwrap();
    let flags = format!("--truncate --yes --save-to {}", dir.path().display());
    let refused = east.mirror("recover", &flags);
    assert!(
        refused.code == 1 && refused.stderr.contains("--copy-again"),
        "{refused:?}"
    );
    expect_records(&east, &format!("{copied}{lost}"));

    let recovered = east.mirror("recover", &format!("{flags} --copy-again"));
    assert!(recovered.expect_success().contains("saved 200 records"));
    east.catch_up();
    east.cluster.wait_until_in_sync(0, TOPIC);
    wait_until_only_the_end_is_local(&east);
    let expected = format!("{copied}first\n{after}");
    expect_records(&east, &expected);
    for node in 0..3 {
        east.cluster.restart(node);
    }
    expect_records(&east, &expected);

    // The topic has kept its id, so the roles can be swapped again.
    west.point_at(&east, "");
    let flags = format!("--all --source-grpc {}", west.cluster.admin_addresses());
    east.mirror("reverse", &flags).expect_success();
}
