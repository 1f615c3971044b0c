name: events
minZones: 3
pools:
  - name: main
    firstNodeId: 10
    storage:
      size: 1Ti
      storageClassName: fast
      additionalVolumes: [{name: disk2, size: 2Ti, storageClassName: fast}]
    resources: {requests: {cpu: "2"}}
    template:
      labels: {team: platform}
      annotations: {example.org/owner: platform}
      nodeSelector: {disk: fast}
      tolerations: [{key: dedicated, operator: Exists}]
      topologySpreadConstraints:
        - {maxSkew: 1, topologyKey: topology.kubernetes.io/zone, whenUnsatisfiable: DoNotSchedule}
      priorityClassName: high
      imagePullSecrets: [registry]
      topologyKey: topology.kubernetes.io/zone
      securityContext: {runAsNonRoot: true}
      terminationGracePeriodSeconds: 120
      dnsPolicy: ClusterFirst
      dnsConfig: {searches: [example.org]}
      env: [{name: TZ, value: UTC}]
      volumes: [{name: logs, emptyDir: {}}]
      volumeMounts: [{name: logs, mountPath: /logs}]
      containers: [{name: shipper, image: "registry.example/shipper:1"}]
      certificateResources: {limits: {cpu: 100m}}
replicas: 5
suspend: true
metadataVoters: 5
config: {min.insync.replicas: "2", log.retention.ms: 86400000, auto.create.topics.enable: false}
listeners:
  - {name: clients, type: Internal, port: 19092, allowedPeers: [{podSelector: {matchLabels: {kafka: client}}}]}
  - name: outside
    type: LoadBalancer
    port: 19093
    tls: true
    authentication: {type: Tls}
    certificate: {secretName: kafka-tls}
    hostTemplate: kafka-{nodeId}.example.org
    labels: {team: platform}
    sourceRanges: [192.0.2.0/24]
    externalTrafficPolicy: Local
    ipFamilyPolicy: PreferDualStack
    ipFamilies: [IPv4, IPv6]
    bootstrap: {loadBalancerIP: 192.0.2.10}
    nodes: [{id: 0, advertisedHost: first.example.org}]
  - {name: proxy, type: ClusterIP, port: 19094, advertisedHost: kafka.example.org, advertisedPort: 9000, advertisedPortBase: 9100}
  - {name: machines, type: NodePort, port: 19095, preferredAddressType: InternalIP}
  - {name: gateway, type: TLSRoute, port: 19096, tls: true, hostTemplate: "k{nodeId}.example.org", parentRefs: [{name: edge}]}
listenersCa: {secretName: kafka-ca}
authorization: {}
clientsCa: {secretName: clients-ca}
objectStorage:
  url: s3://backups/events
  endpoint: https://store.example.org
  region: eu-west-1
  credentials: Keys
  secretName: store-keys
  caSecretName: store-ca
backup: {enabled: false, interval: 1m, retention: 7d}
restore: {backup: latest, readOnly: true}
image: registry.example/chronik:1.2.3
deletionPolicy: Delete
replaceLostVolumes: true
replaceLostVolumesAfter: 1h
rebalance: Continuous
balancing: {tolerancePercent: 20, throttleBytesPerSecond: 104857600, maxMoves: 4}
inheritedMetadata: {labels: {team: platform}, annotations: {example.org/owner: platform}}
