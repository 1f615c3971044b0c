//! The flags that name an object store, for the commands that read it without a cluster.

use std::path::PathBuf;
use std::sync::Arc;

use chronik_base::io::disk::real::RealDisk;
use chronik_base::io::rng::Rng;
use chronik_config::{environment, load_store};
use chronik_remote::backup::BackupError;
use chronik_remote::store::{Store, StoreError};
use clap::Args;

use crate::Failure;
use crate::args::parse_setting;

/// The object store's settings are those of a node: from the file, from `CHRONIK_*` environment variables
/// and from these flags.
#[derive(Debug, Args)]
pub(super) struct StoreArgs {
    /// A node's file with settings, which names the object store; CHRONIK_* variables override it
    #[arg(long, value_name = "FILE", env = "CHRONIK_CONFIG", hide_env = true)]
    config: Option<PathBuf>,
    /// Set one of the settings chronik.remote.*; may be repeated
    #[arg(long, value_name = "NAME=VALUE", value_parser = parse_setting)]
    set: Vec<(String, String)>,
}

impl StoreArgs {
    pub(super) fn open(&self) -> Result<Store, Failure> {
        let config = load_store(self.config.as_deref(), environment(), self.set.clone())
            .map_err(|why| Failure::Usage(why.to_string()))?;
        let config = config.ok_or_else(|| {
            Failure::Usage(
                "no object store is named: give a node's settings with --config FILE, or --set chronik.remote.url=URL"
                    .to_owned(),
            )
        })?;
        Store::open(&config, Arc::new(RealDisk), Rng::from_os())
            .map_err(|why| Failure::Usage(why.to_string()))
    }
}

impl From<BackupError> for Failure {
    fn from(why: BackupError) -> Self {
        Self::Failed(why.to_string())
    }
}

impl From<StoreError> for Failure {
    fn from(why: StoreError) -> Self {
        Self::Failed(why.to_string())
    }
}
