//! Arguments that several commands share.

use std::fmt::Display;
use std::path::{Path, PathBuf};
use std::sync::{Arc, OnceLock};

use chronik_base::io::path;
use chronik_base::io::text::read_text_file;
use chronik_base::record::Compression;
use chronik_client::admin::suggest_name;
use chronik_client::{
    ClientError, ClientSecurity, DEFAULT_BOOTSTRAP, NetworkClient, Properties, PropertyError,
};
use chronik_config::HostPort;
use clap::{ArgMatches, Args, ValueEnum};
use parking_lot::Mutex;

use super::address_flags::{bootstrap_flag, command_config_flag};
use super::output::{Output, OutputFormat};
use super::{Failure, exit};

/// The heading in the help of the flags that say how to reach a cluster.
pub(super) const CLIENT_OPTIONS: &str = "Client options";

/// The flags that every command accepts.
#[derive(Args)]
pub(super) struct GlobalArgs {
    /// Kafka addresses of one or more nodes; the first that answers is used
    #[arg(
        short,
        long,
        visible_alias = "bootstrap-server",
        alias = "brokers",
        global = true,
        value_name = "HOST:PORT[,…]",
        default_value = DEFAULT_BOOTSTRAP,
        env = "CHRONIK_BOOTSTRAP",
        hide_env = true,
        help_heading = CLIENT_OPTIONS,
        value_parser = parse_addresses
    )]
    bootstrap: String,
    /// Whether neither the flag nor its variable is set.
    #[arg(skip)]
    pub(super) has_default_bootstrap: bool,
    /// Properties file with the client's settings for TLS and SASL, as for Kafka's tools
    #[arg(
        long,
        aliases = ["consumer.config", "producer.config"],
        global = true,
        value_name = "FILE",
        env = "CHRONIK_COMMAND_CONFIG",
        hide_env = true,
        help_heading = CLIENT_OPTIONS
    )]
    command_config: Option<PathBuf>,
    /// Output format
    #[arg(
        long,
        global = true,
        value_name = "FORMAT",
        value_enum,
        default_value_t = OutputFormat::Table,
        // After the command's own flags.
        display_order = 100
    )]
    pub(super) output: OutputFormat,
    #[arg(skip)]
    properties: OnceLock<Properties>,
    /// The client of the last `connect`.
    #[arg(skip)]
    client: Mutex<Option<Arc<NetworkClient>>>,
}

impl GlobalArgs {
    /// Connects to the cluster at `--bootstrap`.
    pub(super) async fn connect(&self) -> Result<Arc<NetworkClient>, Failure> {
        let report_retry = |why: &ClientError| match why {
            ClientError::Throttled { .. } => exit::note(&why.to_string()),
            _ => exit::note(&format!("still trying: {why}")),
        };
        let (bootstrap, security) = match self.command_config.as_ref().zip(self.properties()?) {
            None => (self.bootstrap.clone(), ClientSecurity::default()),
            Some((path, properties)) => self.apply_command_config(properties).map_err(|why| {
                Failure::Usage(format!("--command-config {}: {why}", path.display()))
            })?,
        };
        let client =
            NetworkClient::connect_with(&bootstrap, security, Arc::new(report_retry)).await?;
        *self.client.lock() = Some(client.clone());
        Ok(client)
    }

    /// Runs a command. If it fails because a topic or a group does not exist, suggests a similar name.
    pub(super) async fn suggesting_names(
        &self,
        command: impl Future<Output = Result<(), Failure>>,
    ) -> Result<(), Failure> {
        let outcome = command.await;
        let client = self.client.lock().take();
        match (outcome, client) {
            (Err(Failure::Broker(why)), Some(client)) => {
                Err(suggest_name(&client, why).await.into())
            }
            (outcome, _) => outcome,
        }
    }

    /// Returns the addresses to connect to, and how. The file's addresses come before the default,
    /// so that its credentials are not sent to a broker that happens to run on this machine.
    fn apply_command_config(
        &self,
        properties: &Properties,
    ) -> Result<(String, ClientSecurity), String> {
        let text = |why: PropertyError| why.to_string();
        let bootstrap = match properties.get("bootstrap.servers") {
            Some(servers) if self.has_default_bootstrap => {
                parse_addresses(servers).map_err(|why| format!("bootstrap.servers {why}"))?
            }
            _ => self.bootstrap.clone(),
        };
        Ok((bootstrap, ClientSecurity::new(properties).map_err(text)?))
    }

