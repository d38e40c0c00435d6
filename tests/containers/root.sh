#!/usr/bin/env bash
# Checks a plain `docker compose up` in the root of the sources, and the pytest recipe of
# docs/development.md beside it. tests/containers.rs runs this:
#
#     root.sh RELEASE_DIR
#
# Exits with 77 if it cannot run on this machine.
set -euo pipefail

root=$(cd "$(dirname "$0")/../.." && pwd)
export COMPOSE_PROJECT_NAME=quarry-test-root QUARRY_IMAGE=quarry:test-root
unset COMPOSE_FILE QUARRY_CHAIN QUARRY_NO_MINE QUARRY_HASH_RATE QUARRY_DASHBOARD_PORT QUARRY_MINING_ADDRESS
python=${XDG_CACHE_HOME:-$HOME/.cache}/quarry/tools/clients/bin/python
nobody=1111111111111111111114oLvT2

tool=(docker compose)
docker compose version > /dev/null 2>&1 || tool=(docker-compose)
if ! command -v "${tool[0]}" > /dev/null; then
    echo "SKIPPED: Compose in the root: Compose is not installed" >&2
    exit 77
fi
"$root/tests/containers/image.sh" "$1" "$QUARRY_IMAGE"
# shellcheck source=tests/containers/checks.sh
. "$root/tests/containers/checks.sh"
# Some versions of Compose search the parent directories before they read .env.
mkdir "$scratch/checkout"
cp -R "$root"/{.env,compose.yaml,deploy} "$scratch/checkout"
echo 'services: {other: {image: other}}' > "$scratch/compose.yaml"
cd "$scratch/checkout"

compose() { "${tool[@]}" "$@"; }
lab() { compose exec -T lab quarry network "$@"; }
agree() { quietly lab wait --nodes 3 --timeout 3m; }
up() { quietly compose up --detach && agree; }
link() { compose logs --no-color lab | sed -n 's/.*Dashboard: //p' | tail -n 1; }
http() { curl --silent --show-error --fail --noproxy '*' --max-time 60 "$@"; }

# The lab's output ends with the link, and each node has one line with the block $1.
is_quiet() {
    local node output
    [[ $(docker logs "$(compose ps -q lab)" 2>&1 | tail -n 1) == "Dashboard: "* ]] || return 1
    for node in $(compose ps -q node); do
        output=$(docker logs "$node" 2>&1 | grep -F "$1")
        [[ $output == *"block connected"* && $output != *$'\n'* ]] || return 1
    done
}

# rpc NODE METHOD CURL_FLAG…
rpc() { http --data "{\"id\": 1, \"method\": \"$2\"}" "${@:3}" "$(compose port --index "$1" node 7668)"; }

# recipe NUMBER: prints that block of the guide's Python code.
recipe() {
    awk -v wanted="$1" '/^```/ { inside = $0 == "```python" && ++count == wanted; next } inside' "$root/docs/development.md"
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

check "Compose finds this project" test "$(compose config --services | sort | paste -s -d ,)" = entrance,lab,node
echo 'services: {node: {labels: [overridden]}}' > compose.override.yaml
check "and its override" prints overridden compose config
QUARRY_MINING_ADDRESS=$nobody check "three nodes start" up
first=$(link)
page=$(compose logs --no-color entrance | sed -n 's/.*Connect: //p')
check "the entrance prints the page with the invitation" prints @127.0.0.1:7657 http "$page"
check "a container of the project gets an invitation for that network" \
    prints @entrance:7667 http --header 'Host: entrance:7669' "$page"
check "the nodes print no other address of the explorer, and no invitation" \
    test -z "$(compose logs --no-color node | grep -E 'docker port|explorer=|invitation=')"
check "the printed link controls the lab" quietly http --header "Authorization: Bearer ${first#*token=}" \
    --data '{"action":"mining","on":false}' "${first%#*}api/action"
password=$(compose exec -T lab cat /data/credentials/rpc-password)
for node in 1 2 3; do
    check "the host reaches the RPC of node $node" prints "node-$node" rpc $node getnodeinfo --user "lab:$password"
done
check "but not without the password" fails_with 401 rpc 1 getnodeinfo
check "the nodes mine to the given address" prints $nobody lab exec 3 -- rpc getminingstatus
quietly lab mine 1 3
agree
check "a block costs one line per node, and none from the lab" is_quiet "$(lab exec 1 -- rpc getbestblockhash)"
containers=$(compose ps -q | sort)
QUARRY_MINING_ADDRESS=$nobody check "deploy/network finds the running project" prints "$first" deploy/network --no-build
check "and keeps its containers" test "$(compose ps -q | sort)" = "$containers"

recipe 5 | sed "s/docker compose/${tool[*]}/" > "$scratch/conftest.py"
recipe 4 > "$scratch/test_partition.py"
COMPOSE_FILE=$root/deploy/compose.yaml check "the recipe passes in a second project" \
    prints "1 passed" "$python" -B -m pytest --rootdir "$scratch" "$scratch/test_partition.py"

id=$(compose ps -q node | tail -n 1)
docker network disconnect "${COMPOSE_PROJECT_NAME}_default" "$id"
quietly compose restart lab
quietly lab wait --nodes 2
docker network connect "${COMPOSE_PROJECT_NAME}_default" "$id"
check "a lab that was restarted during a partition finds every node" agree

quietly compose down
QUARRY_CHAIN=regtest check "they start again on regtest" up
check "the link is the same" test "$(link)" = "$first"
quietly lab mine 1 2
tip=$(lab exec 1 -- rpc getbestblockhash 2> /dev/null)
quietly compose down
check "they start without the variable" up
check "and stay on that chain, without mining" prints "$tip" compose exec -T node quarry rpc getbestblockhash

echo QUARRY_DASHBOARD_PORT=7651 > deploy/.env
check "deploy/.env changes the port of the running dashboard" prints :7651/ deploy/network --no-build

quietly deploy/network --down --volumes
cat > compose.override.yaml << END
services: {app: {image: "$QUARRY_IMAGE", command: [--version], volumes: ["app:/app"]}}
volumes: {app: {}, data: {name: ${COMPOSE_PROJECT_NAME}_renamed}}
END
quietly compose run --rm app
quietly deploy/network --down --volumes
check "deleting the network deletes its renamed volume, and keeps that of the user's service" \
    test "$(docker volume ls --quiet --filter "name=${COMPOSE_PROJECT_NAME}_")" = "${COMPOSE_PROJECT_NAME}_app"
say passed
