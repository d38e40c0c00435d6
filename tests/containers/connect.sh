#!/usr/bin/env bash
# Connects a team's programs to a default network, from only the link that it prints and the RPC
# password, and then tests them against a reorg. tests/containers.rs runs this:
#
#     connect.sh RELEASE_DIR
#
# The LAN is a Docker network of the test's own, and the host's address on it is the gateway. The guest
# is a container there. The wallet and the shop run outside the containers, without a data directory.
# Exits with 77 if it cannot run on this machine.
set -euo pipefail

root=$(cd "$(dirname "$0")/../.." && pwd)
PATH=$(cd "$1" && pwd):$PATH
unset "${!QUARRY_@}" COMPOSE_FILE
export COMPOSE_PROJECT_NAME=quarry-test-connect QUARRY_IMAGE=quarry:test-connect
lan=$COMPOSE_PROJECT_NAME-lan guest=$COMPOSE_PROJECT_NAME-guest
python=${XDG_CACHE_HOME:-$HOME/.cache}/quarry/tools/clients/bin/python
shop_pid=

skip() {
    echo "SKIPPED: connecting to a network: $1 is not installed" >&2
    exit 77
}

tool=(docker compose)
docker compose version > /dev/null 2>&1 || tool=(docker-compose)
command -v "${tool[0]}" > /dev/null || skip Compose
"$python" -c 'import bdkpython' 2> /dev/null || skip bdkpython
"$root/tests/containers/image.sh" "$1" "$QUARRY_IMAGE"
unset {http,all}_proxy {HTTP,ALL}_PROXY
# shellcheck source=tests/containers/checks.sh
. "$root/tests/containers/checks.sh"
cd "$scratch"

compose() { "${tool[@]}" -f "$root/compose.yaml" "$@"; }
lab() { compose exec -T lab quarry network "$@"; }
colleague() { docker exec "$guest" quarry "$@"; }
http() { curl --silent --show-error --fail --max-time 60 "$@"; }
field() { jq --exit-status --raw-output ".$1" connect.json; }
header() { quarry rpc getblockheader "$1" | jq --raw-output ".$2"; }

# eventually COMMAND…: polls for up to five minutes.
eventually() {
    local end=$((SECONDS + 300))
    until "$@" > waiting 2>&1; do
        ((SECONDS < end)) || { cat waiting && return 1; }
        sleep 1
    done
}

has_height() { (($(quarry rpc getblockcount) >= $1)); }
guest_has_coins() { colleague --json get-balance | jq --exit-status '.balance | tonumber == 5'; }
guest_has_block() { colleague rpc getblockheader "$1" | jq --exit-status '.confirmations > 0'; }

start_network() {
    quietly docker network create "$lan"
    QUARRY_LAN_ADDRESS=$(docker network inspect --format '{{(index .IPAM.Config 0).Gateway}}' "$lan")
    export QUARRY_LAN_ADDRESS
    check "the network starts" quietly "$root/deploy/network" --no-build
    cp output printed
    link=$(sed -n 's/^Connect: //p' printed)
    password=$(compose exec -T entrance cat /data/credentials/rpc-password)
    # The faucet pays from the rewards of node 1.
    quietly lab mine 1 2
}

read_page() {
    local port
    check "its link leads to a page" http --output connect.html "$link"
    http --output connect.json "${link%/connect}/api/connect"
    check "which has no secret" test -z "$(grep -F -e "$password" -e "$(sed -n 's/.*#token=//p' printed)" connect.*)"
    check "and the faucet that was printed" grep -qF "$(field faucet)" printed
    # The test runs where the page's tunnel ends.
    port=$(sed -n 's/.*ssh .*-L [0-9]*:127\.0\.0\.1:\([0-9]*\).*/\1/p' connect.html)
    export QUARRY_CONNECT=127.0.0.1:$port QUARRY_RPC_USER=lab QUARRY_RPC_PASSWORD=$password QUARRY_DATADIR=$scratch/unused
    check "its tunnel leads to the network's RPC" prints "$(field genesis_hash)" quarry rpc getblockhash 0
}