    /// The properties of `--command-config`. The file is read only once, because it may be a pipe.
    pub(super) fn properties(&self) -> Result<Option<&Properties>, Failure> {
        let Some(path) = &self.command_config else {
            return Ok(None);
        };
        if let Some(properties) = self.properties.get() {
            return Ok(Some(properties));
        }
        let properties = read_properties("--command-config", path)?;
        Ok(Some(self.properties.get_or_init(|| properties)))
    }

    /// Standard output in the format of `--output`.
    pub(super) fn stdout(&self) -> Output {
        Output::stdout(self.output)
    }

    /// The flags `--bootstrap` and `--command-config` that a suggested command needs
    /// to reach the same cluster.
    pub(super) fn bootstrap_flag(&self) -> String {
        bootstrap_flag(&self.bootstrap) + &command_config_flag(self.command_config.as_deref())
    }
}

/// Reads the properties file that a flag names.
pub(super) fn read_properties(flag: &str, path: &Path) -> Result<Properties, Failure> {
    let invalid = |why: &dyn Display| Failure::Usage(format!("{flag} {}: {why}", path.display()));
    let bytes = std::fs::read(path).map_err(|why| invalid(&why))?;
    Properties::parse(&bytes).map_err(|why| invalid(&why))
}

/// Refuses a file's content in any flag that takes a path, because errors quote paths. A value parser
/// can't do this: its errors quote the value too.
pub(super) fn check_paths(matches: &ArgMatches) -> Result<(), Failure> {
    for id in matches.ids() {
        // The other arguments have other types.
        let paths = matches.try_get_many::<PathBuf>(id.as_str()).ok().flatten();
        for given in paths.into_iter().flatten() {
            path::check(&given.to_string_lossy()).map_err(|why| {
                Failure::Usage(format!("invalid {}: {why}", id.as_str().replace('_', "-")))
            })?;
        }
    }
    matches
        .subcommand()
        .map_or(Ok(()), |(_, it)| check_paths(it))
}

/// Checks the syntax of a comma-separated list of addresses.
pub(super) fn parse_addresses(text: &str) -> Result<String, String> {
    let items = || {
        text.split(',')
            .map(str::trim)
            .filter(|item| !item.is_empty())
    };
    let is_valid = |item: &str| !item.starts_with(':') && item.parse::<HostPort>().is_ok();
    if items().next().is_none() || !items().all(is_valid) {
        return Err("must be HOST:PORT[,HOST:PORT…]".to_owned());
    }
    Ok(text.to_owned())
}

/// Parses `NAME=VALUE`. The value may contain more equals signs.
pub(super) fn parse_setting(text: &str) -> Result<(String, String), String> {
    match text.split_once('=') {
        Some((name, value)) if !name.is_empty() => Ok((name.to_owned(), value.to_owned())),
        _ => Err("must be NAME=VALUE".to_owned()),
    }
}

/// Why an input is no text.
pub(super) const ZERO_BYTE: &str =
    "has a zero byte, so it is binary, or UTF-16 without a byte-order mark; save it as UTF-8";

/// Reads and parses a text file that an argument names.
pub(super) fn parse_file<T, E: Display>(
    path: &Path,
    parse: impl FnOnce(&str) -> Result<T, E>,
) -> Result<T, Failure> {
    let invalid = |why: &dyn Display| Failure::Usage(format!("{}: {why}", path.display()));
    let text = read_text_file(path).map_err(|why| invalid(&why))?;
    if text.contains('\0') {
        return Err(invalid(&format!("it {ZERO_BYTE}")));
    }
    parse(&text).map_err(|why| invalid(&why))
}

/// The values of `--compression`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub(super) enum Codec {
    None,
    Gzip,
    Snappy,
    Lz4,
    Zstd,
}

impl From<Codec> for Compression {
    fn from(codec: Codec) -> Self {
        match codec {
            Codec::None => Self::None,
            Codec::Gzip => Self::Gzip,
            Codec::Snappy => Self::Snappy,
            Codec::Lz4 => Self::Lz4,
            Codec::Zstd => Self::Zstd,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_setting_splits_at_the_first_equals_sign() {
        assert_eq!(
            parse_setting("a=b=c"),
            Ok(("a".to_owned(), "b=c".to_owned()))
        );
        assert_eq!(parse_setting("a="), Ok(("a".to_owned(), String::new())));
        assert!(parse_setting("=b").is_err() && parse_setting("a").is_err());
    }
}
