{{- if and .Values.createGlobalResources .Values.aggregateRoles }}
{{- $name := printf "%s-%s" .Release.Namespace (include "chronik-operator.name" .) -}}
# Kubernetes adds these rules to its roles view, edit and admin, so that people can use the resources in their namespaces.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: {{ $name }}-view
  labels:
    {{- include "chronik-operator.labels" . | nindent 4 }}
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
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: {{ $name }}-edit
  labels:
    {{- include "chronik-operator.labels" . | nindent 4 }}
    rbac.authorization.k8s.io/aggregate-to-edit: "true"
    rbac.authorization.k8s.io/aggregate-to-admin: "true"
rules:
  - apiGroups: [chronik.io]
    resources: [chronikaccesses, chronikclusters, chronikmirrors, chroniktopics, chronikusers]
    verbs: [create, update, patch, delete, deletecollection]
  - apiGroups: [chronik.io]
    resources: [chronikclusters/scale]
    verbs: [update, patch]
{{- end }}
