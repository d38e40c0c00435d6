{{/* Rejects what values.schema.json cannot express, or could not explain. */}}
{{- define "quarry.check" }}
{{- $name := include "quarry.name" . }}
{{- if not (regexMatch "^[a-z]([-a-z0-9]{0,50}[a-z0-9])?$" $name) }}
{{- fail (printf "%q cannot name a Service: change the release name or set fullnameOverride, to at most 52 lowercase letters, digits and hyphens that start with a letter" $name) }}
{{- end }}

{{- if contains "\x00" .Values.chainSpec }}
{{- fail "chainSpec is not UTF-8: save the file as UTF-8 instead of UTF-16" }}
{{- end }}
{{- $hasBits := include "quarry.chainField" (list . "bits") | regexMatch "^[[:xdigit:]]{8}$" }}
{{- $hasSpacing := include "quarry.chainField" (list . "target_spacing") | regexMatch "^[1-9][0-9_]*$" }}
{{- if not (and $hasBits $hasSpacing) }}
{{- fail "chainSpec has no valid target_spacing or genesis.bits: write the output of `quarry chain show` to a file, and pass --set-file chainSpec=FILE" }}
{{- end }}

{{- $isPublic := include "quarry.chainSpec" . | regexMatch `message\s*=\s*["'](Quarry dev network|Quarry lab["']|The Times 03/Jan/2009)` }}
{{- if and .Values.lanAddress $isPublic }}
{{- if and (include "quarry.installationField" (list . "isHidden")) (not .Values.chainSpec) }}
{{- fail "lanAddress needs a genesis block of this network's own, which a rendering without the cluster cannot see: use --dry-run=server. For `helm template` alone, create a chain with `quarry init-blockchain`, and pass --set-file chainSpec=FILE" }}
{{- end }}
{{- fail "lanAddress needs a genesis block of this network's own, or a guest's chain could replace it: use `helm install` with a new release name, or create a chain with `quarry init-blockchain`, and pass --set-file chainSpec=FILE" }}
{{- end }}

{{- if .Values.blockTime }}
{{- if ne (include "quarry.chainField" (list . "rule")) "fixed" }}
{{- fail "blockTime needs a chain with a fixed difficulty: this chainSpec adjusts its difficulty to its own target_spacing" }}
{{- end }}
{{- $seconds := include "quarry.blockSeconds" . | float64 }}
{{- if or (lt $seconds 0.02) (gt $seconds 3600.0) }}
{{- fail (printf "blockTime is %s: expected 20ms to 60m" .Values.blockTime) }}
{{- end }}
{{- end }}

{{- if and .Values.dashboard.enabled (gt (int .Values.nodes) 512) }}
{{- fail (printf "nodes is %d, but the dashboard controls at most 512: set dashboard.enabled=false" (int .Values.nodes)) }}
{{- end }}
{{- end }}
