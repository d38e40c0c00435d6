{{/*
The variables of a node. Each name appears once: an entry of .Values.env replaces the chart's, except
that it extends the lists of RPC users and of host names.
*/}}
{{- define "quarry.nodeEnv" -}}
{{- $name := include "quarry.name" . }}
{{- $pod := printf "%s-$(ORDINAL)" $name }}
{{- $hosts := list (include "quarry.dnsNames" (list . $name)) $pod (include "quarry.dnsNames" (list . (print $pod "." $name))) }}
{{- $hosts = append $hosts (include "quarry.dnsNames" (list . (print $name "-entrance"))) }}
{{- /* On any chain but the installation's own, the wallets can hold coins that were never meant for a faucet. */}}
{{- $isOwnChain := and (include "quarry.installationField" (list . "quarry/genesis")) (not .Values.chainSpec) }}
{{- $values := dict
  "QUARRY_ALLOW_HOST" (join "," $hosts)
  "QUARRY_CHAIN" "/config/chain.toml"
  "QUARRY_DATADIR" "/data"
  "QUARRY_ESPLORA_BROADCAST" "all"
  "QUARRY_EXPLORER_LISTEN" "0.0.0.0:7669"
  "QUARRY_FAUCET" (empty $isOwnChain | ternary "0" "10")
  "QUARRY_LISTEN" "7667"
  "QUARRY_NO_MDNS" "true"
  "QUARRY_NODE_NAME" "node-$(ORDINAL)"
  "QUARRY_PUBLISHED_EXPLORER" (print (include "quarry.published" .) "9")
  "QUARRY_PUBLISHED_P2P" (print (include "quarry.published" .) "7")
  "QUARRY_RPC_AUTH" "$(LAB_RPC_AUTH)"
  "QUARRY_RPC_LISTEN" "0.0.0.0:7668"
  "QUARRY_THREADS" "1" }}
{{- /* --peer connects to every address of a name, which only a small network can afford. */}}
{{- $discovery := ternary "QUARRY_BOOTNODE" "QUARRY_PEER" (gt (int .Values.nodes) 16) }}
{{- $_ := set $values $discovery (include "quarry.host" .) }}
{{- if include "quarry.networkKeySecret" . }}
{{- $_ := set $values "QUARRY_NETWORK_KEY_FILE" "/secrets/network.key" }}
{{- end }}
{{- range $key, $value := .Values.env }}
{{- $text := include "quarry.text" $value }}
{{- if has $key (list "QUARRY_ALLOW_HOST" "QUARRY_RPC_AUTH") }}
{{- $text = list (get $values $key) $text | compact | join "," }}
{{- end }}
{{- $_ := set $values $key $text }}
{{- end }}
{{- $references := dict
  "LAB_RPC_AUTH" (dict "secretKeyRef" (dict "name" (include "quarry.credentialsSecret" .) "key" "rpc-auth"))
  "ORDINAL" (dict "fieldRef" (dict "fieldPath" "metadata.labels['apps.kubernetes.io/pod-index']"))
  "QUARRY_HASH_RATE" (dict "configMapKeyRef" (dict "name" $name "key" "hash-rate")) }}
{{- /* These come first, because $(NAME) expands only to an earlier variable. */}}
{{- range $key, $source := $references }}
{{- if not (hasKey $values $key) }}
- name: {{ $key }}
  valueFrom: {{- toYaml $source | nindent 4 }}
{{- end }}
{{- end }}
{{- range $key, $text := $values }}
- name: {{ quote $key }}
  value: {{ quote $text }}
{{- end }}
{{- end }}
