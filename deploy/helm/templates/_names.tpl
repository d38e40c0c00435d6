{{/*
The name of the StatefulSet and its Service, and the prefix of all other names. The volumes' names
and the immutable selectors follow from it, so it must never change for an installed release.

The chart alone has the release's name. A dependency leaves that name to its parent, unless its own
StatefulSet is already installed under it. In a dependency, .Chart.Name is the alias.
*/}}
{{- define "quarry.name" -}}
{{- $isDependency := contains "/charts/" .Template.BasePath -}}
{{- $isQuarry := and (eq .Release.Name "quarry") (eq .Chart.Name "quarry") -}}
{{- if .Values.fullnameOverride -}}
{{ .Values.fullnameOverride }}
{{- else if or (not $isDependency) $isQuarry (include "quarry.ownsReleaseName" .) -}}
{{ .Release.Name }}
{{- else -}}
{{ .Release.Name }}-{{ .Chart.Name | lower | replace "_" "-" }}
{{- end }}
{{- end }}

{{/* Not empty if this chart, under this alias, has installed a StatefulSet with the release's name. */}}
{{- define "quarry.ownsReleaseName" -}}
{{- $installed := lookup "apps/v1" "StatefulSet" .Release.Namespace .Release.Name -}}
{{- $labels := dig "metadata" "labels" dict $installed -}}
{{- $isThisAlias := get $labels "helm.sh/chart" | regexMatch (printf `^%s-\d+\.` .Chart.Name) -}}
{{- if and $isThisAlias (get $labels "app.kubernetes.io/name" | eq "quarry") }}true{{ end }}
{{- end }}

{{/* The name that resolves to every node. */}}
{{- define "quarry.host" -}}
{{ include "quarry.name" . }}.{{ .Release.Namespace }}.svc
{{- end }}

{{/* Every form of a name in the release's namespace, separated by commas. Takes (list ROOT NAME). */}}
{{- define "quarry.dnsNames" -}}
{{- $root := first . -}}
{{- $domain := $root.Values.clusterDomain | default "cluster.local" -}}
{{ printf "%[1]s,%[1]s.%[2]s,%[1]s.%[2]s.svc,%[1]s.%[2]s.svc.%[3]s,%[1]s.%[2]s.svc.%[3]s." (last .) $root.Release.Namespace $domain }}
{{- end }}

{{- define "quarry.credentialsSecret" -}}
{{ .Values.credentials.existingSecret | default (printf "%s-credentials" (include "quarry.name" .)) }}
{{- end }}

{{/* Empty if the network has no key. */}}
{{- define "quarry.networkKeySecret" -}}
{{- with .Values.networkKey -}}
{{ .existingSecret | default (ternary (printf "%s-network-key" (include "quarry.name" $)) "" .enabled) }}
{{- end }}
{{- end }}

{{/* The entrance's address outside the cluster, without the port's last digit: on the LAN, or as the notes forward it. */}}
{{- define "quarry.published" -}}
{{ if .Values.lanAddress }}{{ .Values.lanAddress }}:{{ include "quarry.portPrefix" . }}{{ else }}127.0.0.1:765{{ end }}
{{- end }}

{{/* The ports on the LAN without their last digit. */}}
{{- define "quarry.portPrefix" -}}
{{ .Values.portPrefix | default 3065 | int }}
{{- end }}
