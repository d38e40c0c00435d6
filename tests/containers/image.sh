#!/usr/bin/env bash
# Builds the image around the binary under test, without compiling anything:
#
#     image.sh RELEASE_DIR TAG
#
# The base is $RUNTIME_IMAGE, a stand-in (stand-ins.sh) or the Dockerfile's runtime image. Exits with
# 77 if there is none, or if the binary needs newer libraries than it has.
set -euo pipefail

root=$(cd "$(dirname "$0")/../.." && pwd)

skip() {
    echo "SKIPPED: image of this build: $1" >&2
    exit 77
}

docker info > /dev/null 2>&1 || skip "Docker is not available"
if [ -n "${RUNTIME_IMAGE:-}" ]; then
    base=$RUNTIME_IMAGE
elif [ "$(id -u)" = 0 ] && command -v debootstrap > /dev/null; then
    base=$("$root/tests/containers/stand-ins.sh" --runtime)
else
    base=$(sed -n 's/^ARG RUNTIME_IMAGE=//p' "$root/Dockerfile")
    docker image inspect "$base" > /dev/null 2>&1 || docker pull --quiet "$base" > /dev/null ||
        skip "cannot pull $base"
fi

if ! output=$(RUNTIME_IMAGE=$base "$root/deploy/image" "$2" "$1/quarry" 2>&1); then
    [[ $output != *GLIBC* ]] || skip "$base has older libraries than this machine"
    echo "$output" >&2
    exit 1
fi
