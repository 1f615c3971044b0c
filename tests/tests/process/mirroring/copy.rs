//! What a mirror copies from a source that requires TLS, a login and permissions.

use std::path::Path;

use chronik_tests::secured::{SecurityFiles, as_client, as_operator};
use chronik_tests::{CommandOutput, run_chronik, wait_for, wait_until};
use serde_json::{Value, json};

use super::site::Site;

pub(super) const AUTHORIZER: &str = "org.apache.kafka.metadata.authorizer.StandardAuthorizer";
const PASSWORDS: [&str; 2] = ["first-Zq7xK2", "second-Vb4nW9"];
const SPEC: &str = "--topics .* --exclude-topics private --groups .* --acls --quotas";
/// What `docs/operate/mirroring.md` says that the mirror's user needs.
const RIGHTS: [&str; 3] = [
    "--topic * --operation read --operation describe-configs",
    "--group * --operation describe --operation describe-configs",
    "--cluster --operation describe --operation describe-configs",
];

struct Move {
    files: SecurityFiles,
    /// The properties file of the source's super user.
    admin: String,
    old: Site,
    new: Site,
}

impl Move {
    fn start() -> Self {
        let files = SecurityFiles::new();
        let old = Site::start_with("old", 1, |node| {
            files.secure(node).set("log.retention.ms", "-1")
        });
        let new = Site::start_with("new", 1, |node| {
            node.set("authorizer.class.name", AUTHORIZER)
                .set("super.users", "User:ANONYMOUS")
        });
        let admin = files.create_admin(&old.cluster[0]);
        let clusters = Self {
            files,
            admin,
            old,
            new,
        };
        clusters.operate("user create mirror", PASSWORDS[0]);
        clusters.operate("user create alice", "secret");
        for right in RIGHTS {
            clusters.operate(&format!("acl add --principal User:mirror {right}"), "");
        }
        clusters.log_in_with(PASSWORDS[0]);
        clusters
    }

    fn operate(&self, command: &str, input: &str) {
        as_operator(&self.old.cluster[0], command, input).expect_success();
    }

    fn at_source(&self, command: &str, input: &str) -> String {
        as_client(&self.old.cluster[0], &self.admin, command, input).expect_success()
    }

    fn log_in_with(&self, password: &str) {
        let login = self.files.login("SCRAM-SHA-512", "mirror", password);
        let properties = std::fs::read_to_string(login).unwrap();
        self.new.point_at(&self.old, &properties);
    }

    /// Waits until a command prints the same in both clusters, and returns that.
    fn same_output(&self, command: &str) -> String {
        let expected = self.at_source(command, "");
        wait_until(&format!("{command} to print {expected}"), || {
            self.new.run(command, "").stdout == expected
        });
        expected
    }

    /// All that `check` could change.
    fn destination_state(&self) -> Vec<String> {
        let admin = self.new.cluster.admin_addresses();
        let mirrors = run_chronik(&["mirror", "list", "--output", "json", "--admin", &admin]);
        let lists = ["topic list", "group list", "acl list", "quota list"];
        let lists = lists.map(|command| self.new.run(command, ""));
        let outputs = lists.into_iter().chain([mirrors]);
        outputs.map(CommandOutput::expect_success).collect()
    }
}

#[test]
fn mirror_rules_12_to_18_a_secured_source_is_copied_and_its_password_is_stored_nowhere() {
    let mut clusters = Move::start();
    let create = "topic create orders --partitions 2 --config max.message.bytes=70000";
    clusters.at_source(create, "");
    clusters.at_source("topic create private", "");
    clusters.at_source("produce orders --partition 0 -z zstd", "a\nb\nc\n");
    clusters.at_source("group reset billing -t orders:0 --to-offset 2", "");
    clusters.at_source("quota set --user alice producer_byte_rate=1MiB", "");
    clusters.operate(
        "acl add --principal User:alice --producer --topic orders",
        "",
    );

    check_changes_nothing(&clusters);
    let flags = format!("{SPEC} --wait --timeout 1m");
    clusters.new.mirror("create", &flags).expect_success();
    everything_is_copied(&clusters);
    offsets_can_be_moved_back(&clusters);
    a_new_password_is_read_while_the_node_runs(&mut clusters);

    let node = &mut clusters.new.cluster[0];
    for password in PASSWORDS {
        assert_eq!(node.log_lines_containing(password), Vec::<Value>::new());
    }
    node.stop();
    assert!(has_text(node.data_dir(), "orders"));
    for password in PASSWORDS {
        assert!(!has_text(node.data_dir(), password));
    }
}

