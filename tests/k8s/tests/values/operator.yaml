image: {repository: registry.example/chronik-operator, tag: 1.2.3, pullPolicy: Always}
brokerImage: {repository: registry.example/chronik, tag: 1.2.4}
imagePullSecrets: [{name: registry}]
watchNamespaces: [orders]
accessNamespaces: [orders, shop]
allowRoutes: false
retainVolumes: false
replicas: 3
log: debug
applyCrds: false
monitoring: {enabled: true, labels: {release: prometheus}, sumByTopic: true}
resources: {requests: {cpu: 100m, memory: 64Mi}}
podAnnotations: {example.org/team: platform}
nodeSelector: {kubernetes.io/os: linux}
tolerations: [{key: dedicated, operator: Exists}]
affinity: {nodeAffinity: {requiredDuringSchedulingIgnoredDuringExecution: {nodeSelectorTerms: [{matchExpressions: [{key: a, operator: Exists}]}]}}}
priorityClassName: system-cluster-critical
