//! Parses the values of Chronik's own settings. Errors say what is allowed.

use std::path::PathBuf;
use std::time::Duration;

use chronik_base::ids::NodeId;
use chronik_base::security::Principal;
use chronik_core::wal::Durability;

use crate::{HostPort, InitialVoter, NamedAddress};

/// Parses the addresses that clients connect to. As in Kafka, one without a host stands for the name
/// of the machine, which is the default.
pub(super) fn advertised_addresses(text: &str) -> Result<Vec<NamedAddress>, String> {
    let mut addresses = NamedAddress::parse_list(text)?;
    let text = text.to_ascii_uppercase();
    for it in &mut addresses {
        let without_host = format!("{}://:", it.name_or_default());
        let mut items = text.split([',', '\n']);
        if items.any(|item| item.trim().starts_with(&without_host)) {
            it.address.host.clear();
        } else if it.address.is_wildcard() {
            return Err("clients cannot connect to a wildcard address".to_owned());
        }
    }
    Ok(addresses)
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

/// Parses the data directories. `name` is the one under which the setting was given: only Kafka's
/// names take a list.
pub(super) fn data_dirs(name: &str, text: &str) -> Result<Vec<PathBuf>, String> {
    if name == "data_dir" && text.contains(',') {
        return Err("must be one directory; list several in log.dirs".to_owned());
    }
    if text.contains(',') && text.split(',').any(|item| item.trim().is_empty()) {
        return Err("has an empty entry; remove the extra comma".to_owned());
    }
    text.split(',').map(|item| folder(item.trim())).collect()
}

pub(super) fn folder(text: &str) -> Result<PathBuf, String> {
    if text.is_empty() {
        Err("must be the path of a directory".to_owned())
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

pub(super) fn cores(text: &str) -> Result<usize, String> {
    match text.parse::<u16>() {
        Ok(cores @ 1..) => Ok(cores.into()),
        _ => Err(format!("must be a whole number from 1 to {}", u16::MAX)),
    }
}

pub(super) fn memory(text: &str) -> Result<u64, String> {
    text.parse()
        .map_err(|_| "must be a number of bytes, without a unit".to_owned())
}

pub(super) fn response_memory(text: &str) -> Result<usize, String> {
    const MIN_BYTES: u32 = 8 << 20;
    match text.parse() {
        Ok(bytes @ MIN_BYTES..) => Ok(bytes as usize),
        _ => Err(format!(
            "must be a number of bytes from {MIN_BYTES} to {}",
            u32::MAX
        )),
    }
}

/// Parses milliseconds, of a second at least.
pub(super) fn timeout(text: &str) -> Result<Duration, String> {
    match text.parse::<u32>() {
        Ok(ms @ 1000..) => Ok(Duration::from_millis(ms.into())),
        _ => Err(format!(
            "must be a number of milliseconds from 1000 to {}",
            u32::MAX
        )),
    }
}

pub(super) fn byte_rate(text: &str) -> Result<u64, String> {
    text.parse()
        .map_err(|_| "must be a number of bytes per second, or 0".to_owned())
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
        .map(|item| {
            Principal::parse_typed(item).map_err(|error| format!("{error}, with ; between several"))
        })
        .collect()
}

pub(super) fn boolean(text: &str) -> Result<bool, String> {
    match text.to_ascii_lowercase().as_str() {
        "true" => Ok(true),
        "false" => Ok(false),
        _ => Err("must be true or false".to_owned()),
    }
}
