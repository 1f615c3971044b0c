{{- $name := include "chronik-operator.name" . -}}
{{- $root := . -}}
{{- if .Values.watchNamespaces }}
{{- range .Values.accessNamespaces }}
{{- if not (has . $root.Values.watchNamespaces) }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: {{ $root.Release.Namespace }}-{{ $name }}-access
  namespace: {{ . | quote }}
  labels:
    {{- include "chronik-operator.labels" $root | nindent 4 }}
rules:
  {{- include "chronik-operator.accessRules" $root | nindent 2 }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: {{ $root.Release.Namespace }}-{{ $name }}-access
  namespace: {{ . | quote }}
  labels:
    {{- include "chronik-operator.labels" $root | nindent 4 }}
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: Role
  name: {{ $root.Release.Namespace }}-{{ $name }}-access
subjects:
  - kind: ServiceAccount
    name: {{ $name }}
    namespace: {{ $root.Release.Namespace | quote }}
{{- end }}
{{- end }}
{{- end }}
