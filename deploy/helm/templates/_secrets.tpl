{{/* An entry of an installed Secret, or nothing. Takes (list ROOT SECRET ENTRY). */}}
{{- define "quarry.installed" -}}
{{- $secret := lookup "v1" "Secret" (first .).Release.Namespace (index . 1) -}}
{{- dig "data" (last .) "" $secret | b64dec -}}
{{- end }}

{{/*
The value of --rpc-auth for a password: USER:SALT$HASH, with HMAC-SHA256 (RFC 2104) keyed by the salt.
Helm has SHA-256, but no HMAC, XOR or hex decoder. The salt therefore has only decimal digits, whose
XOR with the two pads fits in a table, and the inner hash is decoded as the escapes of a URL.
*/}}
{{- define "quarry.rpcAuth" -}}
{{- $salt := randNumeric 64 -}}
{{- $inner := "" -}}
{{- $outer := "" -}}
{{- range splitList "" $salt -}}
{{- $digit := atoi . -}}
{{- $inner = print $inner (index (splitList "" "\x06\x07\x04\x05\x02\x03\x00\x01\x0e\x0f") $digit) -}}
{{- $outer = print $outer (index (splitList "" "lmnohijkde") $digit) -}}
{{- end -}}
{{- $escapes := regexReplaceAll ".." (print $inner . | sha256sum) "%${0}" -}}
{{- $innerHash := (print "/" $escapes | urlParse).path | trimPrefix "/" -}}
lab:{{ $salt }}${{ print $outer $innerHash | sha256sum }}
{{- end }}
