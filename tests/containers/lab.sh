#!/usr/bin/env bash
# Partitions and heals five containers through the lab that `deploy/network` attaches to them.
# tests/containers.rs runs this:
#
#     lab.sh RELEASE_DIR
#
# Exits with 77 if it cannot run on this machine.
set -euo pipefail

root=$(cd "$(dirname "$0")/../.." && pwd)
export COMPOSE_PROJECT_NAME=quarry-test-lab QUARRY_IMAGE=quarry:test-lab
unset COMPOSE_FILE QUARRY_CHAIN QUARRY_NO_MINE QUARRY_HASH_RATE QUARRY_DASHBOARD_PORT QUARRY_ALLOW_HOST
project=label=com.docker.compose.project=$COMPOSE_PROJECT_NAME

skip() {
    echo "SKIPPED: lab under Compose: $1" >&2
    exit 77
}

say() { echo "lab: $* ($SECONDS s)"; }

# `finish` prints the reason after the containers' logs, where a reader looks first.
fail() {
    failure=$1
    exit 1
}
trap 'failure="line $LINENO: $BASH_COMMAND"' ERR

# check WHAT COMMAND…
check() {
    local what=$1
    shift
    "$@" || fail "$what"
    say "$what"
}

# eventually COMMAND…: retries the command for up to three minutes.
eventually() {
    local end=$((SECONDS + 180))
    until "$@"; do
        ((SECONDS < end)) || return 1
        sleep 0.5
    done
}

# container SERVICE NUMBER
container() {
    docker ps --quiet --filter "$project" --filter "label=com.docker.compose.service=$1" \
        --filter "label=com.docker.compose.container-number=$2"
}
lab() { docker exec "$(container lab 1)" quarry network "$@"; }
rpc() { docker exec "$(container node "$1")" quarry rpc "${@:2}"; }

