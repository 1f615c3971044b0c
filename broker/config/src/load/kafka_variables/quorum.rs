//! Kafka's controllers become the initial voters, on the same ports. Without this, each container of
//! a cluster would form a cluster by itself.

use std::net::IpAddr;
use std::path::Path;

use super::{AUTHORIZER, Variables, variable_name};
use crate::listeners::parse_protocol_map;
use crate::load::sources::RawSetting;
use crate::{ConfigError, DirContent, HostPort, Machine, SecurityProtocol};

const STATIC_VOTERS: &str = "controller.quorum.voters";
/// Bitnami's variable for `kafka-storage format --initial-controllers` (KIP-853).
const INITIAL_CONTROLLERS: &str = "initial.controllers";
const BOOTSTRAP_SERVERS: &str = "controller.quorum.bootstrap.servers";
/// The variables that list controllers. The first one that is set counts.
const LISTS: [&str; 3] = [STATIC_VOTERS, INITIAL_CONTROLLERS, BOOTSTRAP_SERVERS];
/// The cluster id of several nodes whose variables have none.
const DEFAULT_CLUSTER_ID: &str = "kafka-cluster";

/// An item of a list: `ID@HOST:PORT:DIRECTORY`, of which the id and the directory are optional.
struct Controller {
    id: Option<String>,
    address: String,
}

/// How a node finds its cluster.
enum Plan {
    Alone,
    Voter,
    /// The controllers are its seeds.
    Join,
    /// The variables describe several nodes, which would not find each other for this reason.
    Impossible(String),
}

/// Derives the settings that connect the node to the controllers. Returns whether there are any.
pub(super) fn derive(
    variables: &mut Variables<'_>,
    data_dir: &Path,
    machine: &dyn Machine,
    warnings: &mut Vec<String>,
) -> Result<bool, ConfigError> {
    let list = LISTS
        .into_iter()
        .find(|it| !controllers(variables.value(it)).is_empty());
    let Some(list) = list.and_then(|name| variables.get(name).cloned()) else {
        return Ok(false);
    };
    let controllers = controllers(&list.value);
    let has_ids = controllers.iter().all(|it| it.id.is_some());
    // Every release that reads the variables has derived the cluster from such a list.
    let is_static =
        variables.is_read() && !variables.is_file() && list.name == STATIC_VOTERS && has_ids;
    if !is_static
        && variables
            .own("initial_voters")
            .or(variables.own("seeds"))
            .is_some()
    {
        return Ok(false);
    }
    let plan = if !variables.is_read() {
        match controllers.len() {
            1 => Plan::Alone,
            _ => Plan::Impossible(variables.why_unused()),
        }
    } else if has_ids {
        plan_by_ids(variables, &controllers, is_static)
    } else {
        plan_by_addresses(variables, &controllers, machine)
    };
    let variable = variable_name(&list);
    // Clusters that an earlier release formed from these variables have the same id and different
    // histories. Their Raft groups must never meet.
    let keeps_its_cluster = || {
        let content = machine.content(data_dir);
        !is_static
            && content
                == DirContent::Node {
                    has_other_cluster: true,
                }
    };
    let [voters, own] = if variables.is_file() {
        [STATIC_VOTERS, "initial_voters or seeds"]
    } else {
        [
            "KAFKA_CONTROLLER_QUORUM_VOTERS",
            "CHRONIK_INITIAL_VOTERS or CHRONIK_SEEDS",
        ]
    };
    match plan {
        Plan::Alone => Ok(false),
        _ if keeps_its_cluster() => {
            warnings.push(format!(
                "{variable} names other nodes, but this node does not join them, because its data directory belongs \
                 to a cluster that was formed without it; to form one cluster, start all nodes with empty \
                 data directories"
            ));
            Ok(false)
        }
        Plan::Impossible(why) => Err(ConfigError::Variables(format!(
            "{variable} names other nodes, but each would form a cluster by itself: {why}. List 3 or 5 controllers \
             as ID@HOST:PORT in {voters}, or set {own}"
        ))),
        Plan::Voter | Plan::Join => {
            derive_links(variables, &list);
            if matches!(plan, Plan::Voter) {
                derive_voter(variables, &list, &controllers);
            } else {
                derive_seeds(variables, &list, &controllers);
            }
            Ok(true)
        }
    }
}

fn controllers(list: &str) -> Vec<Controller> {
    let controller = |item: &str| {
        let (id, address) = match item.split_once('@') {
            Some((id, address)) => (Some(id.trim().to_owned()), address),
            None => (None, item),
        };
        let without_directory = address.rsplit_once(':').map(|(address, _)| address);
        let address = without_directory
            .filter(|it| it.parse::<HostPort>().is_ok())
            .unwrap_or(address);
        Controller {
            id,
            address: address.to_owned(),
        }
    };
    let items = list.split(',').map(str::trim);
    items.filter(|it| !it.is_empty()).map(controller).collect()
}

/// A single container keeps its admin service on loopback, so no other node can reach it.
const ONE_CONTROLLER: &str = "a node that is the only controller accepts no others";

fn plan_by_ids(variables: &Variables<'_>, controllers: &[Controller], is_static: bool) -> Plan {
    let own = variables.get("node_id").or(variables.own("node_id"));
    let own = own.map(|raw| raw.value.trim());
    let is_voter = controllers.iter().any(|it| it.id.as_deref() == own);
    let has_others = !is_static && self::controllers(variables.value(BOOTSTRAP_SERVERS)).len() > 1;
    match (is_voter, controllers.len()) {
        (true, 1) if !has_others => Plan::Alone,
        (_, 1) if !is_static => Plan::Impossible(ONE_CONTROLLER.to_owned()),
        (true, _) => Plan::Voter,
        (false, _) => Plan::Join,
    }
}

