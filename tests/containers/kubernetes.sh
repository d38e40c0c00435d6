#!/usr/bin/env bash
# Tests the Helm chart: first its values, then installations on a real cluster with this build's
# binary (kubernetes-cluster.sh). tests/containers.rs runs this:
#
#     kubernetes.sh RELEASE_DIR      the directory with this build's `quarry`
#
# Exits with 77 where it cannot run, having said why.
set -euo pipefail

root=$(cd "$(dirname "$0")/../.." && pwd)
chart=$root/deploy/helm
PATH=${XDG_CACHE_HOME:-$HOME/.cache}/quarry/tools/kubernetes/bin:$PATH
IMAGE=quarry:kubernetes-test
# The limit of every wait, in seconds. It only ends a test that hangs.
LIMIT=300
DASHBOARD=http://127.0.0.1:7660

say() { echo "kubernetes: $*"; }

fail() {
    say "FAILED after $SECONDS s: $1" | tee "$scratch/failed"
    exit 1
}

# check WHAT COMMAND…
check() {
    "${@:2}" || fail "$1"
    say "$1"
}

# wait_for WHAT COMMAND…
wait_for() {
    local start=$SECONDS
    until "${@:2}" > "$scratch/waiting" 2>&1; do
        ((SECONDS - start < LIMIT)) || fail "not within $LIMIT s: $1. $(cat "$scratch/waiting")"
        sleep 1
    done
    say "$1 ($((SECONDS - start)) s)"
}

# quietly COMMAND…: shows the output only if the command fails.
quietly() { "$@" > "$scratch/output" 2>&1 || { cat "$scratch/output" && false; }; }

# prints TEXT COMMAND…
prints() { quietly "${@:2}" && grep -qF -- "$1" "$scratch/output"; }

# fails_with TEXT COMMAND…
fails_with() {
    ! "${@:2}" > "$scratch/output" 2>&1 && grep -qF -- "$1" "$scratch/output" && return
    head -n 5 "$scratch/output"
    false
}

# Copies standard input with a byte order mark and CRLF.
as_on_windows() { printf '\xef\xbb\xbf' && sed 's/$/\r/'; }

# --- Without a cluster.

render() { helm template quarry "$chart" "$@"; }

# rejects TEXT ARGUMENT…
rejects() { check "rejects ${*:2}" fails_with "$1" render "${@:2}"; }

test_values() {
    check "the chart passes helm lint" quietly helm lint --strict "$chart"
    check "its default chain is the image's" cmp "$root/deploy/lab.toml" "$chart/files/lab.toml"
    check "its appVersion is Quarry's" \
        grep -qxF "appVersion: \"$("$quarry" --version | cut -d ' ' -f 2)\"" "$chart/Chart.yaml"

    cd "$scratch"
    "$quarry" --datadir data --chain dev chain show > dev.toml
    as_on_windows < dev.toml > windows.toml
    iconv -f UTF-8 -t UTF-16 dev.toml > utf-16.toml
    check "a chain spec saved on Windows is the same spec" cmp \
        <(render --set-file chainSpec=dev.toml --show-only templates/configmap.yaml) \
        <(render --set-file chainSpec=windows.toml --show-only templates/configmap.yaml)
    # 2^256 / (0x07ffff × 256^27) = 2,097,156 hashes per block.
    check "four nodes share the work of a dev block in 10 s" \
        prints 'hash-rate: "52428.9"' render --set-file chainSpec=dev.toml --set nodes=4
    check "1,000 nodes render without the dashboard" \
        prints 'replicas: 1000' render --set nodes=1000,dashboard.enabled=false

    rejects nodes --set nodes=0
    rejects nodes --set nodes=five
    rejects node --set node=5
    rejects size --set storage.size=10GB
    rejects topology --set dashboard.topology=tree
    rejects blockTime --set blockTime=2
    rejects '20ms to 60m' --set blockTime=5ms
    rejects dashboard.enabled=false --set nodes=257
    rejects --set-file --set chainSpec=dev.toml
    rejects UTF-8 --set-file chainSpec=utf-16.toml
    rejects 'fixed difficulty' --set-file chainSpec=dev.toml --set blockTime=2s
    check "rejects a release name that no Service can have" \
        fails_with 'release name' helm template 1.net "$chart"
    cd "$OLDPWD"
}

# --- In the cluster.

# node N ARGUMENT…: runs quarry in pod N.
node() { kubectl exec "quarry-$1" -- quarry "${@:2}"; }
lab() { kubectl exec deployment/quarry-dashboard -- quarry network "$@"; }
upgrade() { quietly helm upgrade quarry "$chart" --reuse-values "$@"; }
pod_field() { kubectl get pod "$1" --output "jsonpath={$2}"; }
secret() { kubectl get secret "$1" --output json | jq -er ".data[\"$2\"] | @base64d"; }
secrets() { kubectl get secret quarry-credentials quarry-network-key --output 'jsonpath={..data}'; }
pod_ids() { kubectl get pod quarry-{1..5} --output 'jsonpath={..metadata.uid}'; }

