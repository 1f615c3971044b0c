//! The containers that the operator runs in a node's pod.

use k8s_openapi::api::core::v1::{Container, PodSpec};
use serde_json::{Value, json};

use super::listener_settings::{self, CERTIFICATES_PATH};
use super::object_storage::DesiredStore;
use super::web_ports::DesiredWebPort;
use super::{DesiredCluster, DesiredPool, config, mirrors};
use crate::crd::{DataVolume, PoolTemplate};
use crate::names;

/// The volume with only this node's certificate and key, which is kept in memory.
pub(super) const TLS_VOLUME: &str = "tls";
/// The volume with the certificates and keys of all nodes in the pool. Only the container that copies
/// one of them has access to it.
pub(super) const POOL_TLS_VOLUME: &str = "pool-tls";
/// The volume with the files that contain the pod's rack and its external addresses.
pub(super) const POD_INFO_VOLUME: &str = "pod";
/// The file in that volume with the addresses.
pub(super) const ADDRESSES_FILE: &str = "advertised-listeners";
/// The volume with the certificates of the listeners.
pub(super) const LISTENERS_VOLUME: &str = "chronik-listeners";

/// All addresses of the machine, IPv6 and IPv4.
const ANY_ADDRESS: &str = "[::]";
/// All IPv4 addresses of the machine.
pub(super) const ANY_IPV4: &str = "0.0.0.0";

/// Where the data volume is mounted. The brokers' data directory is a subdirectory, because file systems
/// create entries such as `lost+found` in their root.
const VOLUME_PATH: &str = "/var/lib/chronik";
/// The directory with the mount points of further volumes. These are data directories themselves: a broker
/// takes an empty directory for a replaced disk, but a missing one for a failed disk, and leaves it offline.
const ADDITIONAL_VOLUMES_PATH: &str = "/var/lib/chronik-volumes";
const POD_INFO_PATH: &str = "/etc/chronik/pod";
const TLS_PATH: &str = "/etc/chronik/tls";
const POOL_TLS_PATH: &str = "/etc/chronik/pool-tls";

fn restricted_security_context() -> Value {
    json!({
        "allowPrivilegeEscalation": false,
        "readOnlyRootFilesystem": true,
        "capabilities": { "drop": ["ALL"] },
    })
}

fn pod_name_variable() -> Value {
    json!({ "name": "POD_NAME", "valueFrom": { "fieldRef": { "apiVersion": "v1", "fieldPath": "metadata.name" } } })
}

/// A sidecar that copies this node's certificate and key from the pool's Secret to the directory that the
/// broker reads, and updates them when they are renewed. The broker is exposed to the network, and
/// this way it has no access to the keys of other nodes.
pub(super) fn certificate(desired: &DesiredCluster, overrides: &PoolTemplate) -> Value {
    // Namespaces with a quota refuse containers without limits.
    let resources = overrides.certificate_resources.as_ref().map_or_else(
        || json!({ "requests": { "cpu": "1m", "memory": "8Mi" }, "limits": { "cpu": "100m", "memory": "64Mi" } }),
        |resources| json!(resources),
    );
    json!({
        "name": names::CERTIFICATE_CONTAINER,
        "image": desired.image,
        "restartPolicy": "Always",
        "args": ["certificate", "--from", POOL_TLS_PATH, "--name", "$(POD_NAME)", "--into", TLS_PATH],
        "env": [pod_name_variable()],
        // The broker's container starts after the certificate was copied.
        "startupProbe": {
            "exec": { "command": ["/chronik", "certificate", "--check", "--into", TLS_PATH] },
            "periodSeconds": 1,
            "failureThreshold": 600,
        },
        "resources": resources,
        "securityContext": restricted_security_context(),
        "volumeMounts": [
            { "name": POOL_TLS_VOLUME, "mountPath": POOL_TLS_PATH, "readOnly": true },
            { "name": TLS_VOLUME, "mountPath": TLS_PATH },
        ],
    })
}

/// The container in which the broker of an existing pod runs.
pub fn broker_container(pod: &PodSpec) -> Option<&Container> {
    let mut containers = pod.containers.iter();
    containers.find(|it| it.name == names::BROKER_CONTAINER)
}