fn check_changes_nothing(clusters: &Move) {
    let new = &clusters.new;
    new.run("topic create private", "").expect_success();
    let before = clusters.destination_state();

    let report = new.mirror("check", &format!("{SPEC} --output json")).json();
    assert_eq!(report["source_cluster_id"], "old");
    let orders = json!([{"name": "orders", "partitions": 2, "records": 3}]);
    assert_eq!(report["topics"], orders);
    assert_eq!(report["groups"], json!(["billing"]));
    assert!(report["findings"].to_string().contains("alice"), "{report}");

    let name_is_taken = new.mirror("create", "--topics .* --dry-run");
    assert_eq!(name_is_taken.code, 1, "{name_is_taken:?}");
    let error = "error: topic private: ";
    assert!(name_is_taken.stdout.contains(error), "{name_is_taken:?}");
    assert_eq!(clusters.destination_state(), before);
}

fn everything_is_copied(clusters: &Move) {
    let new = &clusters.new;
    let records =
        clusters.same_output("consume orders --from-beginning --exit-at-end --output json");
    assert_eq!(records.lines().count(), 3);
    new.expect_refused_write("orders");

    let describe = "topic describe orders --output json";
    let there: Value = serde_json::from_str(&clusters.at_source(describe, "")).unwrap();
    let here = new.run(describe, "").json();
    assert_eq!((&here["id"], &here["mirror"]), (&there["id"], &json!("dr")));
    let settings = new.run("topic describe orders", "").expect_success();
    for setting in ["  max.message.bytes=70000\n", "  retention.ms=-1\n"] {
        assert!(settings.contains(setting), "{settings}");
    }

    new.wait_for_item("groups", "billing", |group| group["in_sync"] == true);
    let offsets = clusters.same_output("group reset billing --to-current --export");
    assert_eq!(offsets, "orders,0,2\n");
    let acls = clusters.same_output("acl list --principal User:alice");
    assert!(acls.contains("orders"), "{acls}");
    assert!(clusters.same_output("quota list").contains("alice"));
    let status = new.cluster.administer(&["status"]).expect_success();
    assert!(status.contains("mirror dr is running: 1 topic"), "{status}");
}

fn offsets_can_be_moved_back(clusters: &Move) {
    let new = &clusters.new;
    assert_eq!(new.mirror("export-offsets", "").code, 1);
    new.mirror("promote", "--group billing").expect_success();
    let consume = "consume orders --group billing --max-messages 1";
    assert_eq!(new.run(consume, "").expect_success(), "c\n");
    let csv = new.mirror("export-offsets", "").expect_success();
    assert!(csv.starts_with("billing,orders,0,3\n"), "{csv}");

    let flags = format!(
        "--bootstrap {} --command-config {}",
        clusters.old.cluster.bootstrap(),
        clusters.admin
    );
    let from_source = new.mirror("export-offsets", &flags);
    assert_eq!(from_source.code, 2, "{from_source:?}");
    assert!(
        from_source
            .stderr
            .contains("--bootstrap reaches cluster old")
    );

    let file = clusters.files.write("offsets.csv", &csv);
    clusters.at_source(&format!("group reset billing --from-file {file}"), "");
    let moved = clusters.at_source("group reset billing --to-current --export", "");
    assert!(moved.starts_with("orders,0,3\n"), "{moved}");
}

fn a_new_password_is_read_while_the_node_runs(clusters: &mut Move) {
    clusters.operate("user set-password mirror", PASSWORDS[1]);
    // Open connections would stay logged in.
    clusters.old.cluster.restart(0);
    let described = wait_for("the refused login", || {
        let described = clusters.new.describe();
        let error = described["source_error"].as_str()?;
        error.contains("password").then(|| described.to_string())
    });
    assert!(!described.contains(PASSWORDS[0]), "{described}");

    clusters.at_source("produce orders --partition 0", "d\n");
    clusters.at_source("topic create later", "");
    clusters.at_source("produce later", "e\n");
    clusters.log_in_with(PASSWORDS[1]);
    clusters.new.catch_up();
    assert_eq!(
        clusters.new.cluster[0].consume_all("orders"),
        "a\nb\nc\nd\n"
    );
    assert_eq!(clusters.new.cluster[0].consume_all("later"), "e\n");
}

/// Whether any file below a directory contains the text.
fn has_text(path: &Path, text: &str) -> bool {
    // Journals are large and nearly empty, and this build is not optimised.
    let search = std::process::Command::new("grep")
        .args(["-rqaF", text])
        .arg(path)
        .status();
    match search.expect("grep is installed").code() {
        Some(0) => true,
        Some(1) => false,
        code => panic!("grep failed with {code:?}"),
    }
}
