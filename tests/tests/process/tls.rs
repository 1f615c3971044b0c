//! Links between nodes under mutual TLS: which certificates are accepted, and how certificates and
//! their authority are replaced under load.

use std::path::{Path, PathBuf};
use std::time::Duration;

use chronik_tests::certificates::{CertificateAuthority, replace_file};
use chronik_tests::cluster::CLUSTER_ID;
use chronik_tests::command::ANY_PORTS;
use chronik_tests::write_load::{ACKS_PER_PARTITION, TOPIC, WriteLoad};
use chronik_tests::{Cluster, CommandOutput, run_chronik, run_chronik_with_env};
use tempfile::TempDir;
use tokio::task::block_in_place;

/// A node reads its certificates again every 5 s.
const CERTIFICATE_RELOAD_TIME: Duration = Duration::from_secs(6);

/// The `tls_dir` of each of three nodes and of an operator.
struct Credentials {
    temp_dir: TempDir,
}

impl Credentials {
    fn issue(authority: &CertificateAuthority) -> Self {
        let credentials = Self {
            temp_dir: TempDir::new().expect("a temporary directory can be created"),
        };
        let trusted = authority.pem();
        for id in 0..3 {
            authority.issue(&credentials.node_dir(id), &node_uri(id), &trusted);
        }
        authority.issue(&credentials.operator_dir(), &operator_uri(), &trusted);
        credentials
    }

    fn node_dir(&self, id: usize) -> PathBuf {
        self.temp_dir.path().join(format!("node-{id}"))
    }

    fn operator_dir(&self) -> PathBuf {
        self.temp_dir.path().join("operator")
    }

    fn start_cluster(&self) -> Cluster {
        let mut cluster = Cluster::build(3, |id, node| {
            node.set("tls_dir", &self.node_dir(id).to_string_lossy())
        });
        cluster.start_all();
        cluster
    }
}

fn node_uri(id: usize) -> String {
    format!("chronik://{CLUSTER_ID}/node/{id}")
}

fn operator_uri() -> String {
    format!("chronik://{CLUSTER_ID}/operator")
}

/// Runs `chronik cluster nodes` with the credentials in this directory.
fn list_nodes(cluster: &Cluster, tls_dir: &Path) -> CommandOutput {
    let tls_dir = tls_dir.to_string_lossy();
    cluster.administer(&["nodes", "--output", "json", "--tls-dir", &tls_dir])
}

