//! How `chronik user` and `chronik acl` reach the cluster: as a Kafka client, or through the admin
//! port. The admin port needs no login, so the first user is made there. The commands that
//! describe topics and groups can use it, too.

use std::path::PathBuf;
use std::sync::Arc;

use chronik_client::NetworkClient;
use clap::Args;

use super::Failure;
use super::address_flags::DEFAULT_ADMIN_ADDRESS;
use super::admin_port;
use super::admin_service::AdminArgs;
use super::args::{CLIENT_OPTIONS, GlobalArgs, parse_addresses};
use chronik_server::admin::AdminServiceClient;

#[derive(Debug, Args)]
pub(super) struct AccessArgs {
    /// Use the gRPC port of a node instead of --bootstrap; it needs no login, and ACLs do not apply
    /// to it (without an address: CHRONIK_ADMIN, or localhost:9391)
    #[arg(
        long,
        global = true,
        value_name = "HOST:PORT[,…]",
        help_heading = CLIENT_OPTIONS,
        value_parser = parse_addresses
    )]
    #[expect(clippy::option_option, reason = "the flag's value is optional")]
    admin: Option<Option<String>>,
    /// With --admin: directory with ca.crt, tls.crt and tls.key of a node or an operator; required if
    /// the nodes use TLS between them
    #[arg(
        long,
        global = true,
        value_name = "DIR",
        env = "CHRONIK_TLS_DIR",
        hide_env = true,
        help_heading = CLIENT_OPTIONS
    )]
    tls_dir: Option<PathBuf>,
}

/// A connection to the cluster.
pub(super) enum Access {
    Kafka(Arc<NetworkClient>),
    Admin(AdminServiceClient),
}

impl AccessArgs {
    pub(super) async fn connect(&self, global: &GlobalArgs) -> Result<Access, Failure> {
        Ok(match self.admin() {
            Some(admin) => Access::Admin(admin.connect().await?.client),
            None => Access::Kafka(global.connect().await?),
        })
    }

    /// Connects for a command that only describes topics or groups.
    pub(super) async fn connect_to_describe(
        &self,
        global: &GlobalArgs,
    ) -> Result<Arc<NetworkClient>, Failure> {
        match self.admin() {
            Some(admin) => admin_port::kafka_client(admin).await,
            None => global.connect().await,
        }
    }

    /// The `--admin` flag that a suggested command needs to reach the same cluster.
    pub(super) fn admin_flag(&self) -> String {
        self.admin().map_or_default(|admin| admin.admin_flag())
    }

    pub(super) fn admin(&self) -> Option<AdminArgs> {
        let address = self
            .admin
            .clone()?
            .or_else(|| std::env::var("CHRONIK_ADMIN").ok());
        Some(AdminArgs::new(
            address.unwrap_or_else(|| DEFAULT_ADMIN_ADDRESS.to_owned()),
            self.tls_dir.clone(),
        ))
    }
}
