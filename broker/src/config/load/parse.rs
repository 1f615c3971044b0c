//! Parses the values of Chronik's own settings. Errors say what is allowed.

use std::path::PathBuf;

use crate::config::{HostPort, InitialVoter};
use crate::ids::NodeId;
use crate::security::Principal;
use crate::wal::Durability;

/// Parses `HOST:PORT`, or Kafka's `PLAINTEXT://HOST:PORT`.
pub(super) fn address(text: &str) -> Result<HostPort, String> {
    if text.contains("://") {
        listener(text)
    } else {
        text.parse()
    }
}

/// Parses Kafka's setting `listeners`. Chronik has one listener, without TLS and SASL.
fn listener(text: &str) -> Result<HostPort, String> {
    if text.contains(',') {
        return Err("must be one address, because Chronik has one listener".to_owned());
    }
    let Some((protocol, address)) = text.trim().split_once("://") else {
        return Err("must be PLAINTEXT://host:port".to_owned());
    };
    if protocol != "PLAINTEXT" {
        return Err(format!(
            "the protocol must be PLAINTEXT, because Chronik does not support {protocol}"
        ));
    }
    address.parse()
}

/// Parses the address that clients connect to. Port 0 stands for the port that the node listens on.
pub(super) fn advertised_address(text: &str) -> Result<HostPort, String> {
    let address = address(text)?;
    if address.is_wildcard() {
        return Err("clients cannot connect to a wildcard address".to_owned());
    }
    Ok(address)
}

/// Parses an address that other nodes connect to.
pub(super) fn peer_address(text: &str) -> Result<HostPort, String> {
    let address: HostPort = text.parse()?;
    if address.is_wildcard() {
        return Err("other nodes cannot connect to a wildcard address".to_owned());
    }
    if address.port == 0 {
        return Err("other nodes cannot connect to port 0".to_owned());
    }
    Ok(address)
}

/// Parses `HOST:PORT,…`.
pub(super) fn peer_addresses(text: &str) -> Result<Vec<HostPort>, String> {
    text.split(',')
        .map(|item| peer_address(item.trim()))
        .collect()
}

/// Parses `ID@HOST:PORT,…`.
pub(super) fn initial_voters(text: &str) -> Result<Vec<InitialVoter>, String> {
    let voter = |item: &str| {
        let (id, address) = item.split_once('@').ok_or("must be ID@HOST:PORT,…")?;
        let id: i32 = id
            .trim()
            .parse()
            .map_err(|_| format!("{id:?} is not a node id"))?;
        let node = NodeId::try_from(id).map_err(|error| error.to_string())?;
        Ok(InitialVoter {
            node,
            address: peer_address(address.trim())?,
        })
    };
    text.split(',').map(voter).collect()
}

pub(super) fn node_id(text: &str) -> Result<NodeId, String> {
    let number: i32 = text
        .parse()
        .map_err(|_| "must be a whole number".to_owned())?;
    NodeId::try_from(number).map_err(|error| error.to_string())
}

pub(super) fn cluster_id(text: &str) -> Result<String, String> {
    let valid = (1..=36).contains(&text.len())
        && text
            .bytes()
            .all(|it| it.is_ascii_alphanumeric() || b"-_".contains(&it));
    if valid {
        Ok(text.to_owned())
    } else {
        Err("must be 1 to 36 letters, digits, - and _".to_owned())
    }
}

pub(super) fn data_dir(text: &str) -> Result<PathBuf, String> {
    if text.contains(',') {
        return Err("must be one folder, because Chronik has one data folder".to_owned());
    }
    folder(text)
}

pub(super) fn folder(text: &str) -> Result<PathBuf, String> {
    if text.is_empty() {
        Err("must be the path of a folder".to_owned())
    } else {
        Ok(PathBuf::from(text))
    }
}

pub(super) fn file(text: &str) -> Result<PathBuf, String> {
    if text.is_empty() {
        Err("must be the path of a file".to_owned())
    } else {
        Ok(PathBuf::from(text))
    }
}

pub(super) fn byte_size(text: &str) -> Result<u32, String> {
    match text.parse() {
        Ok(bytes @ 1..) => Ok(bytes),
        _ => Err(format!("must be a number of bytes from 1 to {}", u32::MAX)),
    }
}

pub(super) fn durability(text: &str) -> Result<Durability, String> {
    match text {
        "fsync" => Ok(Durability::Fsync),
        "os" => Ok(Durability::Os),
        _ => Err("must be fsync or os".to_owned()),
    }
}

/// Returns whether `authorizer.class.name` turns the authorizer on.
pub(super) fn authorizer_class(text: &str) -> Result<bool, String> {
    const STANDARD: &str = "org.apache.kafka.metadata.authorizer.StandardAuthorizer";
    match text {
        "" => Ok(false),
        STANDARD => Ok(true),
        _ => Err(format!(
            "must be {STANDARD}, because Chronik cannot load Java classes"
        )),
    }
}

/// Parses `User:NAME;…`. The separator is not a comma, because the names of certificates have
/// commas.
pub(super) fn principals(text: &str) -> Result<Vec<Principal>, String> {
    text.split(';')
        .map(str::trim)
        .filter(|item| !item.is_empty())
        .map(|item| item.parse().map_err(|error| format!("{error}")))
        .collect()
}

pub(super) fn boolean(text: &str) -> Result<bool, String> {
    match text.to_ascii_lowercase().as_str() {
        "true" => Ok(true),
        "false" => Ok(false),
        _ => Err("must be true or false".to_owned()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn kafka_listeners() {
        assert_eq!(
            listener("PLAINTEXT://:9").map(|it| it.to_string()),
            Ok("[::]:9".to_owned())
        );
        for wrong in [
            "SSL://a:1",
            "a:1",
            "PLAINTEXT://a:1,PLAINTEXT://b:1",
            "PLAINTEXT://a",
        ] {
            assert!(listener(wrong).is_err(), "{wrong}");
        }
    }
}
