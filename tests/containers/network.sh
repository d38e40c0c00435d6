#!/usr/bin/env bash
# Five nodes in containers, started as the README says: they find each other, mine, pay each other, and agree again
# after one came late, one or half of them were cut off, all were restarted, one stood still. tests/containers.rs runs this:
#
#     network.sh RELEASE_DIR      the folder with this build's `quarry`
#
# Exits with 77 where it cannot run, having said why. With QUARRY_TEST_LONG set, the nodes run the `dev` network as it
# is, with its 10 s blocks; else the same with 2 s blocks.
#
# The lab is left out, so that the nodes find each other by themselves; lab.sh tests it. With QUARRY_TEST_NO_BUILD set,
# the image is made from the binary in RELEASE_DIR (image.sh) instead of from source.
#
# Base images: $BUILDER_IMAGE and $RUNTIME_IMAGE where both are set; else stand-ins (stand-ins.sh) where they can be
# made; else the Dockerfile's own where they are present or can be pulled.
set -euo pipefail

release_dir=$1
root=$(cd "$(dirname "$0")/../.." && pwd)
nodes=5
export COMPOSE_PROJECT_NAME=quarry-test QUARRY_IMAGE=quarry:test
network=${COMPOSE_PROJECT_NAME}_default
aside=${COMPOSE_PROJECT_NAME}_aside
scratch=$(mktemp -d)

skip() {
    echo "SKIPPED: containers: $1" >&2
    exit 77
}

say() { echo "containers: $*"; }

# Ends the test. The reason is told again behind the nodes' logs: whoever reads a failed run begins at its end.
fail() {
    echo "FAILED after $SECONDS s: $1" > "$scratch/failed"
    say "$(cat "$scratch/failed")"
    exit 1
}

# check WHAT COMMAND…: says what holds, or ends the test when it does not.
check() {
    local what=$1
    shift
    "$@" || fail "$what"
    say "$what"
}

# --- Nodes. The ids are those of the containers, by the number of the replica.
ids=()
find_containers() {
    local i
    ids=()
    for ((i = 1; i <= nodes; i++)); do
        ids[i]=$(docker ps --quiet --filter "label=com.docker.compose.project=$COMPOSE_PROJECT_NAME" \
            --filter label=com.docker.compose.service=node --filter "label=com.docker.compose.container-number=$i")
    done
}

# start COMMAND…: what starts the containers.
start() {
    "$@" > "$scratch/up.log" 2>&1 || { tail -n 40 "$scratch/up.log"; fail "the containers do not start"; }
    find_containers
}

# node N COMMAND…: runs `quarry COMMAND…` inside container N.
node() {
    local i=$1
    shift
    docker exec "${ids[i]}" quarry "$@"
}
height() { node "$1" rpc getblockcount; }
tip() { node "$1" rpc getbestblockhash; }

# --- What is waited for.
# wait_for SECONDS WHAT COMMAND…: until the command succeeds.
wait_for() {
    local limit=$1 what=$2 start=$SECONDS
    shift 2
    until "$@" 2> "$scratch/last-error"; do
        if ((SECONDS - start >= limit)); then
            fail "not within $limit s: $what. $(cat "$scratch/last-error")"
        fi
        sleep 0.5
    done
    say "$what ($((SECONDS - start)) s)"
}

healthy() {
    local i
    for i in "$@"; do
        [ "$(docker inspect --format '{{.State.Health.Status}}' "${ids[i]}")" = healthy ] || return 1
    done
}

connected() {
    local i
    for ((i = 1; i <= nodes; i++)); do
        [ "$(node "$i" rpc getconnectioncount)" -ge $((nodes - 1)) ] || return 1
    done
}

# All have one tip. They are asked at the same time, since the next block is never far.
agree() {
    local i jobs=()
    for ((i = 1; i <= nodes; i++)); do
        tip "$i" > "$scratch/tip-$i" &
        jobs+=($!)
    done
    for i in "${jobs[@]}"; do
        wait "$i" || return 1
    done
    [ -s "$scratch/tip-1" ] && [ "$(cat "$scratch"/tip-[0-9] | sort -u | wc -l)" = 1 ]
}

each_has_mined() {
    local i
    for ((i = 1; i <= nodes; i++)); do
        [[ $(node "$i" rpc getbalance) =~ [1-9] ]] || return 1
    done
}