fn plan_by_addresses(
    variables: &Variables<'_>,
    controllers: &[Controller],
    machine: &dyn Machine,
) -> Plan {
    let is_only_broker = variables.value("process.roles") == "broker";
    match controllers {
        [_] if is_only_broker => Plan::Impossible(ONE_CONTROLLER.to_owned()),
        _ if is_only_broker => Plan::Join,
        [only] if is_own_address(variables, &only.address, machine) => Plan::Alone,
        [only] => Plan::Impossible(format!(
            "{:?} is not this node's controller listener, and {ONE_CONTROLLER}",
            only.address
        )),
        _ if variables.is_file() => Plan::Impossible("the list has no node ids".to_owned()),
        _ => Plan::Impossible(
            "the list has no node ids, and KAFKA_INITIAL_CONTROLLERS is not set".to_owned(),
        ),
    }
}

fn is_own_address(variables: &Variables<'_>, address: &str, machine: &dyn Machine) -> bool {
    let Ok(HostPort { host, port }) = address.parse() else {
        return false;
    };
    let advertised = variables.addresses("advertised_addr");
    let all = [variables.addresses("kafka_addr"), advertised.clone()].concat();
    let names = variables.controller_listeners();
    let of_controller = all
        .iter()
        .filter(|it| names.iter().any(|name| name == it.name_or_default()));
    let ports: Vec<u16> = of_controller.map(|it| it.address.port).collect();
    // The name of a container that has not started yet can't be resolved either. But a node that
    // advertises only loopback addresses can't be meant to work with other containers.
    let is_local =
        || !advertised.is_empty() && advertised.iter().all(|it| is_loopback(&it.address.host));
    (ports.is_empty() || ports.contains(&port))
        && (is_loopback(&host)
            || all.iter().any(|it| it.address.host == host)
            || machine.is_own_host(&host).unwrap_or_else(is_local))
}

fn is_loopback(host: &str) -> bool {
    host == "localhost" || host.parse::<IpAddr>().is_ok_and(|it| it.is_loopback())
}

fn derive_links(variables: &mut Variables<'_>, list: &RawSetting) {
    variables.interpreted.extend(LISTS);
    variables.derive(list, "cluster_id", DEFAULT_CLUSTER_ID.to_owned());
    // The admin service has no ACLs, so a node with an authorizer does not open it to the network.
    let has_authorizer =
        variables.own(AUTHORIZER).is_some() || !variables.value(AUTHORIZER).is_empty();
    // The links carry what Kafka sends over both of these listeners.
    let listeners = [
        controller_listener(variables),
        inter_broker_listener(variables),
    ];
    if variables.own("tls_dir").is_none()
        && !has_authorizer
        && listeners.iter().all(|it| is_plaintext(variables, it))
    {
        variables.derive(list, "insecure_links", "true".to_owned());
    }
}

fn derive_voter(variables: &mut Variables<'_>, list: &RawSetting, controllers: &[Controller]) {
    let voter =
        |it: &Controller| format!("{}@{}", it.id.as_deref().unwrap_or_default(), it.address);
    let voters: Vec<String> = controllers.iter().map(voter).collect();
    variables.derive(list, "initial_voters", voters.join(","));
    if let Some(address) = address_of(variables, "kafka_addr", &controller_listener(variables)) {
        variables.derive(list, "grpc_addr", address.to_string());
    }
}

fn derive_seeds(variables: &mut Variables<'_>, list: &RawSetting, controllers: &[Controller]) {
    let seeds: Vec<&str> = controllers.iter().map(|it| it.address.as_str()).collect();
    variables.derive(list, "seeds", seeds.join(","));
    let advertised = address_of(
        variables,
        "advertised_addr",
        &inter_broker_listener(variables),
    );
    let bound = variables
        .own("grpc_addr")
        .and_then(|raw| raw.value.trim().parse::<HostPort>().ok());
    let port = bound.map_or(9391, |it| it.port);
    if let Some(address) = advertised.filter(|it| !it.is_wildcard() && port != 0) {
        let address = HostPort { port, ..address };
        variables.derive(list, "grpc_advertised_addr", address.to_string());
    }
}

fn controller_listener(variables: &Variables<'_>) -> String {
    let names = variables.controller_listeners();
    names.into_iter().next().unwrap_or_default()
}

/// Without a name it is the listener that is named like the protocol.
fn inter_broker_listener(variables: &Variables<'_>) -> String {
    let name = match variables.value("inter.broker.listener.name") {
        "" => variables.value("security.inter.broker.protocol"),
        name => name,
    };
    name.to_ascii_uppercase()
}

fn address_of(variables: &Variables<'_>, setting: &str, listener: &str) -> Option<HostPort> {
    let mut addresses = variables.addresses(setting).into_iter();
    addresses
        .find(|it| it.name_or_default() == listener)
        .map(|it| it.address)
}

/// In Kafka, a controller listener that is not in the map is plaintext.
fn is_plaintext(variables: &Variables<'_>, listener: &str) -> bool {
    let map = parse_protocol_map(variables.value("listener.security.protocol.map"));
    let protocol = map.map(|map| map.get(listener).copied().or_else(|| listener.parse().ok()));
    matches!(protocol, Ok(None | Some(SecurityProtocol::Plaintext)))
}
