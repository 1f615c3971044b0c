# Three small brokers that can run on one Kubernetes node, for a first try and for tests.
apiVersion: chronik.io/v1alpha1
kind: ChronikCluster
metadata:
  name: small
spec:
  # The nodes of the pool without replicas of its own. `kubectl scale` changes this number.
  replicas: 3
  pools:
    - name: main
      firstNodeId: 0
      storage:
        size: 1Gi