# up NODES: sets the dashboard's address and token from the last line of the output.
up() {
    local output
    output=$("$root/deploy/network" --no-build --num-nodes "$1")
    [[ ${output##*$'\n'} =~ (http://127\.0\.0\.1:[0-9]+)/#token=([0-9a-f]{32})$ ]] ||
        fail "the output does not end with the dashboard's URL: $output"
    dashboard=${BASH_REMATCH[1]} token=${BASH_REMATCH[2]}
}

http() { curl --silent --noproxy '*' --max-time 120 "$@"; }

# act TOKEN ACTION: posts an action as the dashboard does, and prints the HTTP status.
act() {
    http --output /dev/null --write-out '%{http_code}' --header "Authorization: Bearer $1" \
        --data "$2" "$dashboard/api/action"
}

# status_is EXPRESSION: evaluates a Python expression over the `nodes` of the lab's status.
status_is() {
    http --fail "$dashboard/api/status" | python3 -c "
import json, sys
nodes = json.load(sys.stdin)['nodes']
sys.exit(not ($1))"
}

# exports LINE: scrapes the lab by the name that the manual's configuration of Prometheus uses.
exports() { http --fail --header "Host: lab:7660" "$dashboard/metrics" | grep --line-regexp "$1" > /dev/null; }

is_mesh_of() {
    status_is "[(n['name'], n['up'], len(n['peers'])) for n in nodes]
        == [(f'node-{i + 1}', True, $1 - 1) for i in range($1)]"
}

# have_tip HASH NODE…: asks the nodes themselves, not the lab.
have_tip() {
    local node
    for node in "${@:2}"; do
        [ "$(rpc "$node" getbestblockhash)" = "$1" ] || return 1
    done
}

has_block() { rpc "$1" getblockheader "$2" > /dev/null 2>&1; }
lacks_block() { [[ $(rpc "$1" getblockheader "$2" 2>&1) == *"Block not found"* ]]; }
is_stale() { [[ $(rpc "$1" getblockheader "$2") == *'"confirmations": -1'* ]]; }

# log_has_reorg NODE OLD_TIP: the stream begins with the whole log, and never ends.
log_has_reorg() {
    local pattern="\"reorg\",\"node\":$1,[^}]*\"old_tip\":\"$2\""
    [[ $(http --max-time 2 "$dashboard/api/events") =~ $pattern ]]
}

published_ports() {
    docker ps --quiet --filter "$project" | xargs -n 1 docker port |
        sed 's/:[0-9]*$//' | sort -u | paste -s -d ,
}

# accepts_its_names SERVICE PORT: the first replica serves every name that Docker resolves to it, and
# the one in QUARRY_ALLOW_HOST, but no other.
accepts_its_names() {
    local id address name host network=${COMPOSE_PROJECT_NAME}_default
    id=$(container "$1" 1)
    address=$(docker port "$id" "$2")
    name=$(docker inspect --format '{{slice .Name 1}}' "$id")
    for host in {"$1","$name","$id"}{,".$network"} own.example; do
        http --fail --output /dev/null --header "Host: $host:$2" "http://$address/" || return 1
    done
    [ "$(http --output /dev/null --write-out '%{http_code}' --header 'Host: other.example' "http://$address/")" = 403 ]
}

add_is_unavailable() {
    local output
    ! output=$(lab add 2>&1) && [[ $output == *unavailable* ]]
}

finish() {
    local status=$? id
    if ((status != 0)); then
        for id in $(docker ps --all --quiet --filter "$project"); do
            docker inspect --format '--- {{.Name}}: {{.State.Status}}' "$id"
            docker logs --tail 15 "$id" 2>&1
        done
    fi
    "$root/deploy/network" --down --volumes > /dev/null 2>&1 || true
    docker image rm "$QUARRY_IMAGE" > /dev/null || true
    ((status == 0)) || say "FAILED: ${failure:-see above}"
    exit "$status"
}

for tool in docker curl python3; do
    command -v $tool > /dev/null || skip "$tool is not installed"
done
docker compose version > /dev/null 2>&1 || command -v docker-compose > /dev/null ||
    skip "Compose is not installed"
"$root/tests/containers/image.sh" "$1" "$QUARRY_IMAGE"
trap finish EXIT
"$root/deploy/network" --down --volumes > /dev/null 2>&1 # after an interrupted run

pause='{"action":"mining","on":false}'
export QUARRY_ALLOW_HOST=own.example
up 5
check "the lab links five nodes" eventually is_mesh_of 5
check "all ports are published on loopback" \
    test "$(published_ports)" = "7660/tcp -> 127.0.0.1,7667/tcp -> 127.0.0.1,7668/tcp -> 127.0.0.1,7669/tcp -> 127.0.0.1"
check "the dashboard is served" http --fail --output /dev/null "$dashboard/"
check "the dashboard accepts its host names" accepts_its_names lab 7660
check "and so does an explorer" accepts_its_names node 7669
check "a wrong token controls nothing" test "$(act "${token//?/0}" "$pause")" = 403
check "adding a node is left to Compose" add_is_unavailable
check "the nodes mine" eventually status_is "all(n['height'] > 0 for n in nodes)"

# With the miners paused, the test decides which side has more work. Three blocks outweigh any that
# were found during the pause.
check "the printed token controls the lab" test "$(act "$token" "$pause")" = 200
lab mine 1 3
check "all have one tip" eventually have_tip "$(rpc 1 getbestblockhash)" 1 2 3 4 5

lab cut 1,2
lab mine 1 2
lab mine 3 4
short=$(rpc 1 getbestblockhash)
long=$(rpc 3 getbestblockhash)
check "nodes 1 and 2 follow one branch" eventually have_tip "$short" 1 2
check "nodes 3 to 5 follow another" eventually have_tip "$long" 3 4 5
check "node 2 lacks the long branch" lacks_block 2 "$long"
check "node 4 lacks the short branch" lacks_block 4 "$short"
check "the lab shows the fork" eventually \
    status_is "[n['tip'] for n in nodes] == ['$short'] * 2 + ['$long'] * 3"
check "its metrics show the fork" eventually exports "quarry_lab_fork_depth 4"

lab heal
check "after healing, all follow the long branch" eventually have_tip "$long" 1 2 3 4 5
check "node 2 has disconnected the short branch" is_stale 2 "$short"
check "the lab has recorded the reorg" eventually log_has_reorg 2 "$short"

first_token=$token
up 6
check "a sixth replica joins the lab" eventually is_mesh_of 6
check "and gets the chain" eventually has_block 6 "$long"

"$root/deploy/network" --down > /dev/null
unset QUARRY_ALLOW_HOST
up 2
check "the credentials outlive the containers" test "$token" = "$first_token"
check "and so does the chain" has_block 2 "$long"

"$root/deploy/network" --down --volumes > /dev/null
QUARRY_CHAIN=/etc/quarry/lab.toml up 2
check "a new installation has new credentials" test "$token" != "$first_token"
check "the lab also attaches on the image's own chain" eventually is_mesh_of 2
say passed
