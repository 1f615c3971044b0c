# Generated from charts/chronik-operator; `make charts` updates it.
---
# Source: chronik-operator/templates/serviceaccount.yaml
apiVersion: v1
kind: ServiceAccount
metadata:
  name: chronik-operator
  namespace: "chronik-system"
  labels:
    app.kubernetes.io/name: chronik-operator
    app.kubernetes.io/instance: "chronik"
    app.kubernetes.io/version: "0.4.0"
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: chronik-operator-0.4.0
---
# Source: chronik-operator/templates/rbac.yaml
# Cluster-scoped resources: the zones and the state of Kubernetes nodes, which of them has a local volume, whether a storage
# class allows volume expansion, and the custom resource definitions.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: chronik-system-chronik-operator-machines
  labels:
    app.kubernetes.io/name: chronik-operator
    app.kubernetes.io/instance: "chronik"
    app.kubernetes.io/version: "0.4.0"
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: chronik-operator-0.4.0
rules:
  - apiGroups: [""]
    resources: [nodes]
    verbs: [get, list]
  - apiGroups: [""]
    resources: [persistentvolumes]
    # The operator sets the reclaim policy of its clusters' volumes, so that their data outlasts a deleted namespace.
    verbs: [get, list, patch]
  - apiGroups: [storage.k8s.io]
    resources: [storageclasses]
    verbs: [get]
---
# Source: chronik-operator/templates/rbac.yaml
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: chronik-system-chronik-operator
  labels:
    app.kubernetes.io/name: chronik-operator
    app.kubernetes.io/instance: "chronik"
    app.kubernetes.io/version: "0.4.0"
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: chronik-operator-0.4.0
rules:
  - apiGroups: [chronik.io]
    resources: [chronikclusters, chronikusers]
    verbs: [get, list, watch]
  - apiGroups: [chronik.io]
    resources: [chronikaccesses, chronikmirrors, chroniktopics]
    verbs: [list, watch]
  - apiGroups: [chronik.io]
    resources: [chronikaccesses/status, chronikclusters/status, chronikmirrors/status, chroniktopics/status, chronikusers/status]
    verbs: [patch]
  # Needed for owner references with blockOwnerDeletion, if the admission plugin OwnerReferencesPermissionEnforcement is enabled.
  - apiGroups: [chronik.io]
    resources: [chronikclusters/finalizers]
    verbs: [update]
  - apiGroups: [""]
    resources: [configmaps, secrets, serviceaccounts, services]
    verbs: [get, list, watch, create, patch, delete]
  - apiGroups: [apps]
    resources: [statefulsets]
    verbs: [get, list, watch, create, patch, delete]
  - apiGroups: [policy]
    resources: [poddisruptionbudgets]
    verbs: [get, list, watch, create, patch, delete]
  - apiGroups: [networking.k8s.io]
    resources: [ingresses, networkpolicies]
    verbs: [get, list, watch, create, patch, delete]
  - apiGroups: [gateway.networking.k8s.io]
    resources: [tlsroutes]
    verbs: [get, list, create, patch, delete]
  - apiGroups: [route.openshift.io]
    resources: [routes]
    verbs: [get, list, create, patch, delete]
  # OpenShift asks for this if a Route names its host.
  - apiGroups: [route.openshift.io]
    resources: [routes/custom-host]
    verbs: [create]
  # Before a pod is stopped, the operator creates the new one as a dry run. While a pool gets a further volume, it creates the
  # pods and claims that the StatefulSet controller skips.
  - apiGroups: [""]
    resources: [pods]
    verbs: [list, watch, create, patch, delete]
  - apiGroups: [""]
    resources: [pods/eviction]
    verbs: [create]
  - apiGroups: [""]
    resources: [persistentvolumeclaims]
    verbs: [get, list, watch, create, patch, delete]
  - apiGroups: [events.k8s.io]
    resources: [events]
    verbs: [list, create, patch]
---
# Source: chronik-operator/templates/user-roles.yaml
# Kubernetes adds these rules to its roles view, edit and admin, so that people can use the resources in their namespaces.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: chronik-system-chronik-operator-view
  labels:
    app.kubernetes.io/name: chronik-operator
    app.kubernetes.io/instance: "chronik"
    app.kubernetes.io/version: "0.4.0"
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: chronik-operator-0.4.0
    rbac.authorization.k8s.io/aggregate-to-view: "true"
    rbac.authorization.k8s.io/aggregate-to-edit: "true"
    rbac.authorization.k8s.io/aggregate-to-admin: "true"
rules:
  - apiGroups: [chronik.io]
    resources: [chronikaccesses, chronikclusters, chronikmirrors, chroniktopics, chronikusers]
    verbs: [get, list, watch]
  - apiGroups: [chronik.io]
    resources: [chronikaccesses/status, chronikclusters/scale, chronikclusters/status, chronikmirrors/status, chroniktopics/status, chronikusers/status]
    verbs: [get]
---
# Source: chronik-operator/templates/user-roles.yaml
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: chronik-system-chronik-operator-edit
  labels:
    app.kubernetes.io/name: chronik-operator
    app.kubernetes.io/instance: "chronik"
    app.kubernetes.io/version: "0.4.0"
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: chronik-operator-0.4.0
    rbac.authorization.k8s.io/aggregate-to-edit: "true"
    rbac.authorization.k8s.io/aggregate-to-admin: "true"
