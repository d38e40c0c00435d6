#!/usr/bin/env bash
# Installs the chart in the test cluster, and prints what a node and the dashboard use:
#
#     kubernetes-measure.sh IMAGE SECONDS [HELM-ARGUMENT…]
#
# CPU time and memory are the kubelet's figures for the containers; memory is the working set at the
# end. The measurement begins a minute after the pods are ready.
set -euo pipefail

here=$(cd "$(dirname "$0")" && pwd)
if [ "${1:-}" != --in-cluster ]; then
    [ $# -ge 2 ] || { echo "usage: $0 IMAGE SECONDS [HELM-ARGUMENT…]" >&2 && exit 2; }
    VOLUMES=100 exec "$here/kubernetes-cluster.sh" "$1" bash "$0" --in-cluster "$@"
fi
image=$2 seconds=$3
[[ $image == *:* ]] || image+=:latest

# Prints the containers' usage, and the first node's chain and disk.
sample() {
    kubectl get --raw /api/v1/nodes/machine/proxy/stats/summary | jq '[.pods[].containers[]
        | {name, time: (.cpu.time | fromdate), cpu: .cpu.usageCoreNanoSeconds, memory: .memory.workingSetBytes}
    ] | group_by(.name) | map({(.[0].name): {
        count: length, time: (map(.time) | add / length), cpu: (map(.cpu) | add / length),
        memory: (map(.memory) | add / length), most: (map(.memory) | max)}}) | add'
    kubectl exec quarry-1 -- sh -c 'quarry rpc getblockcount && quarry rpc getconnectioncount &&
        du -sk /data | cut -f 1 && du -sk --apparent-size /data | cut -f 1'
}

helm install quarry "$here/../../deploy/helm" \
    --set-string "image.repository=${image%:*},image.tag=${image##*:}" "${@:4}" > /dev/null
kubectl rollout status statefulset/quarry --timeout 10m > /dev/null
sleep 60
before=$(sample)
sleep "$seconds"
after=$(sample)
jq -rs '
    def tenths: . * 10 | round / 10;
    .[:5] as [$a, $height, $peers, $disk, $bytes] | .[5:] as [$b, $height2, $peers2, $disk2, $bytes2]
    | ($b | keys[] as $name | .[$name]
        | "\($name) × \(.count): \((.cpu - $a[$name].cpu) / (.time - $a[$name].time) / 1e6 | tenths) millicores, "
            + "\(.memory / 1048576 | tenths) MiB (at most \(.most / 1048576 | tenths))"),
      "quarry-1: \($height2 - $height) new blocks, \($peers2) peers, \($disk2) KiB allocated, "
        + "files grew from \($bytes) to \($bytes2) KiB"' <<< "$before $after"
