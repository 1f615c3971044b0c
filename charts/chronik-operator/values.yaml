# Image of the operator. The tag defaults to the chart's appVersion.
image:
  repository: chronik-operator
  tag: ""
  pullPolicy: IfNotPresent

# Default image of the brokers, for clusters that are created without spec.image. Existing clusters keep their image. The tag
# defaults to the chart's appVersion.
brokerImage:
  repository: chronik
  tag: ""

# Secrets for pulling the operator's image, such as [{name: registry}]. They don't reach the brokers, which run in other
# namespaces: a ChronikCluster names its own in spec.pools[].template.imagePullSecrets.
imagePullSecrets: []

# Namespaces to watch for ChronikCluster resources. The operator gets a Role in each of them. If the list is empty, it watches
# all namespaces and gets a ClusterRole, with which it can read all Secrets and create pods anywhere. List them in production.
watchNamespaces: []

# With watchNamespaces: the namespaces of applications that get Secrets by a ChronikAccess. There the operator has permissions
# only for these resources, Secrets and events.
accessNamespaces: []

# Whether the operator may manage the routes of listeners with the type TLSRoute or Route. Whoever installs the chart must have
# these permissions, too.
allowRoutes: true

# Whether the operator may change persistent volumes, in all namespaces. It sets their reclaim policy, so that a cluster with
# deletionPolicy: Retain keeps its data when its namespace is deleted.
retainVolumes: true

# Whether the chart creates ClusterRoles. Without them watchNamespaces is needed, and five things are missing: brokers have no
# rack, because the operator can't read the zones of Kubernetes nodes; it can't tell whether the machine of a local volume is gone;
# it retains no volumes;
# it learns only by trying whether volumes can grow, because it can't read storage classes; and somebody else has to apply the
# custom resource definitions, as with applyCrds: false.
createGlobalResources: true

# Whether Kubernetes' roles view, edit and admin include the operator's resources, such as ChronikCluster. Needs
# createGlobalResources.
aggregateRoles: true

# Number of operator pods. One of them is the leader and does the work; the others are on standby, and take over when its
# machine fails.
replicas: 2

# Log level, or a list of targets with levels such as info,chronik_operator=debug.
log: info

# Whether the operator updates the custom resource definitions when it starts. If it is false, apply the files in crds/ before
# each upgrade. The first install creates the definitions in both cases, unless helm gets --skip-crds.
applyCrds: true

# Objects for the Prometheus Operator: monitors for the metrics of the operator and of all brokers, and alert rules.
monitoring:
  enabled: false
  # Labels of these objects. Prometheus selects its monitors and rules by labels. That of kube-prometheus-stack expects the label
  # release with the name of its own release.
  labels: {}
  # Scrapes the sums of each topic instead of a series for each partition. The alerts and the dashboard work with both.
  sumByTopic: false

resources:
  requests:
    cpu: 10m
    memory: 32Mi
  limits:
    memory: 256Mi

podAnnotations: {}
nodeSelector: {}
# The chart adds tolerations of 10 s for node.kubernetes.io/unreachable and node.kubernetes.io/not-ready, unless one of these
# matches that taint.
tolerations: []
# Without a podAntiAffinity here, the pods prefer different machines and zones.
affinity: {}
priorityClassName: ""