height_at_least() { [ "$(height "$1")" -ge "$2" ]; }

# pay N: node N pays 1.25 to the next node's address.
addresses=()
payments=()
pay() { payments[$1]=$(node "$1" rpc sendtoaddress "${addresses[$1 % nodes + 1]}" 1.25); }

# The name that the node is told in a container with the number 9 that is not found by its name at first.
late_name() {
    docker run --rm --name "${COMPOSE_PROJECT_NAME}_late_9" --network "$network" --entrypoint sh "$QUARRY_IMAGE" -c '
            mkdir /tmp/bin
            printf "%s\n" "#!/bin/sh" "[ -e /tmp/asked ] && exec /usr/bin/getent \"\$@\"" "touch /tmp/asked" "exit 2" \
                > /tmp/bin/getent
            chmod +x /tmp/bin/getent
            ln -s /bin/echo /tmp/bin/quarry
            PATH=/tmp/bin:$PATH quarry-replica up'
}

# Each payment is confirmed, as every node sees it, and its receiver's wallet has got it. The address's balance would not
# show it: the receiver may have paid with just that coin.
payments_confirmed() {
    local i next witness confirmed='"confirmations": *[1-9]'
    for ((i = 1; i <= nodes; i++)); do
        for ((witness = 1; witness <= nodes; witness++)); do
            [[ $(node "$witness" rpc getrawtransaction "${payments[i]}" 1) =~ $confirmed ]] || return 1
        done
        next=$((i % nodes + 1))
        [[ $(node "$next" rpc getreceivedbyaddress "${addresses[next]}") == 1.25* ]] || return 1
    done
}

# Each node has a reward with three confirmations, so that it need not pay from a block that may still lose.
each_has_old_coins() {
    local i
    for ((i = 1; i <= nodes; i++)); do
        [[ $(node "$i" rpc getbalance '*' 3) == [1-9]* ]] || return 1
    done
}

# Both 1 and 4 are so many blocks above where they were.
both_grew() { height_at_least 1 $((near + $1)) && height_at_least 4 $((far + $1)); }

# restarted N HEIGHT: node N is connected to all and at least so high.
restarted() { [ "$(node "$1" rpc getconnectioncount)" -ge $((nodes - 1)) ] && height_at_least "$1" "$2"; }

all_know() {
    local i
    for ((i = 1; i <= nodes; i++)); do
        node "$i" rpc getrawtransaction "$1" > /dev/null || return 1
    done
}

# peak N: the most memory that node N has taken, in kB.
peak() {
    docker exec "${ids[$1]}" sh -c 'cat /proc/[0-9]*/status 2> /dev/null' |
        awk '/^Name:/ { own = $2 == "quarry" } own && /^VmHWM:/ && $2 > most { most = $2 } END { print most }'
}

lacks_block() { ! node "$1" rpc getblockheader "$2" > /dev/null 2>&1; }

finish() {
    local status=$? i
    set +e
    if ((status != 0 && status != 77)); then
        for ((i = 1; i <= nodes; i++)); do
            [ -n "${ids[i]:-}" ] || continue
            echo "--- node $i: $(docker inspect --format '{{.State.Status}}, {{.State.Health.Status}}' "${ids[i]}")"
            docker logs --tail 25 "${ids[i]}" 2>&1
        done
    fi
    if ((status != 77)); then
        "$root/deploy/network" --down --volumes > "$scratch/down.log" 2>&1 || cat "$scratch/down.log"
        docker network rm "$aside" > /dev/null 2>&1
        docker image rm "$QUARRY_IMAGE" > /dev/null 2>&1
        docker container prune --force --filter label=quarry.stage=builder > /dev/null # what a failed build left
        docker image prune --force --filter label=quarry.stage=builder > /dev/null
    fi
    [ ! -f "$scratch/failed" ] || say "$(cat "$scratch/failed")"
    rm -rf "$scratch"
    exit "$status"
}
trap finish EXIT
trap 'echo "FAILED after $SECONDS s, in line $LINENO: $BASH_COMMAND" > "$scratch/failed"' ERR

# --- What this needs.
command -v docker > /dev/null || skip "docker is not installed"
docker info > /dev/null 2>&1 || skip "the Docker engine does not answer"
compose=(docker compose)
if ! docker compose version > /dev/null 2>&1; then
    command -v docker-compose > /dev/null || skip "Compose is not installed"
    compose=(docker-compose)