# rolled_out NAME COUNT: the StatefulSet has exactly COUNT pods, all ready and up to date.
rolled_out() {
    kubectl get statefulset "$1" --output json | jq -e --argjson count "$2" '
        .metadata.generation == .status.observedGeneration
        and ([.status | .replicas, .readyReplicas, .updatedReplicas] | unique == [$count])'
}

# agree COUNT HEIGHT: the first COUNT pods have one tip, at HEIGHT or above. They are asked at the
# same time, since the next block is never far.
agree() {
    local i jobs=()
    for ((i = 1; i <= $1; i++)); do
        node "$i" rpc getblockchaininfo > "$scratch/tip-$i" &
        jobs+=($!)
    done
    wait "${jobs[@]}" || true
    for ((i = 1; i <= $1; i++)); do cat "$scratch/tip-$i"; done |
        jq -es --argjson count "$1" --argjson height "$2" \
            'length == $count and (map(.bestblockhash) | unique | length == 1) and .[0].blocks >= $height'
}

# keep_mining COUNT
keep_mining() {
    local height
    height=$(node 1 rpc getblockcount)
    wait_for "$1 pods mine on, and agree on one tip" agree "$1" $((height + 3))
}

# dashboard_shows COUNT: the lab has exactly node-1 to node-COUNT, all up and in a mesh.
dashboard_shows() {
    lab status --json | jq -ce --argjson count "$1" '
        [select(.ready) | .nodes[] | [.name, .up, (.peers | length)]] | sort
        | ., . == [range(1; $count + 1) | ["node-\(.)", true, $count - 1]]'
}

# Prints the HTTP status of a request.
http_status() { curl --silent --output /dev/null --write-out '%{http_code}' "$@"; }

