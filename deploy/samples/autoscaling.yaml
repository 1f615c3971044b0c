# Adds nodes to the cluster `events` of production.yaml when producers write more than 50 MB/s per node. Needs KEDA, and a
# Prometheus that collects the brokers' metrics. Change the address of Prometheus, and the namespace in the query.
apiVersion: keda.sh/v1alpha1
kind: ScaledObject
metadata:
  name: events
spec:
  scaleTargetRef:
    apiVersion: chronik.io/v1alpha1
    kind: ChronikCluster
    name: events
  minReplicaCount: 3
  maxReplicaCount: 12
  advanced:
    horizontalPodAutoscalerConfig:
      behavior:
        # A new node needs time to get its partitions, and a short peak is over by then.
        scaleUp:
          stabilizationWindowSeconds: 600
          policies: [{type: Pods, value: 1, periodSeconds: 900}]
        # A node that is removed has to copy all its data first.
        scaleDown:
          selectPolicy: Disabled
  triggers:
    - type: prometheus
      metadata:
        serverAddress: http://prometheus-operated.monitoring.svc:9090
        # The bytes per second of the whole cluster. KEDA asks for one node for each `threshold` of them.
        query: sum(rate(kafka_server_brokertopicmetrics_bytesin_total{namespace="default", chronik_cluster="events"}[5m]))
        threshold: "50000000"
