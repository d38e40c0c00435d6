#!/usr/bin/env bash
# Checks with plain Compose that the network keeps its chain when it grows, accepts other containers,
# and outlives its lab. tests/containers.rs runs this:
#
#     open.sh RELEASE_DIR
#
# QUARRY_TEST_ROUNDS (1) is the number of new networks that are scaled beside a lab. Exits with 77 if
# it cannot run on this machine.
set -euo pipefail

root=$(cd "$(dirname "$0")/../.." && pwd)
export COMPOSE_PROJECT_NAME=quarry-test-open QUARRY_IMAGE=quarry:test-open
unset COMPOSE_FILE QUARRY_CHAIN QUARRY_NO_MINE QUARRY_HASH_RATE QUARRY_DASHBOARD_PORT
network=${COMPOSE_PROJECT_NAME}_default
guest=$COMPOSE_PROJECT_NAME-guest
second=$COMPOSE_PROJECT_NAME-2

tool=(docker compose)
docker compose version > /dev/null 2>&1 || tool=(docker-compose)
if ! command -v "${tool[0]}" > /dev/null; then
    echo "SKIPPED: plain Compose: Compose is not installed" >&2
    exit 77
fi
"$root/tests/containers/image.sh" "$1" "$QUARRY_IMAGE"
# shellcheck source=tests/containers/checks.sh
. "$root/tests/containers/checks.sh"

compose() { "${tool[@]}" -f "$root/deploy/compose.yaml" "$@"; }
up() { quietly compose up --detach --scale "node=$1" --scale "lab=${2:-1}"; }
down() { compose down --volumes --timeout 1 > /dev/null 2>&1; }

# container SERVICE NUMBER
container() {
    docker ps --quiet --filter "label=com.docker.compose.project=$COMPOSE_PROJECT_NAME" \
        --filter "label=com.docker.compose.service=$1" --filter "label=com.docker.compose.container-number=$2"
}
lab() { docker exec "$(container lab 1)" quarry network "$@"; }
node() { docker exec "$(container node "$1")" quarry "${@:2}"; }
agree() { quietly lab wait --nodes "$1" --timeout 3m; }

# eventually COMMAND…: polls for up to three minutes.
eventually() {
    local end=$((SECONDS + 180))
    until "$@" > /dev/null 2>&1; do
        ((SECONDS < end)) || return 1
        sleep 0.5
    done
}

has_peers() { [ "$(node "$1" rpc getconnectioncount)" = "$2" ]; }
is_mining() { [[ $(docker exec "$1" quarry rpc getminingstatus) =~ \"hashrate\":\ [1-9] ]]; }

# keeps CONTAINER: its best chain has the block of the payment.
keeps() { [[ $(docker exec "$1" quarry rpc getblockheader "$block") =~ \"confirmations\":\ [1-9] ]]; }

# all_keep COUNT: also after each node has started its miner and met the others.
all_keep() {
    local i
    for ((i = 1; i <= $1; i++)); do
        eventually is_mining "$(container node $i)" && eventually has_peers $i $(($1 - 1)) || return 1
    done
    for ((i = 1; i <= $1; i++)); do
        eventually keeps "$(container node $i)" || return 1
    done
}

# test_scaling LABS
test_scaling() {
    local born txid
    down
    up 3 "$1"
    born=$SECONDS
    check "three nodes meet" eventually has_peers 1 2
    quietly node 1 mine 3
    txid=$(node 1 rpc sendtoaddress "$(node 2 rpc getnewaddress)" 7)
    quietly node 1 mine 3
    sleep $((born + 30 > SECONDS ? born + 30 - SECONDS : 0))
    block=$(node 2 rpc gettransaction "$txid" | sed -n 's/.*"blockhash": "\(.*\)".*/\1/p')
    check "a payment is confirmed" keeps "$(container node 3)"
    up 10 "$1"
    check "ten nodes keep the chain and the payment, with $1 labs" all_keep 10
}

serves() { curl --silent --fail --noproxy '*' --max-time 60 --output /dev/null "$1"; }

test_urls() {
    local output command port
    output=$(compose logs --no-color && lab status && node 1 status)
    check "nothing prints a URL that only a container can open" test "${output/http:/}" = "$output"
    for command in "$(lab status)" "$(node 1 status)"; do
        check "a printed command gives the address" serves "$(bash -c "$(sed -n 's/.*address, run: //p' <<< "$command")")"
    done
    port=$(python3 -c 'import socket; print(socket.create_server(("127.0.0.1", 0)).getsockname()[1])')
    local -x COMPOSE_PROJECT_NAME=$second QUARRY_DASHBOARD_PORT=$port
    up 1
    check "a second project runs beside the first" agree 1
    check "it prints the URL of a fixed port" serves "$(lab status | sed -n 's/^Dashboard: //p')"
    down
}

# start_guest FLAG…
start_guest() { quietly docker run --detach --name "$guest" --network "$network" "$QUARRY_IMAGE" up "$@"; }
stop_guest() { docker rm --force --volumes "$guest" > /dev/null 2>&1; }

test_guests() {
    start_guest --no-mine --no-mdns --join "$(node 1 status | awk '/^Invitation/ { print $2 }')"
    check "another container joins by invitation" eventually keeps "$guest"
    stop_guest
    node 1 chain show > "$scratch/own.toml"
    quietly docker run --detach --name "$guest" --network "$network" --env QUARRY_CHAIN=/own.toml \
        --volume "$scratch/own.toml:/own.toml:ro" "$QUARRY_IMAGE" up
    check "a node with the chain spec joins by mDNS" eventually keeps "$guest"
    check "and then mines" eventually is_mining "$guest"
    check "which keeps the chain" keeps "$(container node 1)"
    quietly lab cut 1,2
    check "in a cut, it stays on the first side" has_peers 1 2
    check "and leaves the second" eventually has_peers 3 0
    stop_guest
}

test_failures() {
    local id height
    id=$(container node 2)
    docker network disconnect "$network" "$id"
    check "the lab loses a disconnected node" eventually prints stopped lab status
    docker network connect "$network" "$id"
    check "and finds it again, although it has lost its alias" agree 3
    check "the cut outlasts its lease while the lab runs" has_peers 3 0
    docker kill "$(container lab 1)" > /dev/null
    quietly compose up --detach --scale node=5 node
    check "without the lab the cut ends, and new nodes adopt the chain" all_keep 5
    height=$(node 1 rpc getblockcount)
    check "the nodes go on mining" eventually node 3 rpc getblockhash $((height + 1))
}

finish() {
    local status=$?
    set +e
    ((status == 0)) || compose logs --no-color --tail 15
    stop_guest
    down
    COMPOSE_PROJECT_NAME=$second down
    docker image rm "$QUARRY_IMAGE" > /dev/null
    [ ! -f "$scratch/failed" ] || cat "$scratch/failed"
    rm -rf "$scratch"
    exit "$status"
}
trap finish EXIT

test_scaling 0
for ((round = 0; round < ${QUARRY_TEST_ROUNDS:-1}; round++)); do
    test_scaling 1
    check "the lab sees them agree" agree 10
done
quietly compose down
up 3
check "three of them start again" agree 3
test_urls
test_guests
test_failures
say passed
