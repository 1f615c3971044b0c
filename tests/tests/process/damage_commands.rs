//! The commands that show, look for and give up damage: `cluster status`, `cluster scrub`,
//! `cluster accept-loss` and `verify`.

use std::collections::BTreeMap;
use std::fs::{self, OpenOptions};
use std::os::unix::fs::FileExt as _;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::SystemTime;

use chronik_tests::command::{CommandOutput, chronik_binary, remove_test_variables};
use chronik_tests::console::{CONSOLE, ConsoleClient};
use chronik_tests::{Cluster, Node, run_chronik, wait_for, wait_until};
use serde_json::{Value, json};

const SEGMENT: &str = "wal/t/0/00000000000000000000.log";
/// So that only the commands find damage.
const NO_SCRUBBING: (&str, &str) = ("chronik.scrub.bytes.per.second", "0");

/// Each record gets a batch of its own.
fn produce_three_records(node: &Node) {
    for record in ["first\n", "second\n", "third\n"] {
        node.produce("t", record);
    }
}

/// Its records are in the segment, and no longer only in the journal.
fn restarted_node_with_three_records(settings: &[(&str, &str)]) -> Node {
    let mut node = Node::start_with(&[settings, &[NO_SCRUBBING]].concat());
    produce_three_records(&node);
    node.stop();
    node.start();
    node
}

fn flip_bit(path: &Path, position: usize) {
    let byte = fs::read(path).unwrap()[position] ^ 1;
    let file = OpenOptions::new().write(true).open(path).unwrap();
    file.write_all_at(&[byte], position as u64).unwrap();
}

/// Damages the record at offset 1.
fn damage_second_record(data_dir: &Path) {
    let path = data_dir.join(SEGMENT);
    let segment = fs::read(&path).unwrap();
    let position = segment.windows(6).position(|it| it == b"second");
    flip_bit(&path, position.expect("the segment has the record"));
}

fn administer(node: &Node, arguments: &[&str]) -> CommandOutput {
    run_chronik(&[&["cluster"], arguments, &["--admin", &node.grpc_address()]].concat())
}

fn status(node: &Node) -> Value {
    administer(node, &["status", "--output=json"]).json()
}

fn second_record(node: usize, state: &str) -> Value {
    json!([{"topic": "t", "partition": 0, "node": node, "state": state, "offsets": [{"first": 1, "last": 1}]}])
}

#[track_caller]
fn assert_fails(output: &CommandOutput, code: i32, why: &str) {
    assert_eq!(output.code, code, "{output:?}");
    assert!(output.stderr.contains(why), "{output:?}");
}

