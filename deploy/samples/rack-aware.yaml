# Six brokers in three zones. The replicas of a partition are spread over the zones, and consumers can read from a replica in
# their own zone. If a zone is lost, no data is lost and the metadata keeps its quorum. The second pool uses other machines and
# larger volumes.
apiVersion: chronik.io/v1alpha1
kind: ChronikCluster
metadata:
  name: zones
spec:
  # The nodes of the pool without replicas of its own. `kubectl scale` changes this number.
  replicas: 3
  pools:
    - name: main
      firstNodeId: 0
      storage:
        size: 200Gi
      template:
        topologySpreadConstraints:
          - maxSkew: 1
            topologyKey: topology.kubernetes.io/zone
            whenUnsatisfiable: DoNotSchedule
            labelSelector:
              matchLabels:
                app.kubernetes.io/instance: zones
                chronik.io/pool: main
    - name: large
      replicas: 3
      # Node ids must be unique in the cluster. The gap leaves room for the first pool to grow.
      firstNodeId: 100
      storage:
        size: 1Ti
      template:
        nodeSelector:
          node.kubernetes.io/instance-type: storage
        tolerations:
          - key: dedicated
            operator: Equal
            value: kafka
            effect: NoSchedule
        topologySpreadConstraints:
          - maxSkew: 1
            topologyKey: topology.kubernetes.io/zone
            whenUnsatisfiable: DoNotSchedule
            labelSelector:
              matchLabels:
                app.kubernetes.io/instance: zones
                chronik.io/pool: large
  metadataVoters: 3
  config:
    replica.selector.class: org.apache.kafka.common.replica.RackAwareReplicaSelector