/// Waits until records are acknowledged and all replicas are in sync.
async fn wait_until_healthy(cluster: &Cluster, load: &WriteLoad) {
    load.wait_for_acks_per_partition(ACKS_PER_PARTITION).await;
    block_in_place(|| cluster.wait_until_in_sync(0, TOPIC));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_cluster_under_tls_accepts_only_certificates_of_its_authority_and_its_cluster_id() {
    let authority = CertificateAuthority::new();
    let credentials = Credentials::issue(&authority);
    let mut cluster = credentials.start_cluster();
    let load = WriteLoad::start(&cluster).await;
    wait_until_healthy(&cluster, &load).await;
    block_in_place(|| {
        for tls_dir in [credentials.operator_dir(), credentials.node_dir(1)] {
            let nodes = list_nodes(&cluster, &tls_dir).json();
            assert_eq!(nodes.as_array().map(Vec::len), Some(3), "{nodes}");
        }

        let without_certificate = cluster.administer(&["nodes"]);
        assert_eq!(without_certificate.code, 1, "{without_certificate:?}");

        let temp_dir = TempDir::new().expect("a temporary directory can be created");
        let tls_dir = temp_dir.path().join("other-authority");
        CertificateAuthority::new().issue(&tls_dir, &operator_uri(), &authority.pem());
        let refused = list_nodes(&cluster, &tls_dir);
        assert_eq!(refused.code, 1, "{refused:?}");

        let tls_dir = temp_dir.path().join("other-cluster");
        authority.issue(&tls_dir, "chronik://elsewhere/operator", &authority.pem());
        let refused = list_nodes(&cluster, &tls_dir);
        // The command checks the node's certificate before the node checks the command's. Each
        // expects the other to be of its own cluster.
        assert!(
            refused.code == 1 && refused.stderr.contains("not of a node of elsewhere"),
            "{refused:?}"
        );
    });
    load.stop_and_verify(&cluster).await;
    block_in_place(|| cluster.stop_and_compare_replicas(TOPIC));
}

/// A command in a broker's pod has the broker's settings in its environment, and so identifies
/// itself as that node. Its certificate must be of the same node.
#[test]
fn the_admin_service_refuses_the_certificate_of_another_node() {
    let credentials = Credentials::issue(&CertificateAuthority::new());
    let cluster = credentials.start_cluster();
    let list_nodes = |environment: &[(&str, &str)], tls_dir: &Path| {
        let (admin, tls_dir) = (cluster.admin_addresses(), tls_dir.to_string_lossy());
        let arguments = [
            "cluster",
            "nodes",
            "--output",
            "json",
            "--admin",
            &admin,
            "--tls-dir",
            &tls_dir,
        ];
        run_chronik_with_env(environment, &arguments)
    };
    let as_pod_1 = [
        ("CHRONIK_POOL_FIRST_NODE_ID", "0"),
        ("CHRONIK_POD_INDEX", "1"),
    ];
    let as_node_1 = [("CHRONIK_NODE_ID", "1")];
    for accepted in [
        list_nodes(&as_pod_1, &credentials.node_dir(1)),
        list_nodes(&as_node_1, &credentials.node_dir(1)),
        list_nodes(&[], &credentials.node_dir(1)),
        list_nodes(&as_pod_1, &credentials.operator_dir()),
    ] {
        assert_eq!(accepted.code, 0, "{accepted:?}");
    }
    for environment in [&as_pod_1[..], &as_node_1] {
        let refused = list_nodes(environment, &credentials.node_dir(2));
        assert_eq!(refused.code, 1, "{refused:?}");
        let reason = format!(
            "the certificate is of node 2 of {CLUSTER_ID}, and the caller says that it is node 1"
        );
        assert!(refused.stderr.contains(&reason), "{refused:?}");
    }
    let incomplete = list_nodes(&[("CHRONIK_POD_INDEX", "1")], &credentials.node_dir(1));
    assert!(
        incomplete.code == 2 && incomplete.stderr.contains("without pool_first_node_id"),
        "{incomplete:?}"
    );
}

#[test]
fn a_node_with_the_certificate_of_another_node_does_not_start() {
    let credentials = Credentials::issue(&CertificateAuthority::new());
    let temp_dir = TempDir::new().expect("a temporary directory can be created");
    let data_dir = temp_dir.path().join("data").to_string_lossy().into_owned();
    let tls_dir = format!("tls_dir={}", credentials.node_dir(2).display());
    let cluster_id = format!("cluster_id={CLUSTER_ID}");
    let mut arguments = vec!["start", "--data-dir", &data_dir, "--node-id", "1"];
    arguments.extend(ANY_PORTS);
    arguments.extend(["--set", &tls_dir, "--set", &cluster_id]);
    let refused = run_chronik(&arguments);
    assert_eq!(refused.code, 2, "{refused:?}");
    assert!(
        refused.stderr.contains("the certificate is of node 2"),
        "{refused:?}"
    );
}

/// Replaces the certificate of a running node by a wrong one. Its new connections must be refused
/// by followers and by Raft, until it has the right certificate again.
async fn replace_certificate_under_load(issue_wrong: impl FnOnce(&Credentials, usize)) {
    let authority = CertificateAuthority::new();
    let credentials = Credentials::issue(&authority);
    let mut cluster = credentials.start_cluster();
    let load = WriteLoad::start(&cluster).await;
    wait_until_healthy(&cluster, &load).await;
    // A follower of Raft, so that the other two keep a leader.
    let raft_leader = block_in_place(|| cluster.raft_leader(&[0, 1, 2]));
    let refused = (raft_leader + 1) % 3;
    issue_wrong(&credentials, refused);
    load.run_for(CERTIFICATE_RELOAD_TIME).await;
    // Existing links stay open. Restarting the others closes those of the refused node.
    let others = [(raft_leader + 2) % 3, raft_leader];
    for id in others {
        block_in_place(|| {
            cluster.restart(id);
            cluster.wait_for_partitions(id, TOPIC, "the other two to be in sync", |it| {
                it.leader == Some(refused) || others.iter().all(|id| it.in_sync.contains(id))
            });
        });
    }
    block_in_place(|| {
        cluster.wait_for_partitions(others[0], TOPIC, "ISRs without the refused node", |it| {
            it.leader != Some(refused) && !it.in_sync.contains(&refused)
        });
    });
    load.wait_for_acks_per_partition(ACKS_PER_PARTITION).await;
    authority.issue(
        &credentials.node_dir(refused),
        &node_uri(refused),
        &authority.pem(),
    );
    block_in_place(|| cluster.wait_until_in_sync(others[0], TOPIC));
    load.stop_and_verify(&cluster).await;
    block_in_place(|| cluster.stop_and_compare_replicas(TOPIC));
}

/// The other nodes would refuse it with the new certificate.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_running_node_that_gets_the_certificate_of_another_node_keeps_its_own() {
    let credentials = Credentials::issue(&CertificateAuthority::new());
    let mut cluster = credentials.start_cluster();
    let load = WriteLoad::start(&cluster).await;
    wait_until_healthy(&cluster, &load).await;
    for name in ["tls.key", "tls.crt"] {
        let other = credentials.node_dir(1).join(name);
        let content = std::fs::read_to_string(other).expect("it was issued");
        replace_file(&credentials.node_dir(0), name, &content);
    }
    load.run_for(CERTIFICATE_RELOAD_TIME).await;
    // A restarted node opens new connections to the others.
    block_in_place(|| {
        cluster.restart(2);
        cluster.wait_until_in_sync(2, TOPIC);
        cluster.wait_until_in_sync(0, TOPIC);
    });
    load.stop_and_verify(&cluster).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_running_node_that_gets_a_certificate_of_another_authority_is_refused() {
    replace_certificate_under_load(|credentials, id| {
        let dir = credentials.node_dir(id);
        let trusted = std::fs::read_to_string(dir.join("ca.crt")).expect("it was issued");
        CertificateAuthority::new().issue(&dir, &node_uri(id), &trusted);
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn certificates_and_their_authority_can_be_replaced_under_load() {
    let (old, new) = (CertificateAuthority::new(), CertificateAuthority::new());
    let credentials = Credentials::issue(&old);
    let mut cluster = credentials.start_cluster();
    let load = WriteLoad::start(&cluster).await;
    wait_until_healthy(&cluster, &load).await;
    let both = old.pem() + &new.pem();
    let trust_both = |id| replace_file(&credentials.node_dir(id), "ca.crt", &both);
    let issue_new = |id| new.issue(&credentials.node_dir(id), &node_uri(id), &both);
    let trust_only_new = |id| replace_file(&credentials.node_dir(id), "ca.crt", &new.pem());
    let steps: [&dyn Fn(usize); 3] = [&trust_both, &issue_new, &trust_only_new];
    for step in steps {
        (0..3).for_each(step);
        load.run_for(CERTIFICATE_RELOAD_TIME).await;
        // A restarted node opens new connections, which show that the nodes accept each other.
        for id in 0..3 {
            block_in_place(|| {
                cluster.restart(id);
                cluster.wait_until_in_sync(id, TOPIC);
            });
            load.wait_for_acks_per_partition(1).await;
        }
    }
    load.stop_and_verify(&cluster).await;
    block_in_place(|| cluster.stop_and_compare_replicas(TOPIC));
}
