apiVersion: apps/v1
kind: Deployment
metadata:
  name: {{ include "chronik-operator.name" . }}
  namespace: {{ .Release.Namespace | quote }}
  labels:
    {{- include "chronik-operator.labels" . | nindent 4 }}
spec:
  replicas: {{ .Values.replicas }}
  selector:
    matchLabels:
      {{- include "chronik-operator.selector" . | nindent 6 }}
  template:
    metadata:
      labels:
        {{- include "chronik-operator.labels" . | nindent 8 }}
      {{- with .Values.podAnnotations }}
      annotations:
        {{- toYaml . | nindent 8 }}
      {{- end }}
    spec:
      serviceAccountName: {{ include "chronik-operator.name" . }}
      enableServiceLinks: false
      {{- with .Values.imagePullSecrets }}
      imagePullSecrets:
        {{- toYaml . | nindent 8 }}
      {{- end }}
      securityContext:
        {{- include "chronik-operator.podSecurityContext" . | nindent 8 }}
      containers:
        - name: operator
          image: {{ include "chronik-operator.image" . }}
          imagePullPolicy: {{ .Values.image.pullPolicy }}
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
              value: {{ include "chronik-operator.name" . }}
            - name: CHRONIK_OPERATOR_IMAGE
              value: {{ .Values.brokerImage.repository }}:{{ .Values.brokerImage.tag | default .Chart.AppVersion }}
            {{- with .Values.watchNamespaces }}
            - name: CHRONIK_OPERATOR_WATCH
              value: {{ join "," . | quote }}
            {{- end }}
            {{- with .Values.accessNamespaces }}
            - name: CHRONIK_OPERATOR_ACCESS_NAMESPACES
              value: {{ join "," . | quote }}
            {{- end }}
            {{- if include "chronik-operator.applyCrds" . }}
            - name: CHRONIK_OPERATOR_APPLY_CRDS
              value: "true"
            {{- end }}
            {{- if include "chronik-operator.assignedIds" . }}
            - name: CHRONIK_OPERATOR_ASSIGNED_IDS
              value: "true"
            {{- end }}
            - name: CHRONIK_OPERATOR_LOG
              value: {{ .Values.log | quote }}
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
          {{- with .Values.resources }}
          resources:
            {{- toYaml . | nindent 12 }}
          {{- end }}
          securityContext:
            {{- include "chronik-operator.securityContext" . | nindent 12 }}
      {{- with .Values.nodeSelector }}
      nodeSelector:
        {{- toYaml . | nindent 8 }}
      {{- end }}
      tolerations:
        {{- include "chronik-operator.tolerations" . | nindent 8 }}
      affinity:
        {{- include "chronik-operator.affinity" . | nindent 8 }}
      {{- with .Values.priorityClassName }}
      priorityClassName: {{ . }}
      {{- end }}