pub(super) fn broker(
    desired: &DesiredCluster,
    pool: &DesiredPool,
    overrides: &PoolTemplate,
) -> Value {
    let resources = pool.pool.resources.as_ref().map_or_else(
        || json!({ "requests": { "cpu": "100m", "memory": "256Mi" } }),
        |resources| json!(resources),
    );
    let mut environment = environment(desired, pool);
    environment.extend(overrides.env.iter().map(|it| json!(it)));
    let mut mounts = vec![
        json!({ "name": names::DATA_VOLUME, "mountPath": VOLUME_PATH }),
        json!({ "name": "config", "mountPath": config::MOUNT_PATH, "readOnly": true }),
        json!({ "name": TLS_VOLUME, "mountPath": TLS_PATH, "readOnly": true }),
        json!({ "name": POD_INFO_VOLUME, "mountPath": POD_INFO_PATH, "readOnly": true }),
    ];
    for volume in &pool.pool.storage.additional_volumes {
        let name = names::additional_volume(&volume.name);
        mounts.push(json!({ "name": name, "mountPath": mount_path(volume) }));
    }
    let listeners = desired.listeners();
    if listeners.has_tls() {
        mounts.push(
            json!({ "name": LISTENERS_VOLUME, "mountPath": CERTIFICATES_PATH, "readOnly": true }),
        );
    }
    for listener in listeners.all.iter().filter(|it| it.jwks_ca().is_some()) {
        let (name, path) = listener_settings::jwks_volume(listener);
        mounts.push(json!({ "name": name, "mountPath": path, "readOnly": true }));
    }
    if let Some(store) = DesiredStore::of(desired) {
        mounts.extend(store.volumes().map(|(_, mount)| mount));
    }
    mounts.extend(mirrors::mount(overrides));
    mounts.extend(overrides.volume_mounts.iter().map(|it| json!(it)));
    let ports = listeners.all.iter().map(|it| (it.name.as_str(), it.port));
    let ports: Vec<Value> = ports
        .chain([
            ("wal", names::WAL_PORT),
            ("grpc", names::GRPC_PORT),
            ("http", names::HTTP_PORT),
        ])
        .map(|(name, number)| json!({ "name": name, "containerPort": number, "protocol": "TCP" }))
        .collect();
    json!({
        "name": names::BROKER_CONTAINER,
        "image": desired.image,
        "args": ["start", "--config", format!("{}/{}", config::MOUNT_PATH, config::FILE_NAME)],
        "env": environment,
        "ports": ports,
        "resources": resources,
        // The last lines of a failed broker's log are shown in the cluster's `Stalled` condition.
        "terminationMessagePolicy": "FallbackToLogsOnError",
        "securityContext": restricted_security_context(),
        // Succeeds when the process runs. Recovery of its data may take longer.
        "startupProbe": probe("/livez", 1, 600),
        // Fails only if the process is stuck, so that a slow node is not restarted.
        "livenessProbe": probe("/livez", 10, 6),
        // Succeeds when the node has joined its cluster. It does not fail when the Raft group loses its
        // leader.
        "readinessProbe": probe("/readyz", 2, 3),
        "volumeMounts": mounts,
    })
}

fn mount_path(volume: &DataVolume) -> String {
    format!("{ADDITIONAL_VOLUMES_PATH}/{}", volume.name)
}

/// The variable with the broker's data directories. Brokers up to 0.2 don't start with a list, so further
/// volumes stay empty until the cluster's version shows that all nodes are newer.
fn data_directories(desired: &DesiredCluster, pool: &DesiredPool) -> Value {
    let first = format!("{VOLUME_PATH}/data");
    let others = &pool.pool.storage.additional_volumes;
    if others.is_empty() || !desired.allows_log_dirs {
        return json!({ "name": "CHRONIK_DATA_DIR", "value": first });
    }
    let mut all = vec![first];
    all.extend(others.iter().map(mount_path));
    json!({ "name": "CHRONIK_LOG_DIRS", "value": all.join(",") })
}

fn probe(path: &str, period_seconds: i32, failures: i32) -> Value {
    json!({
        "httpGet": { "path": path, "port": "http" },
        "periodSeconds": period_seconds,
        "timeoutSeconds": 5,
        "failureThreshold": failures,
    })
}

/// The broker's settings that depend on the cluster and the pod. The node id is derived from the
/// pod's ordinal in the StatefulSet.
fn environment(desired: &DesiredCluster, pool: &DesiredPool) -> Vec<Value> {
    let host = names::pod_host(&desired.name, &desired.namespace, "$(POD_NAME)");
    let index = format!("metadata.labels['{}']", names::POD_INDEX);
    // Brokers of earlier versions can't listen on `[::]` on machines without IPv6. So the address
    // changes only together with the image, or with named listeners, which those brokers lack.
    let listeners = desired.listeners();
    let any_address = if !listeners.named && desired.existing.listens_on_ipv4_only(&desired.image) {
        ANY_IPV4
    } else {
        ANY_ADDRESS
    };
    let value = |name: &str, value: String| json!({ "name": name, "value": value });
    let listen = |name: &str, port: i32| value(name, format!("{any_address}:{port}"));
    let mut variables = vec![
        pod_name_variable(),
        value(
            "CHRONIK_POOL_FIRST_NODE_ID",
            pool.pool.first_node_id.to_string(),
        ),
        json!({ "name": "CHRONIK_POD_INDEX", "valueFrom": { "fieldRef": { "apiVersion": "v1", "fieldPath": index } } }),
        value("CHRONIK_CLUSTER_ID", desired.cluster_id.clone()),
        value("CHRONIK_INITIAL_VOTERS", desired.initial_voters()),
        value("CHRONIK_SEEDS", desired.seeds()),
    ];
    let file = format!("{POD_INFO_PATH}/{ADDRESSES_FILE}");
    let settings = listener_settings::variables(&listeners, &host, any_address, file);
    variables.extend(settings.into_iter().map(|(name, it)| value(&name, it)));
    variables.extend([
        value(
            "CHRONIK_GRPC_ADVERTISED_ADDR",
            format!("{host}:{}", names::GRPC_PORT),
        ),
        value("CHRONIK_BROKER_RACK_FILE", format!("{POD_INFO_PATH}/rack")),
        value("CHRONIK_TLS_DIR", TLS_PATH.to_owned()),
        data_directories(desired, pool),
        listen("CHRONIK_GRPC_ADDR", names::GRPC_PORT),
        listen("CHRONIK_HTTP_ADDR", names::HTTP_PORT),
        listen("CHRONIK_WAL_RECEIVER_ADDR", names::WAL_PORT),
    ]);
    variables.extend(DesiredWebPort::all(desired).flat_map(|it| it.variables(any_address)));
    if let Some(store) = DesiredStore::of(desired) {
        let settings = store.variables().into_iter();
        variables.extend(settings.map(|(name, it)| value(name, it)));
    }
    variables
}
