{{- include "quarry.check" . }}
{{- $component := list . "node" }}
{{- $networkKey := include "quarry.networkKeySecret" . }}
# Headless: its name resolves to the pods' addresses, and nothing outside the cluster leads to them.
apiVersion: v1
kind: Service
metadata:
  name: {{ .Release.Name | quote }}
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
  name: {{ .Release.Name | quote }}
  labels: {{- include "quarry.labels" $component | nindent 4 }}
spec:
  replicas: {{ int .Values.nodes }}
  # The lab counts its nodes from 1.
  ordinals:
    start: 1
  podManagementPolicy: Parallel
  serviceName: {{ .Release.Name | quote }}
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
          env:
            - name: ORDINAL
              valueFrom:
                fieldRef:
                  fieldPath: metadata.labels['apps.kubernetes.io/pod-index']
            - name: QUARRY_RPC_AUTH
              valueFrom:
                secretKeyRef:
                  name: {{ include "quarry.credentialsSecret" . | quote }}
                  key: rpc-auth
            {{- $overrides := .Values.env | default dict }}
            {{- if not (hasKey $overrides "QUARRY_HASH_RATE") }}
            - name: QUARRY_HASH_RATE
              valueFrom:
                configMapKeyRef:
                  name: {{ .Release.Name | quote }}
                  key: hash-rate
            {{- end }}
            {{- $env := dict
              "QUARRY_CHAIN" "/config/chain.toml"
              "QUARRY_DATADIR" "/data"
              "QUARRY_EXPLORER_LISTEN" "0.0.0.0:7669"
              "QUARRY_LISTEN" "0.0.0.0:7667"
              "QUARRY_NO_MDNS" "true"
              "QUARRY_NODE_NAME" "node-$(ORDINAL)"
              "QUARRY_RPC_LISTEN" "0.0.0.0:7668"
              "QUARRY_THREADS" "1" }}
            {{- /* --peer connects to every address of a name, which only a small network can afford. */}}
            {{- $discovery := ternary "QUARRY_BOOTNODE" "QUARRY_PEER" (gt (int .Values.nodes) 16) }}
            {{- $_ := set $env $discovery (include "quarry.host" .) }}
            {{- if $networkKey }}
            {{- $_ := set $env "QUARRY_NETWORK_KEY_FILE" "/secrets/network.key" }}
            {{- end }}
            {{- range $name, $value := mergeOverwrite $env $overrides }}
            - name: {{ $name | quote }}
              {{- /* toJson writes a large number without an exponent. */}}
              value: {{ ternary $value (toJson $value) (kindIs "string" $value) | quote }}
            {{- end }}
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
            name: {{ .Release.Name | quote }}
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
      spec:
        accessModes: [ReadWriteOnce]
        {{- with .Values.storage.className }}
        storageClassName: {{ quote . }}
        {{- end }}
        resources:
          requests:
            storage: {{ .Values.storage.size }}
