{{/*
What sets this installation's genesis block apart. It is an annotation of the volumes, so it lasts as
long as they do. It is empty for volumes without one, and for `helm template`, which cannot see them.
*/}}
{{- define "quarry.genesisId" -}}
{{- if not (hasKey .Values "_genesisId") -}}
{{- $name := include "quarry.name" . -}}
{{- $namespace := .Release.Namespace -}}
{{- $claim := lookup "apps/v1" "StatefulSet" $namespace $name | dig "spec" "volumeClaimTemplates" list | first -}}
{{- $claim = $claim | default (lookup "v1" "PersistentVolumeClaim" $namespace (printf "data-%s-1" $name)) -}}
{{- $id := dig "metadata" "annotations" "quarry/genesis" "" $claim -}}
{{- /* The first exists in every namespace. A user who is about to create the namespace may read the second. */ -}}
{{- if and (not $claim) (or (lookup "v1" "ConfigMap" $namespace "kube-root-ca.crt") (lookup "v1" "Service" "default" "kubernetes")) -}}
{{- $id = randAlphaNum 24 -}}
{{- end -}}
{{- /* Every template must get the same value. */ -}}
{{- $_ := set .Values "_genesisId" $id -}}
{{- end -}}
{{- .Values._genesisId -}}
{{- end }}

{{/* The chain spec, without the byte order mark and the line ends of a Windows editor. */}}
{{- define "quarry.chainSpec" -}}
{{- $default := .Files.Get "files/lab.toml" -}}
{{- with include "quarry.genesisId" . -}}
{{- /* Every node finds the same nonce for the new message. */ -}}
{{- $default = regexReplaceAll `nonce = \d+\s+message = .*` $default (printf `message = "Quarry lab %s"` .) -}}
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
