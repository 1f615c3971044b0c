//! TLS and credentials for a schema registry, from the properties of Confluent's clients. Those for
//! Kafka are not used, because the registry may be somebody else's.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use hyper::header::HeaderValue;
use rustls::ClientConfig;

use super::sasl::UserPassword;
use super::tls::TlsConfig;
use super::{Properties, PropertyError, jaas};

/// The properties for TLS must begin with it, and the others may.
const PREFIX: &str = "schema.registry.";
const BASIC_SOURCE: &str = "basic.auth.credentials.source";
const USER_INFO: &str = "basic.auth.user.info";
const BEARER_SOURCE: &str = "bearer.auth.credentials.source";
const TOKEN: &str = "bearer.auth.token";

/// Without `is_used`, no certificates are read.
pub(crate) fn tls(properties: &Properties, is_used: bool) -> Result<ClientConfig, PropertyError> {
    let config = if is_used {
        let own = properties.iter().filter_map(|(name, value)| {
            Some((name.strip_prefix(PREFIX)?.to_owned(), value.to_owned()))
        });
        let explain = |why| PropertyError(format!("{why} (with {PREFIX} before each name)"));
        TlsConfig::new(&own.collect()).map_err(explain)?
    } else {
        TlsConfig::without_trust()
    };
    Ok((*config.0).clone())
}

/// The header `Authorization` for a registry. `in_url` is the `USER:PASSWORD` of its URL.
pub(crate) fn authorization(
    properties: &Properties,
    in_url: Option<&str>,
) -> Result<Option<HeaderValue>, PropertyError> {
    let (name, text) = match (user_info(properties, in_url)?, token(properties)?) {
        (None, None) => return Ok(None),
        (Some(pair), None) => (USER_INFO, format!("Basic {}", STANDARD.encode(pair))),
        (None, Some(token)) => (TOKEN, format!("Bearer {token}")),
        (Some(_), Some(_)) => {
            return Err(PropertyError::new(
                TOKEN,
                "there is a password too; use only one of them",
            ));
        }
    };
    let header = HeaderValue::from_bytes(text.as_bytes());
    let mut header = header.map_err(|_| PropertyError::new(name, "it has a control character"))?;
    header.set_sensitive(true);
    Ok(Some(header))
}

fn get<'a>(properties: &'a Properties, name: &str) -> Result<Option<&'a str>, PropertyError> {
    let value = properties
        .get(&format!("{PREFIX}{name}"))
        .or(properties.get(name));
    if properties.get("config.providers").is_some() && value.is_some_and(|it| it.contains("${")) {
        let why = "config.providers are not supported; write the value itself";
        return Err(PropertyError::new(name, why));
    }
    Ok(value)
}

fn user_info(
    properties: &Properties,
    in_url: Option<&str>,
) -> Result<Option<String>, PropertyError> {
    let source = get(properties, BASIC_SOURCE)?.map(str::to_ascii_uppercase);
    let pair = match (source.as_deref(), get(properties, USER_INFO)?) {
        (Some("SASL_INHERIT"), _) => {
            properties.check_no_placeholders()?;
            let login = UserPassword::new(properties, &jaas::options(properties)?)?;
            return Ok(Some(login.joined()));
        }
        (None | Some("USER_INFO"), Some(pair)) if pair.contains(':') => Some(pair),
        (None, Some(_)) | (Some("USER_INFO"), _) => {
            return Err(PropertyError::new(USER_INFO, "it must be USER:PASSWORD"));
        }
        (None | Some("URL"), _) => in_url,
        (Some(_), _) => {
            return Err(PropertyError::new(
                BASIC_SOURCE,
                "it must be URL, USER_INFO or SASL_INHERIT",
            ));
        }
    };
    Ok(pair.map(str::to_owned))
}

fn token(properties: &Properties) -> Result<Option<&str>, PropertyError> {
    match (get(properties, BEARER_SOURCE)?, get(properties, TOKEN)?) {
        (Some(source), _) if !source.eq_ignore_ascii_case("STATIC_TOKEN") => {
            Err(PropertyError::new(
                BEARER_SOURCE,
                format!("only STATIC_TOKEN is supported; put a token into {TOKEN}"),
            ))
        }
        (Some(_), None) => Err(PropertyError::new(TOKEN, "it is missing")),
        (_, token) => Ok(token),
    }
}