test_guest() {
    quietly docker run --detach --name "$guest" --network "$lan" "$QUARRY_IMAGE" up --join "$(field invitation)"
    check "a guest in another subnet joins" eventually guest_has_block "$(quarry rpc getblockhash 1)"
    check "it finds the faucet" prints "Paid 5" colleague faucet "$(colleague create-wallet --json | jq --raw-output .address)" 5
    check "and gets the coins" eventually guest_has_coins
}

start_shop() {
    export QUARRY_WALLET=shop
    order=$(quarry create-wallet --json | jq --raw-output .address)
    awk '/^```/ { inside = $0 == "```python" && !count++; next } inside' "$root/docs/wallet.md" > shop.py
    # In a process group of its own, so that its child ends with it.
    setsid "$python" -u shop.py > shop.log 2>&1 &
    shop_pid=$!
}

pay_with_bdk() {
    field snippet > wallet.py
    cat >> wallet.py << END
import subprocess, time
subprocess.run(["quarry", "faucet", "--url", "$(field faucet)", str(address), "3"], check=True)
while sync() == 0:
    time.sleep(1)
print(pay("$order", 200_000_000))
END
    check "a BDK wallet syncs with the page's snippet, and pays" quietly timeout 300 "$python" wallet.py
    payment=$(tail -n 1 output)
    check "the manual's shop ships" eventually grep -x "ship $order" shop.log
}

test_double_spend() {
    lab reorg --json --double-spend "$payment" > reorg.json || fail "one command double-spends the payment"
    say "$(jq --raw-output .done reorg.json)"
    check "the guest follows" eventually guest_has_block "$(jq --raw-output '.blocks[-1]' reorg.json)"
    check "the shop reports the loss" eventually grep "^lost $order: " shop.log
    check "it needed no data directory" test ! -e "$QUARRY_DATADIR"
}

test_six_blocks() {
    local began old_tip old new fork height next replaced=0
    eventually has_height 7
    began=$(date +%s%3N)
    lab reorg --json 6 > reorg.json || fail "one command replaces six blocks"
    say "$(jq --raw-output .done reorg.json), in $(($(date +%s%3N) - began)) ms"

    # The network can find a block meanwhile, so the old tip is known only afterwards.
    old_tip=$(quarry rpc getchaintips | jq --raw-output 'map(select(.branchlen >= 6)) | max_by(.height).hash')
    fork=$(header "$(jq --raw-output '.blocks[0]' reorg.json)" previousblockhash)
    height=$(header "$old_tip" height)
    old=$old_tip
    while [ "$old" != "$fork" ]; do
        new=$(quarry rpc getblockhash $((height - replaced)))
        [[ $new != "$old" && $(header "$new" bits) == "$(header "$old" bits)" ]] || fail "$new replaces $old with the same bits"
        old=$(header "$old" previousblockhash) replaced=$((replaced + 1))
    done
    check "each of $replaced new blocks has the bits of the one that it replaces" test $replaced -ge 6

    height=$(header "$(jq --raw-output '.blocks[-1]' reorg.json)" height)
    eventually has_height $((height + 1))
    next=$(jq --null-input "$(header "$(quarry rpc getblockhash $((height + 1)))" difficulty) / $(header "$old_tip" difficulty)")
    check "the next difficulty is $next times the old tip's, at most 1.15" quietly jq --null-input --exit-status "$next <= 1.15"
}

clean() {
    docker rm --force --volumes "$guest"
    "$root/deploy/network" --down --volumes
    docker network rm "$lan"
} > /dev/null 2>&1

finish() {
    local status=$?
    set +e
    ((status == 0)) || { compose logs --no-color --tail 15 && cat shop.log; }
    [ -z "$shop_pid" ] || kill -- "-$shop_pid"
    clean
    docker image rm "$QUARRY_IMAGE" > /dev/null
    [ ! -f failed ] || cat failed
    rm -rf "$scratch"
    exit "$status"
}
trap finish EXIT
clean || true # after an interrupted run

start_network
read_page
test_guest
start_shop
pay_with_bdk
test_double_spend
test_six_blocks
say passed
