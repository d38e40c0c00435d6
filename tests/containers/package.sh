#!/usr/bin/env bash
# Installs the Debian package of `make dist` in a bare container without a network, and runs pychain's
# walk-through there. tests/containers.rs runs this:
#
#     package.sh RELEASE_DIR
#
# The image is $RUNTIME_IMAGE, a stand-in (stand-ins.sh) or the Dockerfile's runtime image.
set -euo pipefail

dist=$(dirname "$1")/dist
root=$(cd "$(dirname "$0")/../.." && pwd)

skip() {
    echo "SKIPPED: Debian package: $1" >&2
    exit 77
}

docker info > /dev/null 2>&1 || skip "Docker is not available"
command -v dpkg-deb > /dev/null || skip "dpkg-deb is not installed"
(cd "$dist" && sha256sum --check SHA256SUMS)
package=$(grep -o 'quarry_.*\.deb' "$dist/SHA256SUMS")

if [ -n "${RUNTIME_IMAGE:-}" ]; then
    image=$RUNTIME_IMAGE
elif [ "$(id -u)" = 0 ] && command -v debootstrap > /dev/null; then
    image=$("$root/tests/containers/stand-ins.sh" --runtime)
else
    image=$(sed -n 's/^ARG RUNTIME_IMAGE=//p' "$root/Dockerfile")
    docker image inspect "$image" > /dev/null 2>&1 || docker pull --quiet "$image" ||
        skip "cannot pull $image"
fi

docker run --rm --interactive --network none --volume "$dist/$package:/quarry.deb:ro" "$image" \
    timeout 300 bash -euxo pipefail << 'END'
dpkg --install /quarry.deb
test -s /usr/share/bash-completion/completions/quarry
dpkg --listfiles quarry | grep -x /usr/share/man/man1/quarry.1.gz

a=$(quarry c | cut -d ' ' -f 3)
b=$(quarry c | cut -d ' ' -f 3)
test "$(quarry l)" = "$a"$'\n'"$b"
quarry i --address "$a"
quarry p --full y | grep '"refOutIdx": -1'
test "$(quarry g --address "$a")" = "Balance of '$a': 50"
test "$(quarry s --from "$a" --to "$b" --amount 51 || true)" = "Not enough funds!"
quarry s --from "$a" --to "$b" --amount 50 | grep -x 'Success!'

quarry up --address "$a" < /dev/null &
until (($(quarry rpc getblockcount 2> /dev/null || echo 0) >= 4)); do sleep 0.5; done
quarry rpc stop
wait $!
quarry verify-chain --full

dpkg --remove quarry
test ! -e /usr/bin/quarry
END
echo "package: passed"
