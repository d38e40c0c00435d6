#!/usr/bin/env bash
# Follows docs/containers.md as the operator of a team's network. tests/containers.rs runs this:
#
#     team.sh RELEASE_DIR
#
# The LAN is a Docker network of the test's own, and the host's address on it is the gateway. Exits
# with 77 if it cannot run on this machine.
set -euo pipefail

root=$(cd "$(dirname "$0")/../.." && pwd)
unset "${!QUARRY_@}" COMPOSE_FILE
export COMPOSE_PROJECT_NAME=quarry-test-team QUARRY_IMAGE=quarry:test-team
lan=$COMPOSE_PROJECT_NAME-lan guest=$COMPOSE_PROJECT_NAME-guest neighbour=$COMPOSE_PROJECT_NAME-neighbour
nobody=1111111111111111111114oLvT2
# The work of a block of `dev`, in ten seconds.
total=209716

tool=(docker compose)
docker compose version > /dev/null 2>&1 || tool=(docker-compose)
if ! command -v "${tool[0]}" > /dev/null; then
    echo "SKIPPED: a team's network: Compose is not installed" >&2
    exit 77
fi
"$root/tests/containers/image.sh" "$1" "$QUARRY_IMAGE"
# shellcheck source=tests/containers/checks.sh
. "$root/tests/containers/checks.sh"

compose() { "${tool[@]}" -f "$root/compose.yaml" "$@"; }
# This is `make network`, with the image under test.
network() { "$root/deploy/network" --no-build "$@"; }
destroy() { "$root/deploy/network" --down --volumes > /dev/null 2>&1; }
http() { curl --silent --show-error --fail-with-body --noproxy '*' --max-time 60 "$@"; }
colleague() { docker exec "$guest" quarry "$@"; }
start_guest() { quietly docker run --detach --name "$guest" --volume "$guest:/data" --network "$1" "$QUARRY_IMAGE" up "${@:2}"; }
stop_guest() { docker stop "$guest" > /dev/null && docker rm "$guest" > /dev/null; }

# rpc METHOD [PARAMS]: calls the entrance from the host.
rpc() { http --user "lab:$password" --data "{\"method\": \"$1\", \"params\": [${2:-}]}" "$rpc/wallet/${wallet:-}" | jq -r .result; }

# eventually COMMAND…: polls for up to three minutes.
eventually() {
    local end=$((SECONDS + 180))
    until "$@" > "$scratch/waiting" 2>&1; do
        ((SECONDS < end)) || { cat "$scratch/waiting" && return 1; }
        sleep 0.5
    done
}

# is TEXT COMMAND…
is() { [ "$("${@:2}")" = "$1" ]; }

# start ARGUMENT…: also sets the addresses that the script prints.
start() {
    network "$@" > "$scratch/printed" 2>&1 || { cat "$scratch/printed" && return 1; }
    addresses=$(grep -E '^(  (explorer|Esplora|JSON-RPC|to join)|Dashboard:)' "$scratch/printed")
    invitation=$(sed -n 's/.*--join //p' <<< "$addresses")
    esplora=$(awk '$1 == "Esplora" { print $2 }' <<< "$addresses")
    rpc=$(awk -F '[ ,]+' '$2 == "JSON-RPC" { print $3 }' <<< "$addresses")
}

hash_rate() {
    local id
    for id in $(compose ps -q node); do docker exec "$id" quarry rpc getminingstatus; done |
        jq -s 'map(.target_hashrate) | add | round'
}
keeps_pace() { eventually is $total hash_rate; }
confirm() { quietly compose exec -T node quarry mine 2; }
guest_is_idle() { eventually is 1 colleague rpc getconnectioncount && is null jq .address <(colleague rpc getminingstatus); }
guest_has_blocks() { (($(colleague rpc getblockcount) >= $1)); }
guest_balance() { colleague --json get-balance | jq -r '.balance | tonumber'; }

test_guest() {
    local hex
    start_guest none --threads 1
    eventually guest_has_blocks 60
    stop_guest
    start_guest "$lan" --join "$invitation"
    check "a guest with a heavier dev chain joins from the LAN, and does not mine" guest_is_idle
    check "it adopts the network's chain" eventually is "$first" colleague rpc getblockhash 1
    stop_guest
    start_guest "$lan"
    check "nor does it mine after a restart" guest_is_idle

    own=$(colleague rpc getnewaddress)
    check "the faucet has a cap" fails_with 'at most 10' colleague faucet --url "$esplora" "$own" 11
    check "the guest gets coins" prints "Paid 10" colleague faucet --url "$esplora" "$own" 10
    confirm
    check "which confirm" eventually is 10 guest_balance
    quietly rpc createwallet '"shop", false, false, "", false, true, true'
    shop=$(wallet=shop rpc getnewaddress)
    hex=$(colleague rpc --named send "outputs={\"$shop\": 4}" 'options={"add_to_wallet": false}' | jq -r .hex)
    check "it pays through Esplora" quietly http --data "$hex" "$esplora/tx"
    confirm
    check "and a wallet behind the entrance has the coins" eventually is 4 shop_balance
    check "a service of the project reaches the entrance by its name" \
        prints "Paid 1" compose exec -T lab quarry faucet --url entrance:7669 $nobody
    own=$(compose run --rm -T node --json create-wallet | jq -r .address)
    check "a one-off container uses the wallet behind the entrance" is true jq .ismine <(rpc getaddressinfo "\"$own\"")
    check "the other replicas have no faucet" \
        fails_with 'has no faucet' compose exec -T --index 2 node quarry faucet --url 127.0.0.1:7669 $nobody
    check "RPC is not on the LAN" fails_with 'connect' http "$QUARRY_LAN_ADDRESS:${rpc#*:}"
}

