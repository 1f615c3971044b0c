//! An action changes what its dialog has shown, and nothing else.

use chronik_tests::clients::create_transactional_producer;
use chronik_tests::console::{CONSOLE, ConsoleClient};
use chronik_tests::{Node, WAIT_TIMEOUT};
use rdkafka::producer::{FutureRecord, Producer};
use serde_json::json;

const SETTINGS: [(&str, &str); 3] = [
    CONSOLE,
    ("offsets.topic.num.partitions", "1"),
    ("transaction.state.log.num.partitions", "1"),
];

#[test]
fn abort_spares_a_transaction_that_began_after_its_dialog_was_opened() {
    let node = Node::start_with(&SETTINGS);
    node.create_topic("t", 1, 1);
    let (console, producer) = (
        ConsoleClient::new(&node),
        create_transactional_producer(&node, "app"),
    );
    // Returns the form of the dialog.
    let begin = |value: &str| {
        producer.begin_transaction().expect("none is open");
        let record = FutureRecord::<str, str>::to("t").payload(value);
        drop(producer.send_result(record).expect("the queue has room"));
        producer.flush(WAIT_TIMEOUT).expect("it is written");
        let page = console.get("/transaction/abort?id=app").body;
        let rest = page
            .split_once(r#"name="started_at_ms" value=""#)
            .unwrap_or_default()
            .1;
        format!("id=app&started_at_ms={}", rest.split('"').next().unwrap())
    };
    let stale = begin("first");
    producer.commit_transaction(WAIT_TIMEOUT).unwrap();
    begin("second");
    let refused = console.post("/api/v1/transaction/abort", &stale);
    assert!(
        refused.status == 400 && refused.body.contains("has ended"),
        "{refused:?}"
    );
    let download = |query: &str| console.get(&format!("/api/v1/records/download?topic=t{query}"));
    assert!(download("").body.contains("a transaction is open"));
    producer.commit_transaction(WAIT_TIMEOUT).unwrap();

    let aborted = console.post("/api/v1/transaction/abort", &begin("third"));
    assert_eq!(aborted.status, 200, "{aborted:?}");
    assert!(producer.commit_transaction(WAIT_TIMEOUT).is_err());
    assert_eq!(node.consume_all("t"), "first\nsecond\n");
    let records = |query| download(query).body.lines().count();
    assert_eq!([records(""), records("&committed=false")], [2, 3]);
}

#[test]
fn a_reset_of_all_topics_covers_the_partitions_without_an_offset() {
    let node = Node::start_with(&SETTINGS);
    node.create_topic("t", 2, 1);
    let run = |command: &str| {
        node.run(&Vec::from_iter(command.split(' ')))
            .expect_success()
    };
    let export = |group: &str| run(&format!("group reset {group} --to-current --export"));
    for group in ["console", "command"] {
        run(&format!("group reset {group} -t t:1 --to-latest"));
        assert_eq!(export(group), "t,1,0\n");
    }
    let reset =
        ConsoleClient::new(&node).post("/api/v1/group/reset", "group=console&to=time&at=1h");
    assert_eq!(reset.status, 200, "{reset:?}");
    run("group reset command --by-duration 1h");
    assert_eq!(
        [export("console"), export("command")],
        ["t,0,0\nt,1,0\n"; 2]
    );
}

#[test]
fn the_live_view_shows_the_records_of_a_topic_that_was_created_again() {
    let node = Node::start_with(&SETTINGS);
    node.produce("t", "a\nb\nc\n");
    let (console, live) = (
        ConsoleClient::new(&node),
        "/api/v1/records?topic=t&from=live",
    );
    let first = console.get(live).json();
    node.run(&["topic", "delete", "t"]).expect_success();
    node.produce("t", "x\n");
    let cursor = first["cursor"].as_str().expect("a live view has no end");
    let update = console.get(&format!("{live}&cursor={cursor}")).json();
    assert_eq!(update["records"][0]["offset"], json!("0"), "{update}");
}
