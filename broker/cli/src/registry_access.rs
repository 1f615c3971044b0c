//! How commands reach a schema registry, and name and load its schemas.

use std::fmt;
use std::str::FromStr;

use chronik_client::Properties;
use chronik_client::schema_registry::{
    RegistryClient, RegistryError, SchemaText, URL_PROPERTY, Version,
};
use chronik_schema::{Schema, SchemaId};
use clap::Args;

use super::Failure;
use super::args::{CLIENT_OPTIONS, GlobalArgs};

/// The registry of `chronik dev` with its default ports.
const DEFAULT_URL: &str = "http://localhost:9691";

#[derive(Debug, Args)]
pub(super) struct RegistryArgs {
    /// URLs of the schema registry; the first that answers is used (default: schema.registry.url of
    /// --command-config, or http://localhost:9691 if no cluster is named either)
    // It has no value parser, whose errors would quote a password in it.
    #[arg(
        long,
        global = true,
        value_name = "URL[,…]",
        env = "CHRONIK_SCHEMA_REGISTRY",
        hide_env = true,
        help_heading = CLIENT_OPTIONS
    )]
    schema_registry: Option<String>,
}

impl RegistryArgs {
    pub(super) fn client(&self, global: &GlobalArgs) -> Result<RegistryClient, Failure> {
        let (file, empty) = (global.properties()?, Properties::default());
        let properties = file.unwrap_or(&empty);
        // The ids of a registry on this machine mean nothing in another cluster.
        let default = (global.has_default_bootstrap && file.is_none()).then_some(DEFAULT_URL);
        let urls = self
            .schema_registry
            .as_deref()
            .or(properties.get(URL_PROPERTY))
            .or(default);
        let urls = urls.ok_or_else(|| {
            Failure::Usage(format!(
                "which schema registry? Set --schema-registry URL, CHRONIK_SCHEMA_REGISTRY, or {URL_PROPERTY} in \
                 the file of --command-config"
            ))
        })?;
        Ok(RegistryClient::new(urls, properties)?)
    }
}

impl From<RegistryError> for Failure {
    fn from(why: RegistryError) -> Self {
        match why {
            RegistryError::Invalid(why) => Self::Usage(why),
            _ => Self::Failed(why.to_string()),
        }
    }
}

/// `SUBJECT[:VERSION]`. A subject may have colons of its own.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Selector {
    pub(super) subject: String,
    pub(super) version: Option<Version>,
}

impl FromStr for Selector {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let wrong =
            "must be SUBJECT or SUBJECT:VERSION, where a version is latest or a number from 1";
        let (subject, version) = match text.rsplit_once(':') {
            Some((subject, "latest")) => (subject, Some(Version::Latest)),
            // An empty version is probably a variable that is not set, and must not mean all versions.
            Some((subject, number))
                if number.bytes().all(|it| it.is_ascii_digit() || it == b'-') =>
            {
                let number = number.parse().ok().filter(|it| *it > 0).ok_or(wrong)?;
                (subject, Some(Version::Number(number)))
            }
            _ => (text, None),
        };
        if subject.is_empty() {
            return Err(wrong);
        }
        Ok(Self {
            subject: subject.to_owned(),
            version,
        })
    }
}

impl fmt::Display for Selector {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.subject)?;
        self.version
            .map_or(Ok(()), |version| write!(f, ":{version}"))
    }
}

pub(super) async fn fetch(
    registry: &RegistryClient,
    id: SchemaId,
) -> Result<SchemaText, RegistryError> {
    match id {
        SchemaId::Id(id) => registry.schema_by_id(id).await,
        SchemaId::Guid(guid) => registry.schema_by_guid(&guid.to_string()).await,
    }
}

/// Parses a schema with its references. The inner error says what is wrong with the schema itself.
pub(super) async fn parse(
    registry: &RegistryClient,
    schema: &SchemaText,
) -> Result<Result<Schema, String>, RegistryError> {
    let references = match registry.references(schema).await {
        Err(RegistryError::References(why)) => return Ok(Err(why)),
        other => other?,
    };
    let parsed =
        (schema.format.parse()).and_then(|format| Schema::parse(format, &schema.text, &references));
    Ok(parsed.map_err(|why| why.to_string()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_number_or_latest_is_a_version() {
        for (text, subject, version) in [
            ("s", "s", None),
            ("s:2", "s", Some(Version::Number(2))),
            ("urn:s", "urn:s", None),
            ("s:2:latest", "s:2", Some(Version::Latest)),
        ] {
            let selector: Selector = text.parse().unwrap();
            assert_eq!((&*selector.subject, selector.version), (subject, version));
        }
        for wrong in ["", ":1", "s:", "s:0", "s:-1", "s:99999999999"] {
            assert!(wrong.parse::<Selector>().is_err(), "{wrong}");
        }
    }
}
