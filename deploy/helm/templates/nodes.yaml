{{- include "quarry.check" . }}
{{- $name := include "quarry.name" . }}
{{- $component := list . "node" }}
{{- $networkKey := include "quarry.networkKeySecret" . }}
# Headless: its name resolves to the pods' addresses, and nothing outside the cluster leads to them.
apiVersion: v1
kind: Service
metadata:
  name: {{ quote $name }}
  namespace: {{ .Release.Namespace | quote }}
  labels: {{- include "quarry.labels" $component | nindent 4 }}
spec:
  clusterIP: None
  # A node without peers is not ready, and the dashboard must find it to give it some.
  publishNotReadyAddresses: true
  selector:
    {{- include "quarry.selector" $component | nindent 4 }}
    {{- include "quarry.networkLabel" . | nindent 4 }}
  ports:
    - {name: p2p, port: 7667}
    - {name: rpc, port: 7668}
    - {name: explorer, port: 7669}
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ quote $name }}
  namespace: {{ .Release.Namespace | quote }}
  labels: {{- include "quarry.labels" $component | nindent 4 }}
spec:
  replicas: {{ int .Values.nodes }}
  # The lab counts its nodes from 1.
  ordinals:
    start: 1
  podManagementPolicy: Parallel
  serviceName: {{ quote $name }}
  selector:
    matchLabels: {{- include "quarry.selector" $component | nindent 6 }}
  template:
    metadata:
      labels:
        {{- include "quarry.selector" $component | nindent 8 }}
        {{- include "quarry.networkLabel" . | nindent 8 }}
      {{- $annotations := dict }}
      {{- if .Values.prometheus.annotations }}
      {{- $annotations = dict "prometheus.io/scrape" "true" "prometheus.io/port" "7669" "prometheus.io/path" "/metrics" }}
      {{- end }}
      {{- if not .Values.dashboard.enabled }}
      {{- /* Without the lab to pace it, a node needs a restart to take a new rate. */}}
      {{- $_ := set $annotations "quarry/hash-rate" (include "quarry.hashRate" .) }}
      {{- end }}
      {{- with mergeOverwrite $annotations (.Values.podAnnotations | default dict) }}
      annotations: {{- toYaml . | nindent 8 }}
      {{- end }}
    spec:
      {{- include "quarry.pod" . | nindent 6 }}
      containers:
        - name: node
          {{- include "quarry.container" . | nindent 10 }}
          args: [up]
          # Variables rather than flags, so that `kubectl exec … -- quarry` finds the same chain.
          env: {{- include "quarry.nodeEnv" . | trim | nindent 12 }}
          ports:
            - {name: p2p, containerPort: 7667}
            - {name: rpc, containerPort: 7668}
            - {name: explorer, containerPort: 7669}
          # Allows ten minutes to replay the database's log after a crash.
          startupProbe:
            httpGet: {path: /healthy, port: explorer}
            periodSeconds: 2
            timeoutSeconds: 5
            failureThreshold: 300
          livenessProbe:
            httpGet: {path: /healthy, port: explorer}
            timeoutSeconds: 5
            failureThreshold: 6
          readinessProbe:
            httpGet: {path: /ready, port: explorer}
            periodSeconds: 5
            timeoutSeconds: 5
          resources: {{- .Values.resources | default dict | toYaml | nindent 12 }}
          volumeMounts:
            - {name: data, mountPath: /data}
            - {name: config, mountPath: /config, readOnly: true}
            {{- if $networkKey }}
            - {name: network-key, mountPath: /secrets, readOnly: true}
            {{- end }}
      volumes:
        - name: config
          configMap:
            name: {{ quote $name }}
            items: [{key: chain.toml, path: chain.toml}]
        {{- if $networkKey }}
        - name: network-key
          secret:
            secretName: {{ $networkKey | quote }}
            defaultMode: 0440
            items: [{key: network.key, path: network.key}]
        {{- end }}
  volumeClaimTemplates:
    - apiVersion: v1
      kind: PersistentVolumeClaim
      metadata:
        name: data
        {{- with omit (include "quarry.installation" . | fromYaml) "isHidden" }}
        annotations: {{- toYaml . | nindent 10 }}
        {{- end }}
      spec:
        accessModes: [ReadWriteOnce]
        {{- with .Values.storage.className }}
        storageClassName: {{ quote . }}
        {{- end }}
        resources:
          requests:
            storage: {{ .Values.storage.size }}
