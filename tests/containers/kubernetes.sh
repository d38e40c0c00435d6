#!/usr/bin/env bash
# Installs the Helm chart on a real cluster (kubernetes-cluster.sh), with this build's binary.
# tests/containers.rs runs this:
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

# shellcheck source=tests/containers/checks.sh
. "$root/tests/containers/checks.sh"

# wait_for WHAT COMMAND…
wait_for() {
    local start=$SECONDS
    until "${@:2}" > "$scratch/waiting" 2>&1; do
        ((SECONDS - start < LIMIT)) || fail "not within $LIMIT s: $1. $(cat "$scratch/waiting")"
        sleep 1
    done
    say "$1 ($((SECONDS - start)) s)"
}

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

    check "the block time is that of their chain" prints 'target_spacing = 3' node 1 chain show
    check "and outlasts another blockTime" \
        prints 'target_spacing = 3' helm upgrade quarry "$chart" --reuse-values --set blockTime=1s --dry-run=server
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
    url=$(bash -c "$(helm get notes quarry | grep 'get secret.*dashboard-token')")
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
    local before addresses height block
    height=$(($(node 1 rpc getblockcount) - 2))
    block=$(node 1 rpc getblockhash $height)
    before=$(secrets && pod_ids)
    addresses=$(node 5 list-addresses)
    check "scales to eight" upgrade --set nodes=8
    wait_for "eight pods are ready" rolled_out quarry 8
    wait_for "the dashboard shows eight nodes" dashboard_shows 8
    keep_mining 8
    check "the new pods have adopted the chain" test "$(node 8 rpc getblockhash $height)" = "$block"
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
    local keyless=("$quarry" --datadir "$scratch/keyless" --chain "$scratch/own.toml")
    node 1 chain show > "$scratch/own.toml"
    quietly "${keyless[@]}" up --detach --no-mine --no-mdns --peer "$(pod_field quarry-1 .status.podIP)"
    wait_for "a node without the key cannot connect" prints 'the handshake failed' "${keyless[@]}" rpc getnetworkinfo
    quietly "${keyless[@]}" stop
}

genesis() { kubectl exec "$1-1" -- quarry rpc getblockhash 0; }

test_own_genesis() {
    local own shared install=(helm install own "$chart" --set "nodes=1,dashboard.enabled=false,image.tag=${IMAGE#*:}")
    shared=$("$quarry" --datadir "$scratch/data" --chain "$chart/files/lab.toml" --json chain show | jq -r .genesis)
    quietly "${install[@]}"
    wait_for "another installation is ready" rolled_out own 1
    own=$(genesis own)
    check "each has a genesis block of its own" \
        test "$(printf '%s\n' "$shared" "$own" "$(genesis quarry)" | sort -u | wc -l)" = 3
    wait_for "its entrance leads to a faucet that pays" kubectl exec quarry-2 -- quarry faucet --url \
        "$(kubectl get endpoints own-entrance --output 'jsonpath={..ip}'):7669" 1111111111111111111114oLvT2
    quietly kubectl create role upgrader --verb '*' --resource configmaps,secrets,services,statefulsets.apps,deployments.apps
    quietly kubectl create rolebinding upgrader --role upgrader --user upgrader
    wait_for "an account without access to volume claims can upgrade it" \
        helm upgrade own "$chart" --reuse-values --kube-as-user upgrader
    quietly helm uninstall own --wait
    quietly "${install[@]}"
    wait_for "installed again, it is ready" rolled_out own 1
    check "with the chain of its volume" test "$(genesis own)" = "$own"
    quietly helm uninstall own --wait

    kubectl annotate pvc data-own-1 quarry/genesis- > /dev/null
    check "a volume without the annotation keeps the shared genesis block" \
        prints 'nonce = 14256' "${install[@]}" --dry-run=server
}

test_second_installation() {
    "$quarry" --datadir "$scratch/data" --chain dev chain show | as_on_windows > "$scratch/dev.toml"
    check "installs one node on dev beside it" quietly helm install other "$chart" \
        --set "nodes=1,image.tag=${IMAGE#*:}" --set-file "chainSpec=$scratch/dev.toml"
    wait_for "a node alone is ready" rolled_out other 1
    check "it runs that chain" prints 'name = "dev"' kubectl exec other-1 -- quarry chain show
    check "and gives none of its coins away" \
        fails_with 'has no faucet' kubectl exec other-1 -- quarry faucet 1111111111111111111114oLvT2
    wait_for "its dashboard controls it" \
        kubectl exec deployment/other-dashboard -- quarry network mine 1
    check "it has a password of its own" \
        test "$(secret other-credentials rpc-password)" != "$(secret quarry-credentials rpc-password)"
}

# The override stands for an installation in which the dependency has the release's name.
test_dependency() {
    local addresses generated address
    local shop=(shop "$scratch/shop" --set "quarry.nodes=1,quarry.image.tag=${IMAGE#*:}"
        --set "quarry.dashboard.enabled=false,second.nodes=0,quarry.podSecurityContext.runAsUser=1000680000")
    write_parent "$scratch/shop" "$chart"
    rm "$scratch/shop/templates/service.yaml"
    check "installs as a dependency" \
        quietly helm install "${shop[@]}" --set quarry.fullnameOverride=shop,second.enabled=false
    wait_for "its node is ready" rolled_out shop 1
    check "it runs as the given user" test "$(kubectl exec shop-1 -- id -u)" = 1000680000
    addresses=$(kubectl exec shop-1 -- quarry list-addresses)
    check "and has a wallet" test -n "$addresses"

    generated=$("$quarry" rpc-auth app)
    check "upgrades with an RPC user and a second alias" quietly helm upgrade "${shop[@]}" \
        --set "quarry.env.QUARRY_RPC_AUTH=$(sed -n 's/^rpc-auth: //p' <<< "$generated")"
    wait_for "the node keeps its name" rolled_out shop 1
    wait_for "the alias has its own" kubectl get statefulset shop-second
    check "the node keeps its wallet" test "$(kubectl exec shop-1 -- quarry list-addresses)" = "$addresses"
    address=$(pod_field shop-1 .status.podIP)
    check "RPC accepts the added user" test "$(http_status --data '{"method":"uptime"}' \
        --user "app:$(sed -n 's/^password: //p' <<< "$generated")" "http://$address:7668")" = 200
    check "and still the lab" test "$(http_status --data '{"method":"uptime"}' \
        --user "lab:$(secret shop-credentials rpc-password)" "http://$address:7668")" = 200
    check "the explorer accepts the pod's name" \
        test "$(http_status --header 'Host: shop-1.shop.default.svc:7669' "http://$address:7669/")" = 200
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
trap finish EXIT

if [ "$place" = --in-cluster ]; then
    for step in test_install test_deleted_pod test_scaling test_new_key_without_dashboard \
        test_node_without_key test_own_genesis test_second_installation test_dependency; do
        $step
        check "no container has crashed" no_restarts
    done
    say passed
elif command -v helm > /dev/null; then
    "$root/tests/containers/image.sh" "$release_dir" "$IMAGE"
    "$root/tests/containers/kubernetes-cluster.sh" "$IMAGE" bash "$0" "$release_dir" --in-cluster
else
    echo "SKIPPED: kubernetes: helm is missing: run deploy/setup kubernetes" >&2
    exit 77
fi
