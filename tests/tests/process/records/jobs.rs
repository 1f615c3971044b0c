//! The daily jobs, on three nodes with TLS, SCRAM and ACLs. They share the cluster, and each has its
//! own topics.

use std::collections::BTreeSet;
use std::process::Command;

use chronik_tests::command::chronik_binary;
use chronik_tests::secured::SecuredCluster;
use chronik_tests::{CommandOutput, wait_until};

use super::expect;

/// A user with the permissions that applications usually have, on the topics and groups `job-…`.
struct User<'a> {
    secured: &'a SecuredCluster,
    properties: String,
}

impl User<'_> {
    fn run(&self, command: &str, input: &str) -> CommandOutput {
        self.secured.run_as(&self.properties, command, input)
    }

    #[track_caller]
    fn produce(&self, arguments: &str, input: &str) {
        self.run(&format!("produce {arguments}"), input)
            .expect_success();
    }

    #[track_caller]
    fn consume(&self, arguments: &str) -> String {
        self.run(&format!("consume {arguments}"), "")
            .expect_success()
    }

    /// Changes settings, and waits until all nodes show the last one.
    fn configure(&self, what: &str, setting: &str) {
        self.secured
            .run(&format!("{what} --set {setting}"))
            .expect_success();
        let value = setting.split_once('=').expect("it is NAME=VALUE").1;
        for node in self.secured.cluster.nodes() {
            let show = format!(
                "{what} --output json --command-config {}",
                self.secured.admin
            );
            wait_until(setting, || {
                super::run(node, &show, "").stdout.contains(value)
            });
        }
    }
}

fn sorted(text: &str) -> Vec<&str> {
    let mut lines: Vec<_> = text.lines().collect();
    lines.sort_unstable();
    lines
}

