{{/* Labels that select one component. Takes (list ROOT COMPONENT). */}}
{{- define "quarry.selector" -}}
app.kubernetes.io/name: quarry
app.kubernetes.io/instance: {{ (first .).Release.Name | quote }}
app.kubernetes.io/component: {{ last . }}
{{- end }}

{{/* Labels of an object. Takes (list ROOT COMPONENT). */}}
{{- define "quarry.labels" -}}
{{- $root := first . -}}
{{ include "quarry.selector" . }}
app.kubernetes.io/managed-by: {{ $root.Release.Service }}
helm.sh/chart: {{ printf "%s-%s" $root.Chart.Name $root.Chart.Version | replace "+" "_" }}
{{- end }}

{{/* The name that resolves to every node. */}}
{{- define "quarry.host" -}}
{{ .Release.Name }}.{{ .Release.Namespace }}.svc
{{- end }}

{{- define "quarry.credentialsSecret" -}}
{{ .Values.credentials.existingSecret | default (printf "%s-credentials" .Release.Name) }}
{{- end }}

{{/* Empty if the network has no key. */}}
{{- define "quarry.networkKeySecret" -}}
{{- with .Values.networkKey -}}
{{ .existingSecret | default (ternary (printf "%s-network-key" $.Release.Name) "" .enabled) }}
{{- end }}
{{- end }}

{{/*
Equal for nodes that can connect to each other. The Service selects it, so that the first pod with a
new chain spec or key finds only itself and becomes ready. Otherwise that pod would wait for a peer,
and the rolling update for that pod.
*/}}
{{- define "quarry.networkLabel" -}}
{{- $network := list (include "quarry.chainSpec" .) (include "quarry.networkKeySecret" .) -}}
quarry/network: {{ toJson $network | sha256sum | trunc 16 | quote }}
{{- end }}

{{/* The part of a pod's spec that the nodes and the dashboard share. */}}
{{- define "quarry.pod" -}}
automountServiceAccountToken: false
# A Service named quarry would add QUARRY_* variables.
enableServiceLinks: false
securityContext:
  runAsNonRoot: true
  runAsUser: 10001
  runAsGroup: 10001
  fsGroup: 10001
  seccompProfile:
    type: RuntimeDefault
{{- range $key := list "imagePullSecrets" "nodeSelector" "tolerations" "affinity" }}
{{- with get $.Values $key }}
{{ $key }}: {{- toYaml . | nindent 2 }}
{{- end }}
{{- end }}
{{- end }}

{{/* The same for their containers. */}}
{{- define "quarry.container" -}}
image: {{ printf "%s:%s" .Values.image.repository .Values.image.tag | quote }}
imagePullPolicy: {{ .Values.image.pullPolicy }}
terminationMessagePolicy: FallbackToLogsOnError
securityContext:
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities:
    drop: [ALL]
{{- end }}
