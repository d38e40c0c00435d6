{{/* A string, number or boolean as text. toJson writes a large number without an exponent. */}}
{{- define "quarry.text" -}}
{{ ternary . (toJson .) (kindIs "string" .) }}
{{- end }}

{{/*
Fields with the user's in their place, where null removes one. Takes (list DEFAULTS OVERRIDES). The
defaults are not in values.yaml, which `helm upgrade --reuse-values` ignores.
*/}}
{{- define "quarry.overridden" -}}
{{- $fields := first . -}}
{{- range $key, $value := last . -}}
{{- $_ := set $fields $key $value -}}
{{- if kindIs "invalid" $value }}{{ $_ := unset $fields $key }}{{ end -}}
{{- end -}}
{{ toYaml $fields }}
{{- end }}

{{/* Labels that select one component. Takes (list ROOT COMPONENT). */}}
{{- define "quarry.selector" -}}
app.kubernetes.io/name: quarry
app.kubernetes.io/instance: {{ include "quarry.name" (first .) | quote }}
app.kubernetes.io/component: {{ last . }}
{{- end }}

{{/* Labels of an object. Takes (list ROOT COMPONENT). */}}
{{- define "quarry.labels" -}}
{{- $root := first . -}}
{{ include "quarry.selector" . }}
app.kubernetes.io/managed-by: {{ $root.Release.Service }}
helm.sh/chart: {{ printf "%s-%s" $root.Chart.Name $root.Chart.Version | replace "+" "_" }}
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
{{- $security := dict
  "runAsNonRoot" true
  "runAsUser" 10001
  "runAsGroup" 10001
  "fsGroup" 10001
  "seccompProfile" (dict "type" "RuntimeDefault") }}
securityContext: {{- include "quarry.overridden" (list $security .Values.podSecurityContext) | nindent 2 }}
{{- range $key := list "imagePullSecrets" "nodeSelector" "tolerations" "affinity" }}
{{- with get $.Values $key }}
{{ $key }}: {{- toYaml . | nindent 2 }}
{{- end }}
{{- end }}
{{- end }}

{{/* The same for their containers. */}}
{{- define "quarry.container" -}}
image: {{ printf "%s:%s" .Values.image.repository (include "quarry.text" .Values.image.tag | default .Chart.AppVersion) | quote }}
imagePullPolicy: {{ .Values.image.pullPolicy }}
terminationMessagePolicy: FallbackToLogsOnError
{{- $security := dict
  "allowPrivilegeEscalation" false
  "readOnlyRootFilesystem" true
  "capabilities" (dict "drop" (list "ALL")) }}
securityContext: {{- include "quarry.overridden" (list $security .Values.securityContext) | nindent 2 }}
{{- end }}