shop_balance() { wallet=shop rpc getbalance | jq '. + 0'; }

request_coins() { http --data "{\"address\": \"$nobody\", \"amount\": 0.01}" "$esplora/faucet"; }

# The client is a container of the project. Docker's proxy gives the host and the guest one address.
test_client_cap() {
    local request="quarry faucet --url entrance:7669 $nobody 0.01" round
    for round in 1 2 3; do
        confirm
        quietly compose exec -T --index 2 node sh -ec "for i in \$(seq 20); do $request; done"
    done
    check "a client gets 60 payments in an hour" fails_with 'try again in' compose exec -T --index 2 node sh -c "$request"
    check "which does not limit another client" prints txId request_coins
}

test_pace() {
    local round
    check "the nodes have the chain's hash rate" keeps_pace
    start --num-nodes 5
    check "so have five" keeps_pace
    start --num-nodes 2
    check "and two" keeps_pace
    quietly compose stop lab
    check "also without the lab" keeps_pace
    quietly compose up --detach --no-recreate --scale node=4 node
    check "and after scaling without it" keeps_pace

    stop_guest
    start_guest "$lan" --threads 1 --no-mine=false
    eventually guest_has_blocks $(($(rpc getblockcount) + 30))
    stop_guest
    start_guest "$lan"
    quietly compose start lab
    quietly eventually compose exec -T lab quarry network wait --nodes 4
    check "a guest that has mined at full speed leaves it unchanged" keeps_pace

    for round in 1 2 3 4 5; do
        if ((round % 2)); then quietly "$root/deploy/network" --down; else quietly compose restart; fi
        start --num-nodes 4
        check "restart $round keeps the addresses" test "$addresses" = "$before"
        check "and the hash rate" keeps_pace
    done
}

test_backup() {
    local tip height backup=$scratch/team.tar.gz
    height=$(($(rpc getblockcount) - 2))
    tip=$(rpc getblockhash $height)
    quietly docker stop "$(compose ps -q node | tail -n 1)"
    test_lossy_backup
    test_interrupted_backup
    git init --quiet "$scratch"
    check "one command saves the network" quietly "$root/deploy/network" --backup "$backup"
    check "in a private file" is 600 stat --format %a "$backup"
    check "which git ignores" git -C "$scratch" check-ignore --quiet "$backup"
    check "the network goes on" eventually is 4 shop_balance
    quietly compose stop node
    check "RPC says when its node is down" fails_with 'not running' http "$rpc"
    check "a backup is not overwritten" fails_with exists "$root/deploy/network" --backup "$backup"
    check "nor is a network" fails_with 'has data' network --restore "$backup"
    # The guest must not be what brings the chain back.
    stop_guest
    destroy
    head -c 9000 "$backup" > "$scratch/part.tar.gz"
    QUARRY_MINING_ADDRESS=typo check "a rejected start creates no network" fails_with 'were rejected' network
    check "a part of a backup is rejected" fails_with 'nothing was restored' network --restore "$scratch/part.tar.gz"
    QUARRY_FAUCET=lots check "a restore with a rejected setting says how to go on" \
        fails_with 'without --restore, and with --num-nodes 4' network --restore "$backup"
    destroy
    check "one command restores the whole" start --restore "$backup"
    check "with its nodes, of which one was stopped" prints "4 node(s)" cat "$scratch/printed"
    check "its addresses and its token" test "$addresses" = "$before"
    check "its password and its chain" is "$tip" rpc getblockhash $height
    check "its wallets" eventually is 4 shop_balance
    check "and its hash rate" keeps_pace
    start_guest "$lan"
    check "the guest finds it again" guest_is_idle
    stop_guest
}

# is_untouched_by TEXT: the start fails with that text, and leaves the containers as they are.
is_untouched_by() {
    local containers
    containers=$(compose ps -q | xargs docker inspect --format '{{.Id}} {{.State.StartedAt}}')
    fails_with "$1" network --num-nodes 4 &&
        [ "$(compose ps -q | xargs docker inspect --format '{{.Id}} {{.State.StartedAt}}')" = "$containers" ]
}

