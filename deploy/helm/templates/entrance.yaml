{{- $name := include "quarry.name" . }}
{{- $component := list . "node" }}
# One address that always leads to pod 1, also while the lab has cut that pod off.
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}-entrance
  namespace: {{ .Release.Namespace | quote }}
  labels: {{- include "quarry.labels" $component | nindent 4 }}
spec:
  publishNotReadyAddresses: true
  selector:
    statefulset.kubernetes.io/pod-name: {{ $name }}-1
  ports:
    - {name: p2p, port: 7667}
    - {name: rpc, port: 7668}
    - {name: explorer, port: 7669}
{{- if .Values.lanAddress }}
---
# The same without RPC, at fixed ports of the cluster's machines.
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}-lan
  namespace: {{ .Release.Namespace | quote }}
  labels: {{- include "quarry.labels" $component | nindent 4 }}
spec:
  type: NodePort
  publishNotReadyAddresses: true
  selector:
    statefulset.kubernetes.io/pod-name: {{ $name }}-1
  ports:
    - {name: p2p, port: 7667, nodePort: {{ include "quarry.portPrefix" . }}7}
    - {name: explorer, port: 7669, nodePort: {{ include "quarry.portPrefix" . }}9}
{{- end }}
