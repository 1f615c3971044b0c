# Name of the ChronikCluster resource. Defaults to the name of the release.
name: ""

# Number of zones over which the pods of each pool must be spread evenly; 3 for production. It adds topologySpreadConstraints to
# the pools that have none. With null the pods only prefer different zones. Set it before the volumes exist, because they keep
# their pods in their zones.
minZones: null

# All values below are fields of the resource's spec. docs/reference/crd.md describes each of them.

# Pools of identical nodes, one StatefulSet each.
pools:
  - name: main
    firstNodeId: 0
    storage:
      size: 10Gi
      # Further volumes of each node. They can be added later, but not removed.
      # additionalVolumes: [{name: disk2, size: 10Gi}]
    # For a private registry: Secrets in the cluster's namespace.
    # template:
    #   imagePullSecrets: [registry]

# Number of nodes of the pool that has no replicas of its own; with null it has 3. `kubectl scale` and autoscalers change it.
replicas: null

# Whether all nodes are stopped. Their data stays.
suspend: false

# Number of nodes that vote in the Raft group for the metadata: 1, 3 or 5.
metadataVoters: 3

# Broker settings under Kafka's names, such as {num.partitions: 6}.
config: {}

# Listeners for Kafka clients. At least one is Internal. docs/kubernetes/listeners.md explains TLS, authentication and access
# from outside.
listeners:
  - name: kafka
    type: Internal
    port: 9092

# Turns the authorizer on, such as {superUsers: [admin]}, or {} without super users. With null every client may do everything.
authorization: null

# Secret with the authority of client certificates, such as {secretName: clients-ca}. With null the operator creates one.
clientsCa: null

# Secret with the CA that issues the certificates of listeners, such as {secretName: kafka-ca}. With null the operator creates one.
listenersCa: null

# The web console, such as {listener: kafka}. With null it is off.
console: null

# The schema registry, such as {listener: kafka}. With null it is off.
schemaRegistry: null

# The object store for backups and tiered topics, such as {url: s3://bucket/events, region: eu-west-1, credentials: Keys,
# secretName: store-keys}. With null there are no backups. docs/kubernetes/backups.md explains it.
objectStorage: null

# How often backups are taken and how long they are kept, such as {interval: 5m, retention: 7d}.
backup: {}

# Makes a new cluster begin with a backup, such as {backup: latest}. Remove it afterwards; it can't be changed.
restore: null

# Container image of the brokers. Defaults to the operator's default image at the time when the cluster is created.
image: ""

# What happens to the volumes when the cluster or some of its nodes are deleted: Retain or Delete.
deletionPolicy: Retain

# Whether the operator gives a node empty volumes when the machine with its local volume is gone. It keeps a volume that may have
# the last copy of a partition. docs/kubernetes/machines.md explains it.
replaceLostVolumes: false

# How long the machine may be gone before that, such as 1h. Defaults to 15m.
replaceLostVolumesAfter: ""

# When existing partitions move to other nodes: Manual (only on request), OnScale (after each scale-up), or Continuous (also
# whenever the load is uneven).
rebalance: Manual

# Goals and limits of Continuous, such as {throttleBytesPerSecond: 52428800, maxMoves: 10}.
balancing: {}

# Labels and annotations to add to the cluster's objects, except its pods: those have their own in the pools' template.
inheritedMetadata: {}