test_install() {
    local address url token action='{"action":"mine","node":1}'
    kubectl label namespace default pod-security.kubernetes.io/enforce=restricted > /dev/null
    as_on_windows > "$scratch/values.yaml" << END
nodes: 5
blockTime: 3s
image:
  tag: ${IMAGE#*:}
networkKey:
  enabled: true
END
    check "installs with a values file saved on Windows" \
        quietly helm install quarry "$chart" --values "$scratch/values.yaml"
    wait_for "five pods are ready, under the restricted Pod Security Standard" rolled_out quarry 5
    wait_for "the dashboard is ready" kubectl rollout status deployment/quarry-dashboard --timeout 10s
    wait_for "it shows five nodes" dashboard_shows 5
    keep_mining 5

    check "a node runs as user 10001" test "$(kubectl exec quarry-1 -- id -u)" = 10001
    check "its root file system is read-only" \
        fails_with 'Read-only file system' kubectl exec quarry-1 -- touch /home/quarry/file
    check "no Service leads out of the cluster" \
        test "$(kubectl get services --output json | jq -c '[.items[].spec.type] | unique')" = '["ClusterIP"]'
    address=$(pod_field quarry-1 .status.podIP)
    check "RPC rejects a wrong password" \
        test "$(http_status --user lab:wrong --data '{"method":"uptime"}' "http://$address:7668")" = 401
    url=$(kubectl get pod quarry-1 --output json | jq -r '.metadata.annotations as $a
        | "http://\(.status.podIP):\($a["prometheus.io/port"])\($a["prometheus.io/path"])"')
    check "the Prometheus annotations lead to the metrics" prints quarry_ curl --silent --fail "$url"

    kubectl port-forward service/quarry-dashboard 7660 > "$scratch/port-forward" 2>&1 &
    wait_for "a forwarded port serves the dashboard" prints '<title' curl --silent --fail "$DASHBOARD/"
    url=$(bash -c "$(helm get notes quarry | grep 'get secret')")
    token=${url#"$DASHBOARD/#token="}
    check "the URL in the notes controls the dashboard" test "$(http_status --data "$action" \
        --header "Authorization: Bearer $token" "$DASHBOARD/api/action")" = 200
    check "which is read-only without the token" \
        grep -qx '40[13]' <(http_status --data "$action" "$DASHBOARD/api/action")
}

# The pod is cut off first, so that it has a block that only its volume can give back.
test_deleted_pod() {
    local block addresses id
    check "the lab cuts off pod 5" quietly lab cut node-5
    block=$(node 5 rpc generatetoaddress 1 "$(node 5 rpc getnewaddress)" | jq -er '.[0]')
    addresses=$(node 5 list-addresses)
    id=$(pod_field quarry-5 .metadata.uid)
    check "the others lack its new block" fails_with 'not found' node 1 rpc getblockheader "$block"
    quietly kubectl delete pod quarry-5
    wait_for "deleted, it returns with that block" node 5 rpc getblockheader "$block"
    check "as a new pod" test "$(pod_field quarry-5 .metadata.uid)" != "$id"
    check "with its wallet" test "$(node 5 list-addresses)" = "$addresses"
    wait_for "the lab heals the partition" lab heal
    wait_for "the dashboard shows five nodes again" dashboard_shows 5
    keep_mining 5
}

test_scaling() {
    local before addresses
    before=$(secrets && pod_ids)
    addresses=$(node 5 list-addresses)
    check "scales to eight" upgrade --set nodes=8
    wait_for "eight pods are ready" rolled_out quarry 8
    wait_for "the dashboard shows eight nodes" dashboard_shows 8
    keep_mining 8
    check "the credentials, the key and the earlier pods are unchanged" \
        test "$(secrets && pod_ids)" = "$before"

    check "scales to three" upgrade --set nodes=3
    wait_for "three pods are left" rolled_out quarry 3
    wait_for "the dashboard shows three nodes" dashboard_shows 3
    keep_mining 3

    check "scales to five" upgrade --set nodes=5
    wait_for "the dashboard shows five nodes" dashboard_shows 5
    check "pod 5 still has its wallet" test "$(node 5 list-addresses)" = "$addresses"
}

has_peers() { [ "$(node "$1" rpc getconnectioncount)" -ge "$2" ]; }

test_new_key_without_dashboard() {
    local i
    "$quarry" --datadir "$scratch/data" network-key new --out "$scratch/network.key" > /dev/null
    kubectl create secret generic own-key --from-file "$scratch/network.key" > /dev/null
    check "changes to the user's key, without the dashboard" \
        upgrade --set networkKey.existingSecret=own-key,dashboard.enabled=false
    wait_for "the rolling update ends, although old and new pods cannot connect" rolled_out quarry 5
    for i in 1 2 3 4 5; do
        wait_for "pod $i finds the four others through the Service" has_peers "$i" 4
    done
    keep_mining 5
}

test_node_without_key() {
    local keyless=("$quarry" --datadir "$scratch/keyless" --chain "$chart/files/lab.toml")
    quietly "${keyless[@]}" up --detach --no-mine --no-mdns --peer "$(pod_field quarry-1 .status.podIP)"
    wait_for "a node without the key cannot connect" prints 'the handshake failed' "${keyless[@]}" rpc getnetworkinfo
    quietly "${keyless[@]}" stop
}

test_second_installation() {
    "$quarry" --datadir "$scratch/data" --chain dev chain show | as_on_windows > "$scratch/dev.toml"
    check "installs one node on dev beside it" quietly helm install other "$chart" \
        --set "nodes=1,image.tag=${IMAGE#*:}" --set-file "chainSpec=$scratch/dev.toml"
    wait_for "a node alone is ready" rolled_out other 1
    check "it runs that chain" prints 'name = "dev"' kubectl exec other-1 -- quarry chain show
    wait_for "its dashboard controls it" \
        kubectl exec deployment/other-dashboard -- quarry network mine 1
    check "it has a password of its own" \
        test "$(secret other-credentials rpc-password)" != "$(secret quarry-credentials rpc-password)"
}

no_restarts() {
    kubectl get pods --output json |
        jq -e '[.items[].status.containerStatuses[]?.restartCount] | add == 0' > /dev/null
}

show_cluster() {
    local pod
    kubectl get pods --output wide
    kubectl get events --field-selector type=Warning | tail -n 20
    for pod in $(kubectl get pods --output name); do
        echo "--- $pod"
        kubectl logs --tail 20 "$pod"
    done
}

finish() {
    local status=$?
    set +e
    if [ "$place" = --in-cluster ]; then
        ((status == 0)) || show_cluster
    else
        docker image rm "$IMAGE" > /dev/null 2>&1
    fi
    [ ! -f "$scratch/failed" ] || cat "$scratch/failed"
    rm -rf "$scratch"
    exit "$status"
}

release_dir=$(cd "$1" && pwd)
quarry=$release_dir/quarry
place=${2:-}
scratch=$(mktemp -d)
trap finish EXIT

if [ "$place" = --in-cluster ]; then
    for step in test_install test_deleted_pod test_scaling test_new_key_without_dashboard \
        test_node_without_key test_second_installation; do
        $step
        check "no container has crashed" no_restarts
    done
    say passed
elif command -v helm > /dev/null; then
    test_values
    "$root/tests/containers/image.sh" "$release_dir" "$IMAGE"
    "$root/tests/containers/kubernetes-cluster.sh" "$IMAGE" bash "$0" "$release_dir" --in-cluster
else
    echo "SKIPPED: kubernetes: helm is missing: run deploy/setup kubernetes" >&2
    exit 77
fi