#[test]
fn a_record_without_an_intact_copy_is_named_everywhere_until_its_loss_is_accepted() {
    let node = restarted_node_with_three_records(&[CONSOLE]);
    let scrubbed = administer(&node, &["scrub"]).expect_success();
    assert!(scrubbed.ends_with(": no damage\n"), "{scrubbed}");
    let accept = |flags: &[&str]| administer(&node, &[&["accept-loss", "t:0"], flags].concat());
    assert_fails(&accept(&["--yes", "--force"]), 1, "known to be damaged");

    damage_second_record(node.data_dir());
    let scrubbed = administer(&node, &["scrub", "--output=json"]);
    assert_fails(&scrubbed, 1, "damage is left in 1 replica");
    let reports: Value = serde_json::from_str(&scrubbed.stdout).unwrap();
    let expected = second_record(0, "no intact copy");
    assert_eq!(reports[0]["damage"], expected, "{reports}");
    assert_eq!(status(&node)["damage"], expected);
    assert_eq!(status(&node)["unhealthy"][0]["health"], "no intact copy");
    let text = administer(&node, &["status"]).expect_success();
    for line in [
        "partitions: 1 without an intact copy of some records",
        "t      0          0     no intact copy  1",
        "if you have a copy of the data directory, follow \"Restoring a segment from a copy\" in the manual",
        "otherwise `chronik cluster accept-loss t:0` gives up the records that have no intact copy",
    ] {
        assert!(text.lines().any(|it| it == line), "{text}");
    }
    let metrics = node.metrics();
    for line in [
        "chronik_damaged_replicas 1",
        "chronik_partitions_without_intact_copy 1",
        "chronik_log_holes_found_total 1",
        r#"chronik_replica_damage{topic="t",partition="0",node="0",state="no_intact_copy",offsets="1"} 1"#,
    ] {
        let is_line = |it: &str| it.trim_end_matches(".0") == line;
        assert!(metrics.lines().any(is_line), "{line}: {metrics}");
    }
    let console = ConsoleClient::new(&node);
    let replication = console.get("/api/v1/replication").json();
    assert_eq!(
        replication["cluster"]["damage"][0]["offsets"],
        json!([["1", "1"]])
    );
    assert!(console.get("/replication").body.contains("no intact copy"));
    for page in ["/replication", "/topics", "/topic?topic=t"] {
        assert!(console.get(page).body.contains("No intact copy"), "{page}");
    }
    assert!(console.get("/").body.contains("1 partition is damaged"));

    let consumed = node.run(&["consume", "t", "--from-beginning", "--exit-at-end"]);
    assert_eq!((consumed.code, &*consumed.stdout), (1, "first\n"));
    let rest = [
        "consume",
        "t",
        "--partition=0",
        "--offset=2",
        "--exit-at-end",
    ];
    assert_eq!(node.run(&rest).expect_success(), "third\n");

    let plan = accept(&["--dry-run"]).expect_success();
    assert!(plan.contains("node 0 gives up the offsets 1,"), "{plan}");
    let unconfirmed = accept(&[]);
    assert_fails(&unconfirmed, 2, "--yes");
    assert_eq!(unconfirmed.stdout, plan);
    assert_eq!(status(&node)["damage"], expected);

    assert!(accept(&["--yes"]).expect_success().starts_with(&plan));
    wait_until("the end of the damage", || status(&node)["damaged"] == 0);
    assert_eq!(node.consume_all("t"), "first\nthird\n");
    administer(&node, &["scrub"]).expect_success();
    wait_until("the line of the audit log", || {
        let lines = node.log_lines_containing("requested the acceptance of a loss");
        lines.len() == 1
    });
}

/// Three topics with two partitions each, whose oldest segments are deleted by hand. Each partition had the
/// records `old` and `new`, in a segment each.
fn node_without_oldest_segments(topics: [&str; 3]) -> Node {
    let mut node = Node::start_with(&[NO_SCRUBBING]);
    let old = format!("old{}\n", "-".repeat(600_000));
    let new = old.replace("old", "new");
    for topic in topics {
        let create = [
            "topic",
            "create",
            topic,
            "--partitions=2",
            "--config=segment.bytes=1048576",
        ];
        node.run(&create).expect_success();
        for partition in ["--partition=0", "--partition=1"] {
            for record in [&old, &new] {
                let produce = ["produce", topic, partition, "--compression=none"];
                node.run_with_input(&produce, record).expect_success();
            }
        }
    }
    node.stop();
    for topic in topics {
        for partition in 0..2 {
            let segment = SEGMENT.replace("t/0", &format!("{topic}/{partition}"));
            fs::remove_file(node.data_dir().join(segment)).unwrap();
        }
    }
    node.start();
    node
}

