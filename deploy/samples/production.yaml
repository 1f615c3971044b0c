# Three brokers in three zones, on machines that autoscalers leave alone. Their volumes are kept when the cluster is deleted.
#
# Clients connect to events-bootstrap:9093 with TLS and a password, and may do only what their ChronikUser allows. They
# trust ca.crt in the Secret events-cluster-ca-cert, and find their password in the Secret with the name of their user.
apiVersion: chronik.io/v1alpha1
kind: ChronikCluster
metadata:
  name: events
spec:
  # The nodes of the pool without replicas of its own. `kubectl scale` changes this number.
  replicas: 3
  pools:
    - name: main
      firstNodeId: 0
      storage:
        size: 500Gi
        # Without storageClassName, volumes have the default storage class. It can't be changed once there are volumes. Prefer a class with
        # allowVolumeExpansion, so that the volumes can be enlarged.
        # Further volumes add their throughput and their space to each node. They can be added later, but not removed.
        # additionalVolumes: [{name: disk2, size: 500Gi}]
      resources:
        requests:
          cpu: "2"
          memory: 4Gi
        limits:
          memory: 4Gi
      template:
        # Otherwise Karpenter and the Cluster Autoscaler restart brokers whenever that saves a machine.
        annotations:
          karpenter.sh/do-not-disrupt: "true"
          cluster-autoscaler.kubernetes.io/safe-to-evict: "false"
        # A volume keeps its pod in the zone where it first started, so a pod rather waits for a machine in a zone of its own.
        # Remove this if you have fewer than three zones. In a copy for another pool, change chronik.io/pool to its name.
        topologySpreadConstraints:
          - maxSkew: 1
            minDomains: 3
            topologyKey: topology.kubernetes.io/zone
            whenUnsatisfiable: DoNotSchedule
            labelSelector:
              matchLabels:
                app.kubernetes.io/name: chronik
                app.kubernetes.io/instance: events
                chronik.io/pool: main
        affinity:
          # Several spot machines can be taken away at once. Machines without this label of Karpenter match, too.
          nodeAffinity:
            requiredDuringSchedulingIgnoredDuringExecution:
              nodeSelectorTerms:
                - matchExpressions:
                    - {key: karpenter.sh/capacity-type, operator: NotIn, values: [spot]}
          podAntiAffinity:
            requiredDuringSchedulingIgnoredDuringExecution:
              - topologyKey: kubernetes.io/hostname
                labelSelector:
                  matchLabels:
                    app.kubernetes.io/name: chronik
                    app.kubernetes.io/instance: events
  metadataVoters: 3
  listeners:
    - name: kafka
      port: 9093
      tls: true
      authentication:
        type: ScramSha512
  # Turns the authorizer on. Users in superUsers may do everything.
  authorization:
    superUsers: []
  config:
    num.partitions: "6"
    auto.create.topics.enable: "false"
    log.retention.ms: "604800000"
    # After a node has been away for 15 minutes, its replicas are rebuilt on other nodes, if these have room. With three replicas
    # that takes more than three nodes.
    chronik.rebuild.after.ms: "900000"
  # OnScale gives new nodes their share, and spreads replicas over the zones. Continuous also keeps disk use, traffic and
  # leaders of all nodes even.
  rebalance: OnScale
  # 15 minutes after the Node of a machine is deleted, its broker gets an empty volume in place of a local one, and copies its
  # replicas from the others. A volume that may have the last copy of a partition is kept. Zonal volumes move with their pods anyway.
  replaceLostVolumes: true
  deletionPolicy: Retain
---
apiVersion: chronik.io/v1alpha1
kind: ChronikTopic
metadata:
  name: orders
spec:
  cluster: events
  partitions: 6
  replicas: 3
---
apiVersion: chronik.io/v1alpha1
kind: ChronikUser
metadata:
  name: shop
spec:
  cluster: events
  authentication:
    type: scram-sha-512
  authorization:
    acls:
      - resource: {type: topic, name: orders}
        operations: [Read, Write]
      - resource: {type: group, name: shop-, patternType: prefix}
        operations: [Read]