rules:
  - apiGroups: [chronik.io]
    resources: [chronikaccesses, chronikclusters, chronikmirrors, chroniktopics, chronikusers]
    verbs: [create, update, patch, delete, deletecollection]
  - apiGroups: [chronik.io]
    resources: [chronikclusters/scale]
    verbs: [update, patch]
---
# Source: chronik-operator/templates/rbac.yaml
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: chronik-system-chronik-operator-machines
  labels:
    app.kubernetes.io/name: chronik-operator
    app.kubernetes.io/instance: "chronik"
    app.kubernetes.io/version: "0.4.0"
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: chronik-operator-0.4.0
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: ClusterRole
  name: chronik-system-chronik-operator-machines
subjects:
  - kind: ServiceAccount
    name: chronik-operator
    namespace: "chronik-system"
---
# Source: chronik-operator/templates/rbac.yaml
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: chronik-system-chronik-operator
  labels:
    app.kubernetes.io/name: chronik-operator
    app.kubernetes.io/instance: "chronik"
    app.kubernetes.io/version: "0.4.0"
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: chronik-operator-0.4.0
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: ClusterRole
  name: chronik-system-chronik-operator
subjects:
  - kind: ServiceAccount
    name: chronik-operator
    namespace: "chronik-system"
---
# Source: chronik-operator/templates/rbac.yaml
# Leader election: the operator that holds the Lease is the leader.
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: chronik-operator-leader
  namespace: "chronik-system"
  labels:
    app.kubernetes.io/name: chronik-operator
    app.kubernetes.io/instance: "chronik"
    app.kubernetes.io/version: "0.4.0"
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: chronik-operator-0.4.0
rules:
  - apiGroups: [coordination.k8s.io]
    resources: [leases]
    verbs: [create]
  - apiGroups: [coordination.k8s.io]
    resources: [leases]
    resourceNames: [chronik-operator]
    verbs: [get, update]
---
# Source: chronik-operator/templates/rbac.yaml
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: chronik-operator-leader
  namespace: "chronik-system"
  labels:
    app.kubernetes.io/name: chronik-operator
    app.kubernetes.io/instance: "chronik"
    app.kubernetes.io/version: "0.4.0"
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: chronik-operator-0.4.0
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: Role
  name: chronik-operator-leader
subjects:
  - kind: ServiceAccount
    name: chronik-operator
    namespace: "chronik-system"
---
# Source: chronik-operator/templates/deployment.yaml
apiVersion: apps/v1
kind: Deployment
metadata:
  name: chronik-operator
  namespace: "chronik-system"
  labels:
    app.kubernetes.io/name: chronik-operator
    app.kubernetes.io/instance: "chronik"
    app.kubernetes.io/version: "0.4.0"
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: chronik-operator-0.4.0
spec:
  replicas: 2
  selector:
    matchLabels:
      app.kubernetes.io/name: chronik-operator
      app.kubernetes.io/instance: "chronik"
  template:
    metadata:
      labels:
        app.kubernetes.io/name: chronik-operator
        app.kubernetes.io/instance: "chronik"
        app.kubernetes.io/version: "0.4.0"
        app.kubernetes.io/managed-by: Helm
        helm.sh/chart: chronik-operator-0.4.0
    spec:
      serviceAccountName: chronik-operator
      enableServiceLinks: false
      securityContext:
        runAsNonRoot: true
        runAsUser: 65532
        runAsGroup: 65532
        seccompProfile:
          type: RuntimeDefault
      containers:
        - name: operator
          image: chronik-operator:0.4.0
          imagePullPolicy: IfNotPresent
          args: [run]
          env:
            - name: POD_NAME
              valueFrom:
                fieldRef:
                  fieldPath: metadata.name
            - name: CHRONIK_OPERATOR_NAMESPACE
              valueFrom:
                fieldRef:
                  fieldPath: metadata.namespace
            - name: CHRONIK_OPERATOR_LEASE
              value: chronik-operator
            - name: CHRONIK_OPERATOR_IMAGE
              value: chronik:0.4.0
            - name: CHRONIK_OPERATOR_LOG
              value: "info"
          ports:
            - name: http
              containerPort: 8080
              protocol: TCP
          livenessProbe:
            httpGet: {path: /livez, port: http}
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 6
          readinessProbe:
            httpGet: {path: /readyz, port: http}
            periodSeconds: 2
            timeoutSeconds: 5
          resources:
            limits:
              memory: 256Mi
            requests:
              cpu: 10m
              memory: 32Mi
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities:
              drop: [ALL]
      tolerations:
        - effect: NoExecute
          key: node.kubernetes.io/unreachable
          operator: Exists
          tolerationSeconds: 10
        - effect: NoExecute
          key: node.kubernetes.io/not-ready
          operator: Exists
          tolerationSeconds: 10
      affinity:
        podAntiAffinity:
          preferredDuringSchedulingIgnoredDuringExecution:
          - podAffinityTerm:
              labelSelector:
                matchLabels:
                  app.kubernetes.io/instance: chronik
                  app.kubernetes.io/name: chronik-operator
              matchLabelKeys:
              - pod-template-hash
              topologyKey: kubernetes.io/hostname
            weight: 100
          - podAffinityTerm:
              labelSelector:
                matchLabels:
                  app.kubernetes.io/instance: chronik
                  app.kubernetes.io/name: chronik-operator
              matchLabelKeys:
              - pod-template-hash
              topologyKey: topology.kubernetes.io/zone
            weight: 100
