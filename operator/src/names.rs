//! Names of Kubernetes objects, labels, annotations and ports.

use std::collections::BTreeMap;

/// The operator's name: the field manager of server-side apply, the value of [`MANAGED_BY`], and the
/// name of its pods' `app.kubernetes.io/name` label.
pub const MANAGER: &str = "chronik-operator";

/// Label: the cluster that an object belongs to.
pub const INSTANCE: &str = "app.kubernetes.io/instance";
/// Label of a volume claim: the cluster that it belongs to. Claims need it in addition to [`INSTANCE`],
/// because people may remove that label to keep Argo CD away from the claim.
pub const CLUSTER: &str = "chronik.io/cluster";
/// Label of a retained persistent volume, which also has [`CLUSTER`]: the namespace of that cluster.
pub const CLUSTER_NAMESPACE: &str = "chronik.io/namespace";
/// Label: the tool that manages an object.
pub const MANAGED_BY: &str = "app.kubernetes.io/managed-by";
/// Label: the pool that an object belongs to.
pub const POOL: &str = "chronik.io/pool";
/// Label of a pod: all replicas of the cluster were in sync after the pod had started. The disruption
/// budget counts only such pods as available.
pub const IN_SYNC: &str = "chronik.io/in-sync";
/// Label of the one pod that may be evicted while no other may: its UID. The disruption budgets leave
/// it out as long as they name the same UID.
pub const EVICTABLE: &str = "chronik.io/evictable";
/// Label: the ordinal of a pod, set by the StatefulSet controller.
pub const POD_INDEX: &str = "apps.kubernetes.io/pod-index";
/// Label of a Kubernetes node: its zone.
pub const ZONE: &str = "topology.kubernetes.io/zone";
/// Taint of a Kubernetes node, set by a person: it is off, so its pods and volumes may move.
pub const OUT_OF_SERVICE: &str = "node.kubernetes.io/out-of-service";

