{{- include "quarry.check" . -}}
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ .Release.Name | quote }}
  labels: {{- include "quarry.labels" (list . "node") | nindent 4 }}
data:
  chain.toml: {{ include "quarry.chainSpec" . | toYaml | indent 2 | trim }}
  # These depend on the number of nodes. In a pod template, they would make scaling restart the pod.
  nodes: {{ int .Values.nodes | quote }}
  hash-rate: {{ include "quarry.hashRate" . | quote }}
