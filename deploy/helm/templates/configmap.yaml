{{- include "quarry.check" . -}}
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ include "quarry.name" . | quote }}
  namespace: {{ .Release.Namespace | quote }}
  labels: {{- include "quarry.labels" (list . "node") | nindent 4 }}
data:
  chain.toml: {{ include "quarry.chainSpec" . | toYaml | indent 2 | trim }}
  # This depends on the number of nodes. In the pod template, it would make scaling restart them all.
  hash-rate: {{ include "quarry.hashRate" . | quote }}