/// Annotation of every object: the hash of the manifest that was applied last. It shows when a field
/// was removed from the manifest.
pub const APPLIED_HASH: &str = "chronik.io/applied";
/// Annotation of a StatefulSet and of a pool's Secret: the pool's spec. It is needed to drain a pool that was removed from
/// the cluster's spec.
pub const POOL_SPEC: &str = "chronik.io/pool-spec";
/// Annotation of a StatefulSet: the lowest ordinal of its surplus nodes, which are being drained.
pub const SURPLUS_FROM: &str = "chronik.io/surplus-from";
/// Annotation of a StatefulSet: the lowest ordinal of the added nodes that partitions are moved to.
/// The suffix `,begun` is added when the moves are planned.
pub const FILL_FROM: &str = "chronik.io/fill-from";
/// Annotation of a StatefulSet of a suspended cluster: the replicas that it had before.
pub const FORMER_SIZE: &str = "chronik.io/former-size";
/// Annotation of a `ChronikCluster`, set by a person: the operator leaves the cluster as it is.
pub const PAUSE: &str = "chronik.io/pause-reconciliation";
/// Annotation of a `ChronikCluster`, set by a person to `false`: pods are replaced without a dry run of the
/// new ones.
pub const CHECK_PODS: &str = "chronik.io/check-pods";
/// Annotation of a `ChronikCluster`, set by a person: the URL to which all objects of its store were copied.
pub const STORE_COPIED_TO: &str = "chronik.io/store-copied-to";
/// Annotation of a pod: the hash of the template that it was created from.
pub const TEMPLATE_HASH: &str = "chronik.io/template-hash";
/// Annotation of a pod: its rack, which is the zone of its Kubernetes node. A space if it has none.
pub const RACK: &str = "chronik.io/rack";
/// Annotation of a pod: the addresses of its external listeners, as `NAME://HOST:PORT,…`.
pub const ADVERTISED_LISTENERS: &str = "chronik.io/advertised-listeners";
/// Annotation of a pod: the hash of the listeners' certificates. A kubelet updates the files of a Secret
/// at once when the pod changes, and otherwise within two minutes.
pub const LISTENER_CERTIFICATES: &str = "chronik.io/listener-certificates";
/// Annotation of a pod: the version of the Secret with the sources of mirrors, for the same reason.
pub const MIRROR_SOURCES: &str = "chronik.io/mirror-sources";
/// Annotation of a PodDisruptionBudget: the number of pods without the label [`IN_SYNC`].
pub const UNSYNCED_PODS: &str = "chronik.io/unsynced-pods";
/// Annotation of a volume claim: the id of the cluster whose data it holds.
pub const CLUSTER_ID: &str = "chronik.io/cluster-id";
/// Annotation of a volume claim: the node id of the first node in its pool.
pub const FIRST_NODE_ID: &str = "chronik.io/first-node-id";
/// Annotation of a volume claim: the dynamic settings that the operator has set. They are reset when
/// they are removed from the spec. Brokers store these settings on their volumes, so the annotation
/// is on the claims and lasts as long.
pub const OWNED_SETTINGS: &str = "chronik.io/owned-settings";
/// Annotation of a pod or a volume claim, set by a person: the volume is lost and must be replaced by
/// an empty one.
pub const REPLACE_VOLUME: &str = "chronik.io/replace-volume";
/// Annotation of a pod or a volume claim, set by a person: the volume is replaced although it has the only
/// copy of partitions.
pub const ACCEPT_DATA_LOSS: &str = "chronik.io/accept-data-loss";
/// Annotation of a volume claim: it was marked as lost while it was intact, and had the only copy of partitions. A
/// node that restarts looks like one with a broken disk, so that would otherwise end the protection.
pub const HELD: &str = "chronik.io/held";
/// Annotation of a volume claim: the cluster's version allows several data directories. A cluster that is
/// restored from its claims has no status, and its nodes need all their directories when they start.
pub const LOG_DIRS: &str = "chronik.io/log-dirs";
/// Annotation of a persistent volume: the reclaim policy that it had before the operator set `Retain`.
pub const FORMER_RECLAIM_POLICY: &str = "chronik.io/former-reclaim-policy";
/// Annotation of a persistent volume: the manifest that creates its claim again.
pub const CLAIM_MANIFEST: &str = "chronik.io/claim";
/// Label of a persistent volume: the id of the cluster that has replaced it, and has yet to copy its replicas.
pub const REPLACED_IN: &str = "chronik.io/replaced-in";
/// Annotation of such a volume: the UID of the claim that the operator has deleted.
pub const REPLACED_CLAIM: &str = "chronik.io/replaced-claim";
/// Label of a Secret, set by a person: a `ChronikUser` or a `ChronikMirror` may take credentials from it.
pub const PASSWORD_SOURCE: &str = "chronik.io/password-source";

/// Annotations of a volume claim that protect it from Argo CD. Argo CD treats every object as part of
/// the application that [`INSTANCE`] names, and deletes those that have neither an owner nor a
/// manifest, such as retained claims. With these annotations it keeps them, and does not report the
/// application as out of sync.
pub const ARGO_CD: [(&str, &str); 2] = [
    (
        "argocd.argoproj.io/sync-options",
        "Prune=false,Delete=false",
    ),
    ("argocd.argoproj.io/compare-options", "IgnoreExtraneous"),
];

/// The name of a node's first volume, in pods and in a StatefulSet's claim templates.
pub const DATA_VOLUME: &str = "data";
/// What the names of its other volumes begin with.
const ADDITIONAL_VOLUME: &str = "volume-";
/// The name of the broker's container.
pub const BROKER_CONTAINER: &str = "chronik";
/// The name of the container that gives the broker its certificate.
pub const CERTIFICATE_CONTAINER: &str = "certificate";

/// The port for replication between nodes.
pub const WAL_PORT: i32 = 9291;
/// The port for Raft and the admin service.
pub const GRPC_PORT: i32 = 9391;
/// The port for health checks and metrics.
pub const HTTP_PORT: i32 = 9491;
/// The port of the web console, if there is one.
pub const CONSOLE_PORT: i32 = 9591;
/// The port of the schema registry, if there is one.
pub const REGISTRY_PORT: i32 = 9691;
/// The ports of a node that are not for Kafka clients.
pub const INTERNAL_PORTS: [i32; 3] = [WAL_PORT, GRPC_PORT, HTTP_PORT];

