{{/*
The annotations of this installation's volumes, as YAML. They define its default chain, which thus lasts
as long as the volumes do: `quarry/genesis` sets its genesis block apart, and `quarry/target-spacing` is
the first blockTime. `isHidden` is set if the rendering cannot see the volumes, as `helm template` cannot.
*/}}
{{- define "quarry.installation" -}}
{{- if not (hasKey .Values "_installation") -}}
{{- $name := include "quarry.name" . -}}
{{- $namespace := .Release.Namespace -}}
{{- $claim := lookup "apps/v1" "StatefulSet" $namespace $name | dig "spec" "volumeClaimTemplates" list | first -}}
{{- /* An upgrade must not need the right to read claims, and `default` would evaluate the lookup. */ -}}
{{- if not $claim -}}
{{- $claim = lookup "v1" "PersistentVolumeClaim" $namespace (printf "data-%s-1" $name) -}}
{{- end -}}
{{- $found := dict -}}
{{- if $claim -}}
{{- $found = pick (dig "metadata" "annotations" dict $claim) "quarry/genesis" "quarry/target-spacing" -}}
{{- /* The first exists in every namespace. A user who is about to create the namespace may read the second. */ -}}
{{- else if or (lookup "v1" "ConfigMap" $namespace "kube-root-ca.crt") (lookup "v1" "Service" "default" "kubernetes") -}}
{{- $found = dict "quarry/genesis" (randAlphaNum 24) -}}
{{- if and .Values.blockTime (not .Values.chainSpec) -}}
{{- $_ := set $found "quarry/target-spacing" (include "quarry.blockSeconds" . | ceil | int | toString) -}}
{{- end -}}
{{- else -}}
{{- $found = dict "isHidden" true -}}
{{- end -}}
{{- /* Every template must get the same value. */ -}}
{{- $_ := set .Values "_installation" $found -}}
{{- end -}}
{{- toYaml .Values._installation -}}
{{- end }}

{{/* One entry of "quarry.installation", or nothing. Takes (list ROOT KEY). */}}
{{- define "quarry.installationField" -}}
{{- get (include "quarry.installation" (first .) | fromYaml) (last .) -}}
{{- end }}

{{/* The chain spec, without the byte order mark and the line ends of a Windows editor. */}}
{{- define "quarry.chainSpec" -}}
{{- $default := .Files.Get "files/lab.toml" -}}
{{- with include "quarry.installationField" (list . "quarry/genesis") -}}
{{- /* Every node finds the same nonce for the new message. */ -}}
{{- $default = regexReplaceAll `nonce = \d+\s+message = .*` $default (printf `message = "Quarry lab %s"` .) -}}
{{- end -}}
{{- with include "quarry.installationField" (list . "quarry/target-spacing") -}}
{{- $default = regexReplaceAll `target_spacing = \d+` $default (print "target_spacing = " .) -}}
{{- end -}}
{{- .Values.chainSpec | default $default | trimPrefix "\ufeff" | replace "\r" "" -}}
{{- end }}

{{/* One number or word of the chain spec, or nothing. Takes (list ROOT KEY). */}}
{{- define "quarry.chainField" -}}
{{- $pattern := printf `(?m)(?:^|[{,.])\s*%s\s*=\s*["']?(\w+)` (last .) -}}
{{- regexReplaceAll $pattern (regexFind $pattern (include "quarry.chainSpec" (first .))) "${1}" -}}
{{- end }}

{{/* The mean block interval in seconds. */}}
{{- define "quarry.blockSeconds" -}}
{{- with .Values.blockTime -}}
{{- mulf (regexFind `\d+` .) (get (dict "ms" 0.001 "s" 1 "m" 60) (regexFind `\D+` .)) -}}
{{- else -}}
{{- include "quarry.chainField" (list . "target_spacing") | replace "_" "" -}}
{{- end }}
{{- end }}

{{/*
Each node's share of the hash rate that finds blocks of the initial difficulty at that interval. A
compact target is mantissa × 256^(exponent − 3), and a block takes 256^32 / target hashes.
*/}}
{{- define "quarry.hashRate" -}}
{{- $bits := include "quarry.chainField" (list . "bits") -}}
{{- $hashes := 1.0 -}}
{{- range until (sub 35 (print "0x" (trunc 2 $bits)) | int) -}}
{{- $hashes = mulf $hashes 256 -}}
{{- end -}}
{{- $mantissa := print "0x" (trunc -6 $bits) | int -}}
{{- divf $hashes $mantissa (include "quarry.blockSeconds" .) (max 1 .Values.nodes) | printf "%.6g" -}}
{{- end }}
