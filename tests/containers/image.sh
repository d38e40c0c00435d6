#!/usr/bin/env bash
# Builds the Dockerfile's runtime stage around the binary under test, without compiling anything:
#
#     image.sh RELEASE_DIR TAG
#
# The base is $RUNTIME_IMAGE, a stand-in (stand-ins.sh) or the Dockerfile's runtime image. Exits with
# 77 if there is none, or if the binary does not run on it.
set -euo pipefail

binary=$1/quarry
tag=$2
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

context=$(mktemp -d)
trap 'rm -rf "$context"' EXIT
cp -R "$root/deploy" "$context/"
install -s "$binary" "$context/quarry"
"$root/deploy/notices" "$context/doc"
{
    printf '%s\n' 'ARG RUNTIME_IMAGE' 'FROM scratch AS builder' 'COPY quarry /out/quarry' \
        'COPY doc /out/doc' 'LABEL quarry.stage=binary'
    sed -n '/^FROM .{RUNTIME_IMAGE}/,$p' "$root/Dockerfile"
} > "$context/Dockerfile"
docker build --quiet --build-arg "RUNTIME_IMAGE=$base" --tag "$tag" "$context" > /dev/null
docker image prune --force --filter label=quarry.stage=binary > /dev/null

if ! output=$(docker run --rm --network none "$tag" --version 2>&1); then
    [[ $output != *GLIBC* ]] || skip "$base has older libraries than this machine"
    echo "$output" >&2
    exit 1
fi
