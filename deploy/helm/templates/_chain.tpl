{{/* The chain spec, without the byte order mark and the line ends of a Windows editor. */}}
{{- define "quarry.chainSpec" -}}
{{- .Values.chainSpec | default (.Files.Get "files/lab.toml") | trimPrefix "\ufeff" | replace "\r" "" -}}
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
