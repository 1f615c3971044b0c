apiVersion: chronik.io/v1alpha1
kind: ChronikCluster
metadata:
  name: {{ .Values.name | default .Release.Name | quote }}
  namespace: {{ .Release.Namespace | quote }}
  labels:
    app.kubernetes.io/name: chronik
    app.kubernetes.io/instance: {{ .Values.name | default .Release.Name | quote }}
    app.kubernetes.io/managed-by: {{ .Release.Service }}
    helm.sh/chart: {{ printf "%s-%s" .Chart.Name .Chart.Version | replace "+" "_" }}
spec:
  {{- $pools := deepCopy .Values.pools }}
  {{- if .Values.minZones }}
  {{- range $pools }}
  {{- $template := .template | default dict }}
  {{- if not $template.topologySpreadConstraints }}
  {{- $labels := dict "app.kubernetes.io/name" "chronik" "app.kubernetes.io/instance" ($.Values.name | default $.Release.Name) "chronik.io/pool" .name }}
  {{- $spread := dict "maxSkew" 1 "minDomains" (int $.Values.minZones) "topologyKey" "topology.kubernetes.io/zone" "whenUnsatisfiable" "DoNotSchedule" "labelSelector" (dict "matchLabels" $labels) }}
  {{- $_ := set . "template" (set $template "topologySpreadConstraints" (list $spread)) }}
  {{- end }}
  {{- end }}
  {{- end }}
  pools:
    {{- toYaml $pools | nindent 4 }}
  {{- $replicas := .Values.replicas }}
  {{- range .Values.pools }}
  {{- if not .replicas }}
  {{- $replicas = $replicas | default 3 }}
  {{- end }}
  {{- end }}
  {{- with $replicas }}
  replicas: {{ . }}
  {{- end }}
  {{- if .Values.suspend }}
  suspend: true
  {{- end }}
  {{- with .Values.metadataVoters }}
  metadataVoters: {{ . }}
  {{- end }}
  {{- with .Values.config }}
  config:
    {{- toYaml . | nindent 4 }}
  {{- end }}
  {{- with .Values.listeners }}
  listeners:
    {{- toYaml . | nindent 4 }}
  {{- end }}
  {{- if kindIs "map" .Values.authorization }}
  authorization:
    {{- toYaml .Values.authorization | nindent 4 }}
  {{- end }}
  {{- with .Values.listenersCa }}
  listenersCa:
    {{- toYaml . | nindent 4 }}
  {{- end }}
  {{- with .Values.clientsCa }}
  clientsCa:
    {{- toYaml . | nindent 4 }}
  {{- end }}
  {{- with .Values.console }}
  console:
    {{- toYaml . | nindent 4 }}
  {{- end }}
  {{- with .Values.schemaRegistry }}
  schemaRegistry:
    {{- toYaml . | nindent 4 }}
  {{- end }}
  {{- with .Values.objectStorage }}
  objectStorage:
    {{- toYaml . | nindent 4 }}
  {{- end }}
  {{- with .Values.backup }}
  backup:
    {{- toYaml . | nindent 4 }}
  {{- end }}
  {{- with .Values.restore }}
  restore:
    {{- toYaml . | nindent 4 }}
  {{- end }}
  {{- with .Values.image }}
  image: {{ . | quote }}
  {{- end }}
  {{- with .Values.deletionPolicy }}
  deletionPolicy: {{ . }}
  {{- end }}
  {{- if .Values.replaceLostVolumes }}
  replaceLostVolumes: true
  {{- end }}
  {{- with .Values.replaceLostVolumesAfter }}
  replaceLostVolumesAfter: {{ . | quote }}
  {{- end }}
  {{- with .Values.rebalance }}
  rebalance: {{ . }}
  {{- end }}
  {{- with .Values.balancing }}
  balancing:
    {{- range $name, $value := . }}
    {{ $name }}: {{ int64 $value }}
    {{- end }}
  {{- end }}
  {{- with .Values.inheritedMetadata }}
  inheritedMetadata:
    {{- toYaml . | nindent 4 }}
  {{- end }}
