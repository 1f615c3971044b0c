//! Nodes with TLS, SCRAM and ACLs, and the properties files of their users.

use std::path::PathBuf;

use tempfile::TempDir;

use crate::certificates::CertificateAuthority;
use crate::command::{CommandOutput, run_chronik_with_input};
use crate::{Cluster, Node, NodeBuilder, wait_until};

pub const AUTHORIZER: &str = "org.apache.kafka.metadata.authorizer.StandardAuthorizer";

/// A temporary directory with the certificate of the nodes, and the properties files of clients.
#[derive(Debug)]
pub struct SecurityFiles(TempDir);

impl Default for SecurityFiles {
    fn default() -> Self {
        Self::new()
    }
}

impl SecurityFiles {
    pub fn new() -> Self {
        let files = Self(TempDir::new().expect("a temporary directory can be created"));
        let authority = CertificateAuthority::new();
        authority.issue_for_host(files.0.path(), "127.0.0.1");
        files.write("ca.crt", &authority.pem());
        let read = |name| std::fs::read_to_string(files.path(name)).expect("it was written");
        files.write("node.pem", &(read("tls.key") + &read("tls.crt")));
        files
    }

    pub fn path(&self, name: &str) -> PathBuf {
        self.0.path().join(name)
    }

    /// Writes a file, and returns its path.
    pub fn write(&self, name: &str, content: &str) -> String {
        std::fs::write(self.path(name), content).expect("the directory can be written");
        self.path(name).display().to_string()
    }

    /// A node whose only listener has SASL_SSL, with the super user `admin`.
    pub fn secure(&self, node: NodeBuilder) -> NodeBuilder {
        node.set_all(&[
            ("listener.security.protocol.map", "PLAINTEXT:SASL_SSL"),
            ("ssl.keystore.type", "PEM"),
            (
                "ssl.keystore.location",
                self.path("node.pem").to_str().expect("it is UTF-8"),
            ),
            (
                "sasl.enabled.mechanisms",
                "PLAIN,SCRAM-SHA-256,SCRAM-SHA-512",
            ),
            ("authorizer.class.name", AUTHORIZER),
            ("super.users", "User:admin"),
            ("group.initial.rebalance.delay.ms", "0"),
            ("offsets.topic.num.partitions", "1"),
        ])
    }

    /// A file as an editor on Windows saves it for Java's tools.
    pub fn login(&self, mechanism: &str, user: &str, password: &str) -> String {
        let content = format!(
            "\u{feff}security.protocol=SASL_SSL\r\nssl.truststore.type=PEM\r\nssl.truststore.location={}\r\n\
             sasl.mechanism={mechanism}\r\nsasl.jaas.config=a.LoginModule required \\\r\n  \
             username=\"{user}\" \\\r\n  password=\"{password}\";\r\n",
            self.path("ca.crt").display()
        );
        self.write(
            &format!("{mechanism}-{user}-{password}.properties"),
            &content,
        )
    }

    /// Creates the user `admin` through the admin port. Returns its properties file.
    pub fn create_admin(&self, node: &Node) -> String {
        let created = as_operator(node, "user create admin", "root\n").expect_success();
        assert_eq!(created, "created user admin\n");
        self.login("SCRAM-SHA-512", "admin", "root")
    }
}

/// Runs a command through a node's admin port. Spaces separate its arguments.
pub fn as_operator(node: &Node, command: &str, input: &str) -> CommandOutput {
    let line = format!("{command} --admin {}", node.grpc_address());
    run_chronik_with_input(&line.split(' ').collect::<Vec<_>>(), input)
}

/// Runs a command with the login of a properties file. Spaces separate its arguments.
pub fn as_client(node: &Node, properties: &str, command: &str, input: &str) -> CommandOutput {
    let arguments = command.split(' ').chain(["--command-config", properties]);
    node.run_with_input(&arguments.collect::<Vec<_>>(), input)
}

/// Three nodes that require TLS, a login and permissions. Commands go to node 0.
#[derive(Debug)]
pub struct SecuredCluster {
    pub cluster: Cluster,
    pub files: SecurityFiles,
    /// The properties file of the super user.
    pub admin: String,
}

impl SecuredCluster {
    /// Starts the nodes with these additional settings, at the newest cluster version.
    pub fn start(settings: &[(&str, &str)]) -> Self {
        Self::start_with(|_, node| node.set_all(settings))
    }

    /// Like [`start`](Self::start). `configure` gets each node's id and builder.
    pub fn start_with(configure: impl Fn(usize, NodeBuilder) -> NodeBuilder) -> Self {
        let files = SecurityFiles::new();
        let mut cluster = Cluster::build(3, |id, node| {
            let node = files
                .secure(node)
                .set("transaction.state.log.num.partitions", "1")
                .set("share.coordinator.state.topic.num.partitions", "1");
            configure(id, node)
        });
        cluster.start_all();
        cluster.administer(&["upgrade"]).expect_success();
        let admin = files.create_admin(&cluster[0]);
        let secured = Self {
            cluster,
            files,
            admin,
        };
        secured.wait_for_all_nodes(&secured.admin, "user list");
        secured
    }

    /// Runs a command as the super user. Spaces separate its arguments.
    pub fn run(&self, command: &str) -> CommandOutput {
        self.run_as(&self.admin, command, "")
    }

    /// Runs a command with the login of a properties file, and this text as its standard input.
    pub fn run_as(&self, properties: &str, command: &str, input: &str) -> CommandOutput {
        as_client(&self.cluster[0], properties, command, input)
    }

    /// Creates a topic with three replicas, and waits until all nodes know it.
    pub fn create_topic(&self, name: &str, partitions: i32) {
        let flags = format!("--partitions {partitions} --replication-factor 3");
        self.run(&format!("topic create {name} {flags}"))
            .expect_success();
        self.wait_for_all_nodes(&self.admin, &format!("topic config {name}"));
    }

    /// Creates a user, and returns its properties file. Each of `acls` has the flags of one
    /// `chronik acl add`, such as `--topic t --operation describe`.
    pub fn create_user(&self, name: &str, acls: &[&str]) -> String {
        let operate = |command: &str| as_operator(&self.cluster[0], command, "secret");
        for acl in acls {
            operate(&format!("acl add --principal User:{name} {acl}")).expect_success();
        }
        // A node that knows the user knows the earlier changes, too.
        operate(&format!("user create {name}")).expect_success();
        let properties = self.files.login("SCRAM-SHA-256", name, "secret");
        self.wait_for_all_nodes(&properties, "topic list");
        properties
    }

    /// Waits until a command succeeds at each node.
    pub fn wait_for_all_nodes(&self, properties: &str, command: &str) {
        for node in self.cluster.nodes() {
            wait_until(command, || {
                as_client(node, properties, command, "").code == 0
            });
        }
    }
}