#[test]
fn segments_that_were_deleted_by_hand_are_given_up_for_a_topic_or_for_all() {
    let node = node_without_oldest_segments(["a", "b", "c"]);
    let accept = |arguments: &[&str]| administer(&node, &[&["accept-loss"], arguments].concat());
    let wait_for_damage = |partitions: u64| {
        wait_until("the number of damaged partitions", || {
            let status = status(&node);
            status["damaged"] == partitions && status["without_intact_copy"] == partitions
        });
    };
    let assert_advice = |scope: &str| {
        let text = administer(&node, &["status"]).expect_success();
        assert!(
            text.contains(&format!("accept-loss {scope}` gives up")),
            "{text}"
        );
    };
    wait_for_damage(6);
    let consumed = node.run(&["consume", "a", "--from-beginning", "--exit-at-end"]);
    assert_eq!((consumed.code, &*consumed.stdout), (1, ""));

    let plan = accept(&["a", "--dry-run"]).expect_success();
    let partitions: Vec<_> = plan
        .lines()
        .filter(|it| it.starts_with("partition"))
        .collect();
    assert_eq!(partitions, ["partition a:0", "partition a:1"]);
    let unconfirmed = accept(&["a"]);
    assert_fails(
        &unconfirmed,
        2,
        "of 2 partitions for good; confirm it with --yes",
    );
    assert_eq!(unconfirmed.stdout, plan);
    assert_fails(&accept(&["--yes"]), 2, "required");
    assert_fails(&accept(&["a", "--all", "--yes"]), 2, "cannot be used with");
    assert_fails(&accept(&["d", "--yes"]), 1, "there is no topic d");
    assert_eq!(status(&node)["without_intact_copy"], 6);

    let accepted = accept(&["a", "--yes"]).expect_success();
    assert_eq!(
        accepted,
        format!("{plan}accepted the loss in a:0\naccepted the loss in a:1\n")
    );
    wait_for_damage(4);
    assert_advice("--all");
    assert_fails(&accept(&["a", "--yes"]), 1, "nothing to give up");
    accept(&["b", "--yes"]).expect_success();
    wait_for_damage(2);
    assert_advice("c");

    let result = accept(&["--all", "--yes", "--output=json"]).json();
    assert_eq!(result["left_out"], json!([]));
    assert_eq!(result["losses"][1]["accepted"], true, "{result}");
    wait_for_damage(0);
    for topic in ["a", "b", "c"] {
        assert_eq!(node.consume_all(topic).replace('-', ""), "new\nnew\n");
    }
}

/// Topic `t` has its replicas on the nodes 0 and 1, and their records are in the segments.
fn cluster_with_two_replicas() -> Cluster {
    let mut cluster = Cluster::start(3, &[NO_SCRUBBING]);
    cluster[0].create_topic("t", 1, 2);
    cluster.start_reassignment(&[("t", 0, &[0, 1])]);
    cluster.wait_for_partitions(0, "t", "the new replicas to be in sync", |it| {
        it.replicas == [0, 1] && it.in_sync.len() == 2
    });
    produce_three_records(&cluster[0]);
    for node in [0, 1] {
        cluster[node].stop();
        cluster[node].start();
        cluster.wait_until_in_sync(node, "t");
    }
    cluster
}

#[test]
fn a_scrub_of_all_nodes_succeeds_if_what_it_finds_is_repaired() {
    let mut cluster = cluster_with_two_replicas();
    damage_second_record(cluster[1].data_dir());
    let scrubbed = administer(&cluster[0], &["scrub", "1"]).expect_success();
    let repaired = ": found and repaired 1 damaged part\n";
    assert!(scrubbed.ends_with(repaired), "{scrubbed}");
    for node in 0..3 {
        assert_eq!(status(&cluster[node])["damage"], json!([]), "node {node}");
    }
    // Node 0 compares its batches with those of node 1, and could make it find a flipped bit before its
    // own pass begins. Only that pass finds that an open file is deleted.
    fs::remove_file(cluster[1].data_dir().join(SEGMENT)).unwrap();
    let scrubbed = administer(&cluster[0], &["scrub"]).expect_success();
    let outcomes = scrubbed.lines().filter_map(|it| it.rsplit(": ").next());
    assert_eq!(
        outcomes.collect::<Vec<_>>(),
        [
            "no damage",
            "found and repaired 1 damaged part",
            "no damage"
        ]
    );
    assert_fails(&administer(&cluster[0], &["scrub", "7"]), 1, "no node 7");
    cluster.stop_and_compare_replicas("t");
}