#[test]
fn each_daily_job_works_on_a_secured_cluster() {
    let secured = SecuredCluster::start(&[]);
    let acls = [
        "--operation write --topic job- --prefixed",
        "--consumer --topic job- --group job- --prefixed",
    ];
    let user = User {
        properties: secured.create_user("app", &acls),
        secured: &secured,
    };
    let jobs: [fn(&User<'_>); 9] = [
        produce_with_a_key_headers_and_a_partition,
        produce_tombstones_and_tell_null_from_empty,
        copy_binary_files,
        export_and_import,
        read_a_range,
        read_several_topics,
        read_as_a_share_group,
        learn_which_lines_the_broker_has_refused,
        learn_the_missing_permission,
    ];
    std::thread::scope(|scope| {
        for job in jobs {
            let user = &user;
            scope.spawn(move || job(user));
        }
    });
}

fn produce_with_a_key_headers_and_a_partition(user: &User<'_>) {
    user.secured.create_topic("job-headers", 3);
    user.produce(
        "-t job-headers -k id -H a=1 -H a=2 -H b -p 2 -z lz4",
        "x\ny\n",
    );
    assert_eq!(
        user.consume(r"-t job-headers -o beginning -e -Z -f %p:%k:%s:%h\n"),
        "2:id:x:a=1,a=2,b=NULL\n2:id:y:a=1,a=2,b=NULL\n"
    );
    let refused = user.run("produce job-headers -p 3", "x\n");
    expect(
        refused,
        1,
        &["no partition 3: its last is 2", "nothing was written"],
    );
}

fn produce_tombstones_and_tell_null_from_empty(user: &User<'_>) {
    user.secured.create_topic("job-nulls", 1);
    user.produce("job-nulls -K : -Z", "a:\n");
    user.produce("job-nulls -k b --tombstone", "\n");
    user.produce("job-nulls -K : --null ~", "c:\nd:~\n~:e\n");
    assert_eq!(
        user.consume("job-nulls --from-beginning -e --null ~ --format %k=%v,%V"),
        "a=~,-1\nb=~,-1\nc=,0\nd=~,-1\n~=e,1\n"
    );
}

fn copy_binary_files(user: &User<'_>) {
    user.secured.create_topic("job-files", 1);
    // As text, it would be UTF-16 with Windows' line ends.
    let content: Vec<u8> = b"\xff\xfe\r\n".iter().copied().chain(0..=255).collect();
    let path = user.secured.files.path("image");
    std::fs::write(&path, &content).expect("the directory can be written");
    let files = format!("job-files --file {} --file -", path.display());
    let missing = user.run(
        &format!("produce {files} --file {}.png", path.display()),
        "",
    );
    expect(missing, 2, &["can't read", "image.png"]);
    user.produce(&files, "two\r\nlines\n");
    let output = Command::new(chronik_binary())
        .args(["consume", "job-files", "-o", "0", "-e", "-f", "%v|"])
        .args(["-b", &user.secured.cluster.bootstrap()])
        .args(["--command-config", &user.properties])
        .output();
    let expected = [&content[..], b"|two\r\nlines\n|"].concat();
    assert_eq!(output.expect("chronik can be started").stdout, expected);
}

fn export_and_import(user: &User<'_>) {
    user.secured.create_topic("job-import", 3);
    user.configure("topic config job-import", "retention.ms=9000000000000");
    let export = concat!(
        r#"{"topic":"job-import","partition":0,"offset":0,"timestamp":5,"key":"","value":null,"headers":[]}"#,
        "\n",
        r#"{"topic":"job-import","partition":2,"offset":0,"timestamp":4,"key":null,"value":"gA==","#,
        r#""value_encoding":"base64","headers":[["b",null],["a","/w==",{"value_encoding":"base64"}],["b",""]]}"#,
        "\n",
    );
    user.produce("job-import --input json --keep-partitions", export);
    let again = user.consume("job-import --from-beginning -e --output json");
    assert_eq!(sorted(&again), sorted(export));
}

fn read_a_range(user: &User<'_>) {
    user.secured.create_topic("job-range", 2);
    user.configure("topic config job-range", "retention.ms=9000000000000");
    user.produce("job-range -p 0 --timestamp 2020-01-01", "a\nb\n");
    user.produce("job-range -p 0 --timestamp 2020-01-02", "c\nd\n");
    user.produce("job-range -p 0", "e\n");
    user.produce("job-range -p 1", "x\n");
    for (range, expected) in [
        ("-p 0 -o 3 -e", "de"),
        ("-o -2 -e", "dex"),
        ("--last 1 -e", "ex"),
        ("-p 0 -o 1 -c 2", "bc"),
        ("-p 0,1 -o 1 --until-offset 3", "bc"),
        ("--from-timestamp 2020-01-02 --until-timestamp 1d", "cd"),
    ] {
        let lines = user.consume(&format!("job-range {range}"));
        assert_eq!(sorted(&lines).concat(), expected, "{range}");
    }
    let beyond = user.run("consume job-range -o 3 -e", "");
    expect(
        beyond,
        1,
        &["job-range-1: offset 3 is after its end, which is 1"],
    );
    let trim = "topic delete-records job-range:0 --before-offset 2";
    user.secured.run(trim).expect_success();
    let late = user.run("consume job-range -p 0 -o 1 -n 1", "");
    assert_eq!(
        expect(late, 0, &["no longer has offset 1; continuing at offset 2"]),
        "c\n"
    );
}

fn read_several_topics(user: &User<'_>) {
    for topic in ["job-one", "job-two"] {
        user.secured.create_topic(topic, 2);
        user.produce(topic, "x\n");
    }
    let both = "job-one -t job-two --from-beginning -e --format %t";
    assert_eq!(sorted(&user.consume(both)), ["job-one", "job-two"]);
    let in_group = format!("{both} -G job-readers");
    assert_eq!(sorted(&user.consume(&in_group)), ["job-one", "job-two"]);
    assert_eq!(user.consume(&in_group), "");
}

/// With the lowest delivery limit, records that were acquired and not printed would soon be lost.
fn read_as_a_share_group(user: &User<'_>) {
    user.secured.create_topic("job-queue", 3);
    user.configure("group config job-workers", "share.delivery.count.limit=2");
    user.configure(
        "group config job-workers",
        "share.auto.offset.reset=earliest",
    );
    let all: BTreeSet<String> = (0..30).map(|n| n.to_string()).collect();
    let lines = all
        .iter()
        .fold(String::new(), |text, n| text + &format!("{n}:{n}\n"));
    user.produce("job-queue -K :", &lines);
    let mut printed = String::new();
    for count in [1, 1, 1, 27] {
        printed += &user.consume(&format!(
            "job-queue --share-group job-workers -n {count} --timeout 30s"
        ));
    }
    assert_eq!(sorted(&printed), Vec::from_iter(&all));
    assert_eq!(
        user.consume("job-queue --share-group job-workers --timeout 1s"),
        ""
    );
    let group = user
        .secured
        .run("group describe job-workers --output json")
        .json();
    assert_eq!(
        group["members"].as_array().map(Vec::len),
        Some(0),
        "{group}"
    );
}

/// The user may not read the topic's settings, so the records are sent before they are checked.
fn learn_which_lines_the_broker_has_refused(user: &User<'_>) {
    user.secured.create_topic("job-strict", 1);
    user.configure("topic config job-strict", "max.message.bytes=300001");
    user.configure("topic config job-strict", "cleanup.policy=delete,compact");
    let keyless = user.run("produce job-strict -K : --null ~", "a:1\n~:2\n");
    let cause = "line 2: the topic is compacted, so each line needs a key";
    expect(keyless, 1, &[cause, "nothing was written"]);
    let lines = format!("a\n{}\nb\n", "x".repeat(400_000));
    let large = user.run("produce job-strict -k k --acks 1", &lines);
    let outcome = large.stderr.clone();
    expect(
        large,
        1,
        &["line 2: the record takes 4000", "max.message.bytes"],
    );
    // Whether the third line was on its way is a matter of timing.
    let written = match &*user.consume("job-strict --from-beginning -e") {
        "a\n" => "written: only line 1\n",
        "a\nb\n" => "written: only lines 1, 3\n",
        other => panic!("{other}"),
    };
    assert!(outcome.ends_with(written), "{outcome}");
}

fn learn_the_missing_permission(user: &User<'_>) {
    let secured = user.secured;
    secured.create_topic("job-closed", 1);
    let guest = secured.create_user("guest", &["--topic job-closed --operation describe"]);
    let as_guest = |command| secured.run_as(&guest, command, "x\n");
    for (refused, needs) in [
        (as_guest("produce job-closed"), "WRITE on topic job-closed"),
        (as_guest("consume job-closed"), "READ on topic job-closed"),
        (user.run("produce other", "x\n"), "WRITE on topic other"),
        (user.run("consume other", ""), "READ on topic other"),
        (
            user.run("produce job-clsed", "x\n"),
            "CREATE on topic job-clsed",
        ),
        (user.run("consume job-closed -g g", ""), "READ on group g"),
        (
            user.run("consume job-closed --share-group s", ""),
            "READ on group s",
        ),
    ] {
        expect(refused, 1, &[needs]);
    }
}
