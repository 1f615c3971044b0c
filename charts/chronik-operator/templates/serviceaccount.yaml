apiVersion: v1
kind: ServiceAccount
metadata:
  name: {{ include "chronik-operator.name" . }}
  namespace: {{ .Release.Namespace | quote }}
  labels:
    {{- include "chronik-operator.labels" . | nindent 4 }}