#[test]
fn only_force_gives_up_a_record_that_an_absent_replica_may_have() {
    let mut cluster = cluster_with_two_replicas();
    cluster[1].stop();
    let node = &cluster[0];
    damage_second_record(node.data_dir());
    let scrubbed = administer(node, &["scrub"]);
    assert_fails(
        &scrubbed,
        1,
        "damage is left in 1 replica; could not check all of 1 node",
    );
    wait_until("the damage and the absent node in the status", || {
        let status = status(node);
        status["damage"] == second_record(0, "being repaired")
            && status["nodes"][1]["fenced"] == true
    });
    assert_eq!(status(node)["without_intact_copy"], 0);
    let refused = administer(node, &["accept-loss", "t:0", "--yes"]);
    assert_fails(&refused, 1, "the replica on node 1 is not available");
    for scope in ["t", "--all"] {
        let refused = administer(node, &["accept-loss", scope, "--yes"]);
        assert_fails(&refused, 1, "left out 1 damaged partition");
        let reason = "left out t:0: a repair may still succeed: the replica on node 1";
        assert!(refused.stdout.starts_with(reason), "{refused:?}");
    }
    administer(node, &["accept-loss", "t:0", "--yes", "--force"]).expect_success();
    wait_until("the end of the damage", || status(node)["damaged"] == 0);
    assert_eq!(node.consume_all("t"), "first\nthird\n");
}

/// A scrub that would take hours. It is killed when it is dropped.
struct SlowScrub(Child);

impl SlowScrub {
    /// Returns when the node has checked its only log, and pauses.
    fn start(node: &Node) -> Self {
        let scrubbed = || {
            let metrics = node.metrics();
            let mut lines = metrics.lines();
            let line = lines.find(|it| it.starts_with("chronik_log_scrubbed_bytes_total"));
            line.map(str::to_owned)
        };
        let before = scrubbed();
        let mut command = Command::new(chronik_binary());
        remove_test_variables(&mut command);
        command.args(["cluster", "scrub", "--throttle=1", "--admin"]);
        let command = command.arg(node.grpc_address()).stdout(Stdio::null());
        let scrub = Self(command.stderr(Stdio::null()).spawn().unwrap());
        wait_until("the beginning of the scrub", || scrubbed() != before);
        scrub
    }
}

impl Drop for SlowScrub {
    fn drop(&mut self) {
        self.0.kill().unwrap();
        self.0.wait().unwrap();
    }
}

#[test]
fn a_node_runs_one_scrub_at_a_time_which_ends_with_its_caller_or_the_node() {
    let mut node = restarted_node_with_three_records(&[]);
    let slow = SlowScrub::start(&node);
    let second = administer(&node, &["scrub"]);
    assert_eq!(second.code, 1, "{second:?}");
    assert!(second.stdout.contains("another command"), "{second:?}");
    drop(slow);
    wait_until("the end of the abandoned scrub", || {
        administer(&node, &["scrub"]).code == 0
    });
    let mut slow = SlowScrub::start(&node);
    node.stop();
    let exit = wait_for("the end of the command", || slow.0.try_wait().unwrap());
    assert_eq!(exit.code(), Some(1));
}

/// The size and the time of the last change of all files and directories.
fn listing(dir: &Path) -> BTreeMap<PathBuf, (u64, SystemTime)> {
    let mut all = BTreeMap::new();
    for entry in fs::read_dir(dir).unwrap() {
        let path = entry.unwrap().path();
        let metadata = path.metadata().unwrap();
        if metadata.is_dir() {
            all.extend(listing(&path));
        }
        all.insert(path, (metadata.len(), metadata.modified().unwrap()));
    }
    all
}