fi
options=(--no-dashboard)
if [ -n "${QUARRY_TEST_NO_BUILD:-}" ]; then
    RUNTIME_IMAGE=${RUNTIME_IMAGE:-$("$root/tests/containers/stand-ins.sh" --runtime)}
    export RUNTIME_IMAGE
    "$root/tests/containers/image.sh" "$release_dir" "$QUARRY_IMAGE"
    options+=(--no-build)
elif [ -n "${BUILDER_IMAGE:-}" ] && [ -n "${RUNTIME_IMAGE:-}" ]; then
    say "base images from the environment: $BUILDER_IMAGE, $RUNTIME_IMAGE"
elif [ "$(id -u)" = 0 ] && command -v debootstrap > /dev/null && command -v rustc > /dev/null; then
    { read -r BUILDER_IMAGE && read -r RUNTIME_IMAGE; } < <("$root/tests/containers/stand-ins.sh" "$release_dir") ||
        fail "no stand-ins for the base images"
    export BUILDER_IMAGE RUNTIME_IMAGE
else
    BUILDER_IMAGE=$(sed -n 's/^ARG BUILDER_IMAGE=//p' "$root/Dockerfile")
    RUNTIME_IMAGE=$(sed -n 's/^ARG RUNTIME_IMAGE=//p' "$root/Dockerfile")
    for image in "$BUILDER_IMAGE" "$RUNTIME_IMAGE"; do
        docker image inspect "$image" > /dev/null 2>&1 || docker pull --quiet "$image" > /dev/null 2>&1 ||
            skip "no base image $image, and only root with debootstrap can make a stand-in"
    done
    export BUILDER_IMAGE RUNTIME_IMAGE
fi

# --- The network.
export COMPOSE_FILE=$root/deploy/compose.yaml
spacing=10
frozen=75 # longer than links without a sign of life are kept
if [ -z "${QUARRY_TEST_LONG:-}" ]; then
    spacing=2
    frozen=20
    "$release_dir/quarry" --chain dev chain show |
        sed -e "s/^name = .*/name = \"quick\"/" -e "s/^target_spacing = .*/target_spacing = $spacing/" \
            -e "s/^half_life = .*/half_life = $((spacing * 10))/" > "$scratch/spec.toml"
    check "the nodes run dev with a block every $spacing s" grep -q "^target_spacing = $spacing\$" "$scratch/spec.toml"
    chmod 755 "$scratch"
    printf 'services:\n  node:\n    volumes: ["%s:/spec.toml:ro"]\n' "$scratch/spec.toml" > "$scratch/spec.yaml"
    COMPOSE_FILE+=:$scratch/spec.yaml
    export QUARRY_CHAIN=/spec.toml
fi

"$root/deploy/network" --down --volumes > /dev/null 2>&1 || true # what an interrupted run left
docker network rm "$aside" > /dev/null 2>&1 || true
nodes=4
start "$root/deploy/network" --num-nodes $nodes "${options[@]}"
say "$nodes containers are up"

check "the node does not run as root" test "$(docker exec "${ids[1]}" id -u)" != 0
added=$(($(docker image inspect --format '{{.Size}}' "$QUARRY_IMAGE") -
    $(docker image inspect --format '{{.Size}}' "$RUNTIME_IMAGE")))
check "the image adds $((added / 1000000)) MB to its base, at most 80" test "$added" -le 80000000

check "a replica whose name Docker enters late finds its number" \
    test "$(late_name)" = "replica --host ${COMPOSE_PROJECT_NAME}_late_9 -- up"

wait_for 90 "four are healthy" healthy 1 2 3 4
wait_for 60 "each is connected to the three others" connected
wait_for $((spacing * 60)) "they have made ten blocks" height_at_least 1 10

# --- One comes late. From the same image, even if the source was edited meanwhile.
nodes=5
late=$(height 1)
start "${compose[@]}" up --no-build --detach --scale node=$nodes --scale lab=0
wait_for 60 "a late joiner has their $late blocks" height_at_least 5 "$late"
wait_for 90 "all are healthy" healthy 1 2 3 4 5
wait_for 60 "each is connected to the four others" connected
wait_for $((spacing * 120)) "each has mined" each_has_mined
wait_for $((spacing * 120)) "each has a reward with three confirmations" each_has_old_coins
wait_for $((spacing * 15)) "all have one tip" agree