test_rejected_settings() {
    QUARRY_CHAIN=$scratch/missing.toml check "a spec outside the container changes nothing" is_untouched_by missing.toml
    QUARRY_BLOCK_TIME=2s check "nor does a block time for an existing chain" is_untouched_by 'only to a new network'
    QUARRY_MINING_ADDRESS=typo check "nor an invalid address" is_untouched_by mining-address
    echo 'services: {node: {command: [up, --thread, "1"]}}' > "$scratch/typo.yaml"
    COMPOSE_FILE=$root/compose.yaml:$scratch/typo.yaml check "nor a mistyped flag of an override" is_untouched_by "'--thread'"
    quietly docker run --detach --name "$neighbour" --publish 127.0.0.1::7667 "$QUARRY_IMAGE" up --no-mine
    QUARRY_DASHBOARD_PORT=$(docker port "$neighbour" 7667 | cut -d : -f 2) check "nor a port in use" is_untouched_by 'were rejected'
    quietly docker rm --force --volumes "$neighbour"
}

# Docker's client can succeed although the end of its output is lost.
test_lossy_backup() {
    mkdir "$scratch/bin"
    cat > "$scratch/bin/docker" << END
#!/bin/bash
[[ \$* == *'tar -cz'* ]] || exec $(command -v docker) "\$@"
$(command -v docker) "\$@" | head -c -100
END
    chmod +x "$scratch/bin/docker"
    PATH=$scratch/bin:$PATH check "a truncated backup is not called saved" \
        fails_with 'backup has failed' "$root/deploy/network" --backup "$scratch/cut.tar.gz"
    check "and leaves no file" test -z "$(find "$scratch" -name 'cut.*')"
}

# The stub is a user who presses Ctrl-C during the copy, and again while the nodes start.
test_interrupted_backup() {
    local running
    running=$(docker ps --quiet --filter "label=com.docker.compose.project=$COMPOSE_PROJECT_NAME" | sort)
    cat > "$scratch/bin/docker" << END
#!/bin/bash
if [[ \$* == *'tar -cz'* ]] || { [ "\$1" = start ] && mkdir "$scratch/interrupted" 2> /dev/null; }; then
    kill -INT 0
    exit 130
fi
exec $(command -v docker) "\$@"
END
    PATH=$scratch/bin:$PATH check "two interruptions end a backup" \
        fails_with 'Starting the nodes again' setsid --wait "$root/deploy/network" --backup "$scratch/cut.tar.gz"
    check "but the nodes run again" \
        test "$(docker ps --quiet --filter "label=com.docker.compose.project=$COMPOSE_PROJECT_NAME" | sort)" = "$running"
    check "and no file is left" test -z "$(find "$scratch" -name 'cut.*')"
}

test_other_volumes() {
    local chain
    destroy
    QUARRY_MINING_ADDRESS=$nobody start --num-nodes 1
    check "a new volume has another network" test "${before/$invitation/}" = "$before"
    confirm
    check "a mining address leaves its faucet empty" fails_with 'faucet is empty' request_coins
    for chain in dev regtest; do
        QUARRY_CHAIN=$chain check "$chain is not opened to the LAN" fails_with own.toml network --num-nodes 1
    done
    check "and the volume has not stored it" prints "$invitation" network --num-nodes 1
    QUARRY_LAN_ADDRESS='' QUARRY_CHAIN=dev start --num-nodes 1 --no-dashboard
    check "a volume on another chain gives no coins away" fails_with 'has no faucet' request_coins
}

clean() {
    docker rm --force "$guest"
    docker rm --force --volumes "$neighbour"
    docker volume rm "$guest"
    destroy
    docker network rm "$lan"
} > /dev/null 2>&1

finish() {
    local status=$?
    set +e
    ((status == 0)) || compose logs --no-color --tail 15
    clean
    docker image rm "$QUARRY_IMAGE" > /dev/null
    [ ! -f "$scratch/failed" ] || cat "$scratch/failed"
    rm -rf "$scratch"
    exit "$status"
}
trap finish EXIT
clean || true # after an interrupted run

quietly docker network create "$lan"
QUARRY_LAN_ADDRESS=$(docker network inspect --format '{{(index .IPAM.Config 0).Gateway}}' "$lan")
export QUARRY_LAN_ADDRESS
network > "$scratch/parallel" 2>&1 &
check "the network starts" start
check "also twice at once" wait $!
before=$addresses
password=$(compose exec -T entrance cat /data/credentials/rpc-password)
confirm
first=$(rpc getblockhash 1)
test_guest
test_client_cap
test_pace
test_rejected_settings
test_backup
test_other_volumes
say passed
