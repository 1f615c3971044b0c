//! What the commands do for a user who lacks a permission.

use chronik_tests::secured::SecuredCluster;

use super::{assert_fails, assert_notes, json, numbers, produce};

pub(super) fn a_denial_names_the_permission(cluster: &SecuredCluster) {
    cluster.create_topic("seen", 1);
    cluster
        .run("group reset seers -t seen --to-earliest")
        .expect_success();
    let acls = [
        "--topic seen --operation describe",
        "--topic seen --operation alter-configs --deny",
        "--group seers --operation describe",
    ];
    let viewer = cluster.create_user("viewer", &acls);
    let run = |command: &str| cluster.run_as(&viewer, command, "");
    let described = assert_notes(
        run("topic describe seen"),
        "needs DESCRIBE_CONFIGS on topic seen",
    );
    assert!(described.contains("PARTITION"), "{described}");
    assert_eq!(
        numbers(&run("group list --lag --output json").json(), "lag"),
        [0]
    );
    for (command, permission) in [
        ("topic describe hidden", "DESCRIBE on topic hidden"),
        ("topic create hidden", "CREATE on topic hidden"),
        (
            "topic config seen -s retention.ms=1d",
            "ALTER_CONFIGS on topic seen",
        ),
        ("topic add-partitions seen -n 1", "ALTER on topic seen"),
        (
            "topic delete-records seen --all --dry-run",
            "DELETE on topic seen",
        ),
        ("topic delete seen", "DELETE on topic seen"),
        ("topic list --size", "DESCRIBE on cluster"),
        ("group describe hidden", "DESCRIBE on group hidden"),
        ("group reset seers --to-latest", "READ on topic seen"),
        ("group config seers", "DESCRIBE_CONFIGS on group seers"),
        ("group delete seers", "DELETE on group seers"),
        ("broker config 0", "DESCRIBE_CONFIGS on cluster"),
        ("quota list", "DESCRIBE_CONFIGS on cluster"),
        (
            "quota set -u viewer request_percentage=1",
            "ALTER_CONFIGS on cluster",
        ),
        ("acl list", "DESCRIBE on cluster"),
    ] {
        assert_fails(run(command), 1, &format!("this needs {permission};"));
    }
}

/// A coordinator commits the offsets of the topics that the user may read, and refuses the others.
pub(super) fn a_change_is_not_applied_in_part(cluster: &SecuredCluster) {
    cluster.create_topic("mine", 1);
    cluster.create_topic("theirs", 1);
    produce(cluster, "mine");
    cluster
        .run("group reset both -t mine -t theirs --to-latest")
        .expect_success();
    let acls = [
        "--consumer --topic mine --group both",
        "--topic theirs --operation describe",
    ];
    let owner = cluster.create_user("owner", &acls);
    let reset = cluster.run_as(&owner, "group reset both --to-earliest", "");
    assert_fails(reset, 1, "needs READ on topic theirs");
    assert_eq!(
        numbers(&json(cluster, "group describe both")["offsets"], "offset"),
        [30, 0]
    );
}

pub(super) fn acls_and_users_have_notes_and_dry_runs(cluster: &SecuredCluster) {
    cluster.create_user("martha", &[]);
    let add = |user: &str| {
        cluster.run(&format!(
            "acl add --principal User:{user} -t notes --operation read"
        ))
    };
    assert_eq!(add("martha").stderr, "");
    assert_notes(add("marhta"), "did you mean martha?");
    let would = cluster
        .run("acl remove -t notes --dry-run")
        .expect_success();
    assert!(would.starts_with("would remove 2 ACLs"), "{would}");
    assert_eq!(
        json(cluster, "acl list -t notes").as_array().unwrap().len(),
        2
    );
    for _ in 0..2 {
        let would = cluster.run("user delete martha --dry-run").expect_success();
        assert_eq!(would, "would delete user martha\n");
    }
}