for ((i = 1; i <= nodes; i++)); do
    addresses[i]=$(node "$i" rpc getnewaddress)
done
for ((i = 1; i <= nodes; i++)); do
    pay "$i"
done
wait_for $((spacing * 60)) "each has paid the next, as all see" payments_confirmed

# --- One is cut off.
blocks=20
docker network disconnect "$network" "${ids[5]}"
cut=$(height 1)
alone=$(height 5)
wait_for $((spacing * blocks * 5)) "the four made $blocks blocks without the fifth" height_at_least 1 $((cut + blocks))
wait_for $((spacing * blocks * 5)) "the fifth made one alone" height_at_least 5 $((alone + 1))
alone_tip=$(tip 5)
shared=$(node 1 rpc getblockhash $((cut + blocks / 2)))
check "no block of the fifth reached the four" lacks_block 1 "$alone_tip"
check "no block of the four reached the fifth" lacks_block 5 "$shared"
docker network connect "$network" "${ids[5]}"
wait_for $((60 + spacing * 15)) "joined again, all have one tip" agree
check "it is the chain of the four; the fifth gave up its own" \
    test "$(node 5 rpc getblockhash $((cut + blocks / 2)))" = "$shared"

# --- Half of them are cut off, three times: they go to a network of their own.
docker network create "$aside" > /dev/null
for round in 1 2 3; do
    for i in 4 5; do
        docker network disconnect "$network" "${ids[i]}"
        docker network connect "$aside" "${ids[i]}"
    done
    near=$(height 1)
    far=$(height 4)
    wait_for $((spacing * 100)) "cut in halves for the $round. time, both went on by four blocks" both_grew 4
    far_tip=$(tip 4)
    check "and neither has the blocks of the other" lacks_block 1 "$far_tip"
    for i in 4 5; do
        docker network disconnect "$aside" "${ids[i]}"
        docker network connect "$network" "${ids[i]}"
    done
    wait_for $((60 + spacing * 15)) "joined again, all have one tip" agree
done
wait_for 60 "each is connected to the four others" connected

# --- One stands still, with all its connections open.
docker pause "${ids[2]}" > /dev/null
before=$(height 1)
sleep $frozen
wait_for $((spacing * 100)) "while one stood still, the others made two blocks" height_at_least 1 $((before + 2))
docker unpause "${ids[2]}" > /dev/null
wait_for $((60 + spacing * 15)) "$frozen s later it goes on, and all have one tip" agree

# --- Each in turn is restarted; every other one dies first.
for ((i = 1; i <= nodes; i++)); do
    before=$(height $((i % nodes + 1)))
    if ((i % 2)); then
        docker kill "${ids[i]}" > /dev/null
        docker start "${ids[i]}" > /dev/null
    else
        docker restart "${ids[i]}" > /dev/null
    fi
    wait_for 90 "restarted, node $i has the chain and its connections" restarted "$i" "$before"
done
wait_for $((60 + spacing * 15)) "and all have one tip" agree

# --- What is left of all that.
txid=$(node 5 rpc sendtoaddress "$(node 1 rpc getnewaddress)" 0.5)
wait_for 60 "a payment becomes known to all" all_know "$txid"
for ((i = 1; i <= nodes; i++)); do
    most=$(peak "$i")
    check "node $i has taken $((most / 1000)) MB at most, less than 120" test "$most" -lt 120000
done

# --- All are ended and started again.
before=$(height 1)
for ((i = 1; i <= nodes; i++)); do
    node "$i" list-addresses > "$scratch/addresses-$i"
done
"$root/deploy/network" --down > /dev/null 2>&1
ids=()
start "${compose[@]}" up --no-build --detach --scale node=$nodes --scale lab=0
wait_for 90 "made anew, all are healthy" healthy 1 2 3 4 5
for ((i = 1; i <= nodes; i++)); do
    check "node $i has its own wallet again" cmp "$scratch/addresses-$i" <(node "$i" list-addresses)
    check "node $i has its chain again" height_at_least "$i" "$before"
done
wait_for $((60 + spacing * 15)) "and they agree" agree
say "passed"