/// The exit code, and the kind, the file and the offsets of each finding.
fn verify(data_dir: &Path) -> (i32, Value) {
    let before = listing(data_dir);
    let output = run_chronik(&["verify", "--output=json", data_dir.to_str().unwrap()]);
    assert_eq!(listing(data_dir), before, "the directory was changed");
    let report: Value = serde_json::from_str(&output.stdout).expect(&output.stderr);
    let findings = report["findings"].as_array().unwrap().iter();
    let findings = findings.map(|it| {
        json!([
            it["kind"],
            it["file"],
            it["first_offset"],
            it["last_offset"]
        ])
    });
    (output.code, findings.collect())
}

#[test]
fn verify_names_each_damaged_file_and_changes_nothing() {
    let mut node = Node::start_with(&[NO_SCRUBBING]);
    let create = ["topic", "create", "t", "--config", "index.interval.bytes=1"];
    node.run(&create).expect_success();
    produce_three_records(&node);
    let dir = node.data_dir().to_owned();
    let running = run_chronik(&["verify", dir.to_str().unwrap()]);
    assert_fails(&running, 2, "in use");
    node.stop();
    let other = run_chronik(&["verify", dir.join("wal").to_str().unwrap()]);
    assert_fails(&other, 2, "not a data directory");
    assert_eq!(verify(&dir), (0, json!([])));

    let check = |file: &str, damage: &dyn Fn(&Path), kind: &str, offsets: Option<(i64, i64)>| {
        let path = dir.join(file);
        let intact = fs::read(&path).expect(file);
        damage(&path);
        let (first, last) = offsets.unzip();
        assert_eq!(verify(&dir), (1, json!([[kind, file, first, last]])));
        fs::write(&path, intact).unwrap();
    };
    let remove = |path: &Path| fs::remove_file(path).unwrap();
    let flip = |path: &Path| flip_bit(path, 0);
    let shorten = |path: &Path| {
        let bytes = fs::read(path).unwrap();
        fs::write(path, &bytes[..bytes.len() - 3]).unwrap();
    };
    let flip_value = |_: &Path| damage_second_record(&dir);
    let flip_epoch = |path: &Path| flip_bit(path, 15);
    check(SEGMENT, &flip_value, "damaged", Some((1, 1)));
    check(SEGMENT, &flip_epoch, "damaged", Some((0, 0)));
    check(SEGMENT, &shorten, "damaged", Some((2, 2)));
    check(SEGMENT, &remove, "damaged", Some((0, 2)));
    check("metadata-end", &flip, "rebuildable", None);
    for file in [
        "node.json",
        "log-checkpoint",
        "wal/t/0/partition.json",
        "wal/t/0/00000000000000000003.snapshot",
    ] {
        check(file, &flip, "rebuildable", None);
        check(file, &remove, "rebuildable", None);
    }
    let index = SEGMENT.replace(".log", ".index");
    check(&index, &flip, "rebuildable", None);
    for (folder, kind) in [("wal/__meta", "damaged"), ("wal/__commit", "rebuildable")] {
        let away = dir.join("away");
        fs::rename(dir.join(folder), &away).unwrap();
        assert_eq!(verify(&dir), (1, json!([[kind, folder, null, null]])));
        fs::rename(&away, dir.join(folder)).unwrap();
    }
    fs::remove_dir_all(dir.join("wal/t")).unwrap();
    assert_eq!(verify(&dir), (1, json!([["damaged", "wal", 0, 2]])));
}

#[test]
fn after_a_crash_verify_tells_a_torn_tail_from_damage() {
    let mut node = restarted_node_with_three_records(&[]);
    node.kill();
    let dir = node.data_dir();
    let mut segment = fs::read(dir.join(SEGMENT)).unwrap();
    segment.extend_from_within(..30);
    fs::write(dir.join(SEGMENT), segment).unwrap();
    let torn = json!(["note", SEGMENT, null, null]);
    assert_eq!(verify(dir), (0, json!([torn])));
    damage_second_record(dir);
    assert_eq!(verify(dir), (1, json!([["damaged", SEGMENT, 1, 1], torn])));
}
