//! Runs the examples of the manual's page on Kafka's tools.

use std::os::unix::fs::symlink;
use std::path::Path;
use std::process::{Command, Stdio};
use std::sync::LazyLock;

use chronik_tests::command::{chronik_binary, remove_test_variables};
use chronik_tests::secured::SecuredCluster;
use tempfile::TempDir;

use super::produce;

static PAGE: LazyLock<String> =
    LazyLock::new(|| chronik_base::testing::manual_page("use/kafka-tools.md"));
/// The second data directory of node 0, in the examples.
const SECOND_DIR: &str = "/mnt/disk2/chronik";

/// The commands in the last column of the tables with the heading `Kafka`.
fn examples() -> Vec<String> {
    let tables = PAGE.split("\n\n").filter(|it| it.starts_with("| Kafka |"));
    let rows = tables.flat_map(|table| table.lines().skip(2));
    let command = |row: &str| {
        let (_, command) = row.strip_suffix("` |")?.rsplit_once(" | `")?;
        Some(command.replace("\\|", "|"))
    };
    rows.map(|row| command(row).unwrap_or_else(|| panic!("no command in {row}")))
        .collect()
}

/// Runs them in order, in a shell. They expect the topic `orders` and the group `billing`.
pub(super) fn the_examples_for_kafkas_tools_work(cluster: &SecuredCluster, second_dir: &Path) {
    cluster.create_topic("orders", 3);
    produce(cluster, "orders");
    cluster
        .run("group reset billing -t orders --to-offset 1")
        .expect_success();
    let dir = TempDir::new().unwrap();
    let (_, json) = PAGE.split_once("```json\n").unwrap();
    std::fs::write(
        dir.path().join("delete.json"),
        json.split_once("```").unwrap().0,
    )
    .unwrap();
    std::fs::write(dir.path().join("carol.txt"), "secret\n").unwrap();
    let binary = chronik_binary().canonicalize().unwrap();
    symlink(binary, dir.path().join("chronik")).unwrap();
    let path = format!(
        "{}:{}",
        dir.path().display(),
        std::env::var("PATH").unwrap()
    );

    let examples = examples();
    assert!(examples.len() > 50, "{examples:?}");
    for example in examples {
        let mut shell = Command::new("sh");
        remove_test_variables(&mut shell);
        let output = shell
            .args([
                "-ec",
                &example.replace(SECOND_DIR, second_dir.to_str().unwrap()),
            ])
            .current_dir(dir.path())
            .env("PATH", &path)
            .env("CHRONIK_BOOTSTRAP", cluster.cluster[0].bootstrap())
            .env("CHRONIK_ADMIN", cluster.cluster[0].grpc_address())
            .env("CHRONIK_COMMAND_CONFIG", &cluster.admin)
            .stdin(Stdio::null())
            .output()
            .unwrap();
        assert!(output.status.success(), "{example}: {output:?}");
    }
}
