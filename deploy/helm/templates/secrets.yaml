{{- if not .Values.credentials.existingSecret }}
{{- $name := include "quarry.credentialsSecret" . }}
{{- $password := include "quarry.installed" (list . $name "rpc-password") }}
{{- $auth := include "quarry.installed" (list . $name "rpc-auth") }}
{{- if not (and $password $auth) }}
{{- $password = $password | default (randAlphaNum 43) }}
{{- $auth = include "quarry.rpcAuth" $password }}
{{- end }}
{{- $token := include "quarry.installed" (list . $name "dashboard-token") | default (randAlphaNum 32) }}
apiVersion: v1
kind: Secret
metadata:
  name: {{ $name }}
  namespace: {{ .Release.Namespace | quote }}
  labels: {{- include "quarry.labels" (list . "node") | nindent 4 }}
data:
  rpc-password: {{ b64enc $password | quote }}
  rpc-auth: {{ b64enc $auth | quote }}
  dashboard-token: {{ b64enc $token | quote }}
{{- end }}
{{- if and .Values.networkKey.enabled (not .Values.networkKey.existingSecret) }}
{{- $name := include "quarry.networkKeySecret" . }}
{{- $new := printf "/key/swarm/psk/1.0.0/\n/base16/\n%s\n" (randBytes 32 | sha256sum) }}
---
apiVersion: v1
kind: Secret
metadata:
  name: {{ $name }}
  namespace: {{ .Release.Namespace | quote }}
  labels: {{- include "quarry.labels" (list . "node") | nindent 4 }}
data:
  network.key: {{ include "quarry.installed" (list . $name "network.key") | default $new | b64enc | quote }}
{{- end }}
