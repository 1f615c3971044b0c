# The Prometheus Operator selects monitors by labels. That of kube-prometheus-stack expects the label `release` with the name of
# its own release. With helm, the chart chronik-operator creates these monitors: monitoring.enabled.
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
metadata:
  name: chronik
  labels:
    release: kube-prometheus-stack
spec:
  namespaceSelector:
    any: true
  selector:
    matchLabels:
      app.kubernetes.io/name: chronik
  podMetricsEndpoints:
    - port: http
      path: /metrics
      # With many partitions, add `params: {by: [topic]}` for the sums of each topic.
      interval: 15s
      relabelings:
        - sourceLabels: [__meta_kubernetes_pod_label_app_kubernetes_io_instance]
          targetLabel: chronik_cluster
---
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
metadata:
  name: chronik-operator
  labels:
    release: kube-prometheus-stack
spec:
  namespaceSelector:
    any: true
  selector:
    matchLabels:
      app.kubernetes.io/name: chronik-operator
  podMetricsEndpoints:
    - port: http
      path: /metrics
      # The label `namespace` of its metrics is that of the cluster.
      honorLabels: true
