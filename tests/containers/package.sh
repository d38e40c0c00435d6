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
package=$(grep -o 'quarry-node_.*\.deb' "$dist/SHA256SUMS")
tarball=$(grep -o 'quarry-.*\.tar\.gz' "$dist/SHA256SUMS")
tar -xzOf "$dist/$tarball" "${tarball%.tar.gz}/share/doc/quarry/THIRD-PARTY-NOTICES" | grep 'Contains RocksDB'
if command -v lintian > /dev/null; then
    lintian --fail-on error "$dist/$package"
else
    echo "SKIPPED: Lintian is not installed" >&2
fi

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
# other_quarry VERSION FILE…: builds /other.deb, a package named `quarry` with those files.
other_quarry() {
    local tree file
    tree=$(mktemp -d)
    install -d -m 755 "$tree" "$tree/DEBIAN"
    for file in "${@:2}"; do install -D /dev/null "$tree$file"; done
    printf '%s\n' 'Package: quarry' "Version: $1" 'Architecture: all' 'Maintainer: none' \
        'Description: none' > "$tree/DEBIAN/control"
    dpkg-deb --build "$tree" /other.deb
}

# The package replaces Quarry's own `quarry`, and is installed beside Debian's board game.
other_quarry 0.1.0 /usr/bin/quarry /usr/share/doc/quarry/copyright
dpkg --install /other.deb
dpkg --install /quarry.deb
test "$(dpkg-query --show --showformat '${db:Status-Status}' quarry)" != installed
other_quarry 0.2.0.dfsg.1-4.1 /usr/games/quarry /usr/share/doc/quarry/copyright /usr/share/man/man6/quarry.6.gz
dpkg --install /other.deb
test "$(dpkg --search /usr/bin/quarry)" = "quarry-node: /usr/bin/quarry"

grep 'Contains RocksDB' /usr/share/doc/quarry-node/copyright
test -s /usr/share/bash-completion/completions/quarry
dpkg --listfiles quarry-node | grep -x /usr/share/man/man1/quarry.1.gz
grep '^ExecStart=/usr/bin/quarry ' /usr/lib/systemd/system/quarry.service
grep '^u quarry ' /usr/lib/sysusers.d/quarry.conf
test ! -L /etc/systemd/system/multi-user.target.wants/quarry.service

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

dpkg --remove quarry-node
test ! -e /usr/bin/quarry
test -e /usr/games/quarry
END
echo "package: passed"
