{{- if .Values.dashboard.enabled }}
{{- $component := list . "dashboard" }}
{{- $name := printf "%s-dashboard" (include "quarry.name" .) }}
{{- $credentials := include "quarry.credentialsSecret" . }}
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}
  namespace: {{ .Release.Namespace | quote }}
  labels: {{- include "quarry.labels" $component | nindent 4 }}
spec:
  selector: {{- include "quarry.selector" $component | nindent 4 }}
  ports:
    - {name: http, port: 7660}
---
apiVersion: apps/v1
kind: Deployment
metadata:
  name: {{ $name }}
  namespace: {{ .Release.Namespace | quote }}
  labels: {{- include "quarry.labels" $component | nindent 4 }}
spec:
  replicas: {{ min 1 .Values.nodes }}
  # Two labs would overwrite each other's links.
  strategy:
    type: Recreate
  selector:
    matchLabels: {{- include "quarry.selector" $component | nindent 6 }}
  template:
    metadata:
      labels:
        {{- include "quarry.selector" $component | nindent 8 }}
        {{- include "quarry.networkLabel" . | nindent 8 }}
      {{- if .Values.prometheus.annotations }}
      annotations: {prometheus.io/scrape: "true", prometheus.io/port: "7660", prometheus.io/path: /metrics}
      {{- end }}
    spec:
      {{- include "quarry.pod" . | nindent 6 }}
      containers:
        - name: dashboard
          {{- include "quarry.container" . | nindent 10 }}
          args:
            - network
            - attach
            {{- /* Scaling thus restarts the lab, which would take a removed node for a failed one. */}}
            - --nodes={{ int .Values.nodes }}
            {{- /* A flag, because the same flag in dashboard.args would replace a variable. */}}
            - --allow-host={{ include "quarry.dnsNames" (list . $name) }}
            {{- with .Values.dashboard.topology }}
            - --topology={{ . }}
            {{- end }}
            {{- with .Values.blockTime }}
            - --block-time={{ . }}
            {{- end }}
            {{- range .Values.dashboard.args }}
            - {{ quote . }}
            {{- end }}
          env:
            - {name: QUARRY_ATTACH, value: {{ include "quarry.host" . | quote }}}
            - {name: QUARRY_CHAIN, value: /config/chain.toml}
            - {name: QUARRY_DASHBOARD_LISTEN, value: "0.0.0.0:7660"}
            - name: QUARRY_DASHBOARD_TOKEN
              valueFrom:
                secretKeyRef:
                  name: {{ $credentials | quote }}
                  key: dashboard-token
            - {name: QUARRY_DATADIR, value: /data}
            - {name: QUARRY_PUBLISHED_EXPLORER, value: "{{ include "quarry.published" . }}9"}
            - {name: QUARRY_RPC_PASSWORD_FILE, value: /secrets/rpc-password}
            - {name: QUARRY_RPC_USER, value: lab}
          ports:
            - {name: http, containerPort: 7660}
          livenessProbe:
            httpGet: {path: /healthy, port: http}
            timeoutSeconds: 5
            failureThreshold: 6
          readinessProbe:
            httpGet: {path: /healthy, port: http}
            periodSeconds: 5
            timeoutSeconds: 5
          resources: {{- .Values.dashboard.resources | default dict | toYaml | nindent 12 }}
          volumeMounts:
            - {name: data, mountPath: /data}
            - {name: config, mountPath: /config, readOnly: true}
            - {name: credentials, mountPath: /secrets, readOnly: true}
      volumes:
        - name: data
          emptyDir: {}
        - name: config
          configMap:
            name: {{ include "quarry.name" . | quote }}
            items: [{key: chain.toml, path: chain.toml}]
        - name: credentials
          secret:
            secretName: {{ $credentials | quote }}
            defaultMode: 0440
            items: [{key: rpc-password, path: rpc-password}]
{{- end }}