/// The headless Service, which gives every pod a DNS name.
pub fn nodes_service(cluster: &str) -> String {
    format!("{cluster}-nodes")
}

/// The ServiceAccount, the NetworkPolicy and the PodDisruptionBudget of the nodes. The bare name of the
/// cluster is left to applications, which often use it for their own objects.
pub fn nodes_policy(cluster: &str) -> String {
    format!("{cluster}-nodes")
}

/// The PodDisruptionBudget of pods without the label [`IN_SYNC`].
pub fn unsynced_policy(cluster: &str) -> String {
    format!("{cluster}-unsynced")
}

/// The Service that Kafka clients connect to first.
pub fn bootstrap_service(cluster: &str) -> String {
    format!("{cluster}-bootstrap")
}

/// The Service of the web console.
pub fn console_service(cluster: &str) -> String {
    format!("{cluster}-console")
}

/// The Service of the schema registry.
pub fn registry_service(cluster: &str) -> String {
    format!("{cluster}-registry")
}

/// The Service of a node for an external listener, or with `None` the listener's bootstrap Service.
pub fn listener_service(cluster: &str, listener: &str, node: Option<i32>) -> String {
    match node {
        Some(id) => format!("{cluster}-{listener}-{id}"),
        None => format!("{cluster}-{listener}-bootstrap"),
    }
}

pub fn ingress(cluster: &str, listener: &str) -> String {
    format!("{cluster}-{listener}")
}

/// Label of a pod: how one of its listeners is reached and protected.
pub fn listener_label(listener: &str) -> String {
    format!("chronik.io/listener-{listener}")
}

pub fn stateful_set(cluster: &str, pool: &str) -> String {
    format!("{cluster}-{pool}")
}

pub fn pod(cluster: &str, pool: &str, ordinal: i32) -> String {
    format!("{cluster}-{pool}-{ordinal}")
}

/// The volume of pods for an entry of `storage.additionalVolumes`.
pub fn additional_volume(entry: &str) -> String {
    format!("{ADDITIONAL_VOLUME}{entry}")
}

/// The name of the entry of `storage.additionalVolumes` that a volume of pods is for.
pub fn entry_of_volume(volume: &str) -> Option<&str> {
    volume.strip_prefix(ADDITIONAL_VOLUME)
}

/// The claim of one of a pod's volumes.
pub fn claim(volume: &str, pod: &str) -> String {
    format!("{volume}-{pod}")
}

/// The volume and the pod that a claim was created for. The names of entries have no `-`.
pub fn split_claim(claim: &str) -> Option<(&str, &str)> {
    let Some(rest) = claim.strip_prefix(ADDITIONAL_VOLUME) else {
        return claim.split_once('-').filter(|it| it.0 == DATA_VOLUME);
    };
    let (_, pod) = rest.split_once('-')?;
    Some((&claim[..claim.len() - pod.len() - 1], pod))
}

/// The ConfigMap with the brokers' settings.
pub fn config_map(cluster: &str) -> String {
    format!("{cluster}-config")
}

/// The Secret with the cluster's CA.
pub fn authority_secret(cluster: &str) -> String {
    format!("{cluster}-authority")
}

/// The Secret with the CA that issues the certificates of listeners.
pub fn listeners_authority_secret(cluster: &str) -> String {
    format!("{cluster}-listeners-authority")
}

/// The Secret with the operator's own CA for the certificates of users.
pub fn clients_authority_secret(cluster: &str) -> String {
    format!("{cluster}-clients-authority")
}

/// The Secret with which applications verify the certificates of listeners. Strimzi uses this name.
pub fn cluster_ca_secret(cluster: &str) -> String {
    format!("{cluster}-cluster-ca-cert")
}

