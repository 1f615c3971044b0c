//! What the web console shows of backups and tiered topics, and to whom.

use chronik_tests::console::{CONSOLE, ConsoleClient};
use chronik_tests::object_store::TestStore;
use chronik_tests::{Cluster, wait_for};
use serde_json::Value;

use super::{QUICK, create_tiered_topic, lines};

/// Everybody may do everything, until a resource has an ACL.
const OPEN_AUTHORIZER: [(&str, &str); 2] = [
    (
        "authorizer.class.name",
        "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
    ),
    ("allow.everyone.if.no.acl.found", "true"),
];

fn wait_for_state(console: &ConsoleClient, state: &str) -> Value {
    wait_for(state, || {
        let backups = console.get("/api/v1/").json()["cluster"]["backups"].take();
        (backups["state"] == state).then_some(backups)
    })
}

/// The API has large numbers as text.
fn number(value: &Value) -> Option<u64> {
    value.as_u64().or_else(|| value.as_str()?.parse().ok())
}

#[test]
fn the_console_shows_backups_and_remote_sizes_to_those_who_may_describe_the_cluster() {
    let store = TestStore::directory();
    let settings = [QUICK, &[CONSOLE], &OPEN_AUTHORIZER].concat();
    let cluster = Cluster::start(1, &store.settings_with(&settings));
    let (node, console) = (&cluster[0], ConsoleClient::new(&cluster[0]));
    wait_for_state(&console, "healthy");
    node.create_topic("plain", 1, 1);
    create_tiered_topic(node, "clicks", 1, 1, &[]);
    node.produce("plain", "a\n");
    node.produce("clicks", &lines(0..3000, 1000));

    let topic =
        |name: &str| console.get(&format!("/api/v1/topic?topic={name}")).json()["topic"].take();
    wait_for("the older records to be only in the store", || {
        let clicks = topic("clicks");
        let (local, remote) = (
            number(&clicks["size_bytes"])?,
            number(&clicks["remote_bytes"])?,
        );
        (remote > 1 << 20 && local < remote / 2).then_some(())
    });
    assert!(
        console
            .get("/topic?topic=clicks")
            .body
            .contains(" remote</span>")
    );
    assert_eq!(topic("plain")["remote_bytes"], Value::Null);
    let backups = wait_for_state(&console, "healthy");
    assert_eq!(
        (&backups["url"], &backups["tiered_topics"]),
        (&store.url().into(), &1.into())
    );
    assert!(number(&backups["last_complete_ms"]).is_some(), "{backups}");
    assert!(number(&backups["last_verified_ms"]).is_some(), "{backups}");
    let page = console.get("/").body;
    assert!(page.contains("Backed up") && page.contains("known to restore began"));

    let away = store.path().with_extension("away");
    std::fs::rename(store.path(), &away).expect("the directory is ours");
    node.produce("plain", "b\n");
    let failing = wait_for_state(&console, "failing");
    let page = console.get("/").body;
    // Every reason of a node has this word, as that of a failed upload has its topic.
    node.create_topic("node", 1, 1);
    let deny = [
        "acl",
        "add",
        "--principal=User:*",
        "--topic=node",
        "--operation=describe",
        "--deny",
    ];
    node.run(&deny).expect_success();
    let hidden = wait_for_state(&console, "failing")["reason"].to_string();
    assert!(
        hidden.contains("a topic that you may not describe"),
        "{hidden}"
    );
    std::fs::rename(&away, store.path()).expect("the directory is ours");
    assert!(
        failing["reason"].as_str().is_some_and(|it| !it.is_empty()),
        "{failing}"
    );
    assert!(page.contains("Backups fail: "), "{page}");

    let acl = [
        "acl",
        "add",
        "--principal",
        "User:other",
        "--cluster",
        "--operation",
        "describe",
    ];
    node.run(&acl).expect_success();
    for path in ["/", "/api/v1/"] {
        let page = console.get(path).body;
        assert!(
            !page.contains(store.url()) && !page.contains("ackup"),
            "{page}"
        );
    }
    assert_eq!(topic("clicks")["remote_bytes"], Value::Null);
}
