{{- define "chronik-operator.name" -}}
{{- if contains "chronik-operator" .Release.Name -}}
{{- .Release.Name | trunc 52 | trimSuffix "-" -}}
{{- else -}}
{{- printf "%s-operator" .Release.Name | trunc 52 | trimSuffix "-" -}}
{{- end -}}
{{- end -}}

{{- define "chronik-operator.selector" -}}
app.kubernetes.io/name: chronik-operator
app.kubernetes.io/instance: {{ .Release.Name | quote }}
{{- end -}}

{{- define "chronik-operator.labels" -}}
{{ include "chronik-operator.selector" . }}
app.kubernetes.io/version: {{ .Chart.AppVersion | quote }}
app.kubernetes.io/managed-by: {{ .Release.Service }}
helm.sh/chart: {{ printf "%s-%s" .Chart.Name .Chart.Version | replace "+" "_" }}
{{- end -}}

{{- define "chronik-operator.image" -}}
{{ .Values.image.repository }}:{{ .Values.image.tag | default .Chart.AppVersion }}
{{- end -}}

{{/* Whether the platform assigns the user and group ids of pods: OpenShift refuses others. */}}
{{- define "chronik-operator.assignedIds" -}}
{{- if .Capabilities.APIVersions.Has "security.openshift.io/v1" -}}true{{- end -}}
{{- end -}}

{{/* Whether the operator updates the custom resource definitions. */}}
{{- define "chronik-operator.applyCrds" -}}
{{- if and .Values.applyCrds .Values.createGlobalResources -}}true{{- end -}}
{{- end -}}

{{- define "chronik-operator.podSecurityContext" -}}
runAsNonRoot: true
{{- if not (include "chronik-operator.assignedIds" .) }}
runAsUser: 65532
runAsGroup: 65532
{{- end }}
seccompProfile:
  type: RuntimeDefault
{{- end -}}

{{- define "chronik-operator.securityContext" -}}
allowPrivilegeEscalation: false
readOnlyRootFilesystem: true
capabilities:
  drop: [ALL]
{{- end -}}

{{/* The given tolerations, and short ones for a failed machine. Kubernetes would leave a pod there for five minutes. */}}
{{- define "chronik-operator.tolerations" -}}
{{- $all := .Values.tolerations | default list -}}
{{- range $taint := list "node.kubernetes.io/unreachable" "node.kubernetes.io/not-ready" -}}
  {{- $isGiven := false -}}
  {{- range $.Values.tolerations -}}
    {{- if and (eq (.key | default $taint) $taint) (eq (.effect | default "NoExecute") "NoExecute") -}}
      {{- $isGiven = true -}}
    {{- end -}}
  {{- end -}}
  {{- if not $isGiven -}}
    {{- $all = append $all (dict "key" $taint "operator" "Exists" "effect" "NoExecute" "tolerationSeconds" 10) -}}
  {{- end -}}
{{- end -}}
{{- toYaml $all -}}
{{- end -}}

{{/*
The given affinity. Unless it has an anti-affinity, pods prefer different machines and zones. They can't insist, because there
may be only one. The pods that an upgrade replaces don't count, or the new ones would gather on the machines that are left.
*/}}
{{- define "chronik-operator.affinity" -}}
{{- $affinity := .Values.affinity | default dict | deepCopy -}}
{{- if not (hasKey $affinity "podAntiAffinity") -}}
  {{- $selector := dict "matchLabels" (include "chronik-operator.selector" . | fromYaml) -}}
  {{- $terms := list -}}
  {{- range $key := list "kubernetes.io/hostname" "topology.kubernetes.io/zone" -}}
    {{- $term := dict "topologyKey" $key "labelSelector" $selector "matchLabelKeys" (list "pod-template-hash") -}}
    {{- $terms = append $terms (dict "weight" 100 "podAffinityTerm" $term) -}}
  {{- end -}}
  {{- $_ := set $affinity "podAntiAffinity" (dict "preferredDuringSchedulingIgnoredDuringExecution" $terms) -}}
{{- end -}}
{{- toYaml $affinity -}}
{{- end -}}

{{/* The permissions that the operator needs in a namespace to which it only delivers Secrets. It can't list them. */}}
{{- define "chronik-operator.accessRules" -}}
- apiGroups: [chronik.io]
  resources: [chronikaccesses]
  verbs: [list, watch]
- apiGroups: [chronik.io]
  resources: [chronikaccesses/status]
  verbs: [patch]
- apiGroups: [""]
  resources: [secrets]
  verbs: [get, create, patch, delete]
- apiGroups: [events.k8s.io]
  resources: [events]
  verbs: [create, patch]
{{- end -}}

{{/* The permissions that the operator needs in each watched namespace. */}}
{{- define "chronik-operator.rules" -}}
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
{{- if ne (toString .Values.allowRoutes) "false" }}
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
{{- end }}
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
{{- end -}}