/// The Secret with the files that the brokers' listeners read.
pub fn listeners_secret(cluster: &str) -> String {
    format!("{cluster}-listeners")
}

/// The Secret with copies of the passwords that the operator has generated for users.
pub fn passwords_secret(cluster: &str) -> String {
    format!("{cluster}-chronikusers")
}

/// The Secret with the addresses and credentials of the sources of mirrors.
pub fn mirrors_secret(cluster: &str) -> String {
    format!("{cluster}-chronikmirrors")
}

/// The Secret with the operator's certificate.
pub fn operator_secret(cluster: &str) -> String {
    format!("{cluster}-operator-tls")
}

/// The Secret with the certificates of a pool's nodes.
pub fn pool_secret(cluster: &str, pool: &str) -> String {
    let name = format!("{cluster}-{pool}-tls");
    if name == operator_secret(cluster) {
        // Names of clusters and pools have no dot, so no other Secret has this name.
        return format!("{cluster}-{pool}.tls");
    }
    name
}

/// The DNS name of a pod, which resolves in every namespace.
pub fn pod_host(cluster: &str, namespace: &str, pod: &str) -> String {
    format!("{pod}.{}.{namespace}.svc", nodes_service(cluster))
}

/// The labels that select all pods of a cluster.
pub fn selector(cluster: &str) -> BTreeMap<String, String> {
    [("app.kubernetes.io/name", "chronik"), (INSTANCE, cluster)]
        .map(|(key, value)| (key.to_owned(), value.to_owned()))
        .into()
}

/// The labels that select the pods of a pool.
pub fn pool_selector(cluster: &str, pool: &str) -> BTreeMap<String, String> {
    let mut labels = selector(cluster);
    labels.insert(POOL.to_owned(), pool.to_owned());
    labels
}

/// The labels of all objects of a cluster.
pub fn labels(cluster: &str) -> BTreeMap<String, String> {
    let mut labels = selector(cluster);
    labels.insert(MANAGED_BY.to_owned(), MANAGER.to_owned());
    labels
}

/// The labels of all objects of a pool.
pub fn pool_labels(cluster: &str, pool: &str) -> BTreeMap<String, String> {
    let mut labels = labels(cluster);
    labels.insert(POOL.to_owned(), pool.to_owned());
    labels
}

/// The labels of the objects for a cluster's users and topics. They lack [`INSTANCE`], because the cluster
/// does not own these objects.
pub fn entity_labels(cluster: &str) -> BTreeMap<String, String> {
    [(MANAGED_BY, MANAGER), (CLUSTER, cluster)]
        .map(|(key, value)| (key.to_owned(), value.to_owned()))
        .into()
}

/// Whether the annotations of a `ChronikCluster` pause its reconciliation.
pub fn is_paused(annotations: &BTreeMap<String, String>) -> bool {
    annotations.get(PAUSE).is_some_and(|value| value == "true")
}

/// The name of the cluster that an object with these labels belongs to.
pub fn cluster_of(labels: &BTreeMap<String, String>) -> Option<&str> {
    let cluster = labels.get(CLUSTER).or_else(|| labels.get(INSTANCE));
    cluster.map(String::as_str)
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn the_name_of_a_claim_tells_its_volume_and_its_pod() {
        for volume in [DATA_VOLUME, "volume-b", "volume-data", "volume-volume"] {
            for pod in ["events-main-0", "data-volume-b-1", "volume-b-main-2"] {
                assert_eq!(split_claim(&claim(volume, pod)), Some((volume, pod)));
            }
        }
        for other in ["data", "volume-b", "database-main-0"] {
            assert_eq!(split_claim(other), None);
        }
    }

    #[test]
    fn no_two_secrets_of_a_cluster_have_the_same_name() {
        let pools = ["main", "operator", "authority", "operator-tls", "tls"];
        let mut names: BTreeSet<String> = pools.map(|pool| pool_secret("events", pool)).into();
        names.extend([authority_secret("events"), operator_secret("events")]);
        assert_eq!(names.len(), pools.len() + 2, "{names:?}");
    }
}
