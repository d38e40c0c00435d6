#!/usr/bin/env bash
# Runs Prometheus beside a Compose network, with the jobs of docs/reference/monitoring.md and the rules
# of deploy/alerts.yml. tests/containers.rs runs this:
#
#     alerts.sh RELEASE_DIR
#
# Exits with 77 if it cannot run on this machine.
set -euo pipefail

root=$(cd "$(dirname "$0")/../.." && pwd)
unset "${!QUARRY_@}"
export COMPOSE_PROJECT_NAME=quarry-test-alerts QUARRY_IMAGE=quarry:test-alerts QUARRY_BLOCK_TIME=2s
PATH=$PATH:${XDG_CACHE_HOME:-$HOME/.cache}/quarry/tools/bin
nobody=1111111111111111111114oLvT2

tool=(docker compose)
docker compose version > /dev/null 2>&1 || tool=(docker-compose)
for program in "${tool[0]}" prometheus; do
    command -v "$program" > /dev/null || { echo "SKIPPED: alerts: $program is not installed" >&2 && exit 77; }
done
"$root/tests/containers/image.sh" "$1" "$QUARRY_IMAGE"
# shellcheck source=tests/containers/checks.sh
. "$root/tests/containers/checks.sh"

mkdir "$scratch/config"
cp "$root/deploy/alerts.yml" "$(command -v prometheus)" "$scratch/config/"
{
    echo 'global: {scrape_interval: 3s, evaluation_interval: 3s}'
    sed -n '/^rule_files:/,/^```/p' "$root/docs/reference/monitoring.md" | grep -v '^```'
} > "$scratch/config/prometheus.yml"
chmod -R a+rX "$scratch"
cat > "$scratch/compose.yaml" << END
services:
  prometheus:
    image: $QUARRY_IMAGE
    entrypoint: [/config/prometheus, --config.file=/config/prometheus.yml, --storage.tsdb.path=/data]
    command: [--log.level=warn]
    healthcheck: {disable: true}
    volumes: ["$scratch/config:/config:ro"]
    ports: ["127.0.0.1::9090"]
END
export COMPOSE_FILE=$root/deploy/compose.yaml:$scratch/compose.yaml

compose() { "${tool[@]}" "$@"; }
node() { compose exec -T node quarry "$@"; }
lab() { compose exec -T lab quarry network "$@"; }

# query EXPRESSION FILTER: prints what the jq filter makes of each result.
query() {
    curl --silent --show-error --fail --noproxy '*' --max-time 60 --data-urlencode "query=$1" "http://$prometheus/api/v1/query" |
        jq --raw-output "[.data.result[] | $2] | unique | join(\" \")"
}
value() { query "$1" '.value[1]'; }
alerts() { query "$1" .metric.alertname; }
firing() { alerts 'ALERTS{alertstate="firing"}'; }
entrance_health() { docker inspect --format '{{.State.Health.Status}}' "$(compose ps -q entrance)"; }

# becomes TEXT COMMAND…: polls for up to five minutes.
becomes() {
    local output end=$((SECONDS + 300))
    until output=$("${@:2}" 2>&1) && [ "$output" = "$1" ]; do
        ((SECONDS < end)) || { echo "$output" && return 1; }
        sleep 2
    done
}

finish() {
    local status=$?
    set +e
    ((status == 0)) || compose logs --no-color --tail 15
    compose down --volumes --timeout 1 > /dev/null 2>&1
    docker image rm "$QUARRY_IMAGE" > /dev/null
    [ ! -f "$scratch/failed" ] || cat "$scratch/failed"
    rm -rf "$scratch"
    exit "$status"
}
trap finish EXIT
quietly compose down --volumes # after an interrupted run

check "the network starts" quietly "$root/deploy/network" --no-build
check "with the block time of its variable" prints 'target_spacing = 2' node chain show
quietly node mine 2
check "and with a faucet" prints 'Paid 10' compose exec -T lab quarry faucet --url entrance:7669 $nobody 10
prometheus=$(compose port prometheus 9090)
check "Prometheus scrapes the lab, the entrance and three nodes" becomes 5 value 'sum(up)'
check "no alert is pending" becomes '' alerts ALERTS

quietly compose up --detach --no-recreate --scale node=1
check "after a scale-down, it scrapes one node" becomes 3 value 'count(up)'
check "the lab reports one" becomes 1 value quarry_lab_nodes
check "which is alone" becomes 1 value 'quarry_node_condition{condition="alone"}'
check "no alert is pending" becomes '' alerts ALERTS
check "and none has fired" test -z "$(alerts 'count_over_time(ALERTS{alertstate="firing"}[1h])')"

quietly lab pause
quietly node rpc generatetoaddress 1 $nobody
quietly node rpc --named sendtoaddress address=$nobody "amount=$(node rpc getbalance)" subtractfeefromamount=true
check "a stopped chain and an empty faucet fire" becomes 'QuarryChainStopped QuarryFaucetEmpty' firing
quietly lab resume
check "and end with the next reward" becomes '' firing

quietly compose stop node
check "a closed entrance fires" becomes QuarryEntranceClosed alerts 'ALERTS{alertstate="firing", job="quarry-entrance"}'
check "and is unhealthy" becomes unhealthy entrance_health
quietly compose start node
check "until its node returns" becomes healthy entrance_health
check "which ends all alerts" becomes '' firing
say passed
