#!/usr/bin/env bash
# Runs walk.py on the image of this build. tests/containers.rs runs this:
#
#     walk.sh RELEASE_DIR
#
# QUARRY_TEST_SEEDS (1,2,3) lists the seeds. Exits with 77 if it cannot run on this machine.
set -euo pipefail

root=$(cd "$(dirname "$0")/../.." && pwd)
image=quarry:test-walk

if ! docker compose version > /dev/null 2>&1 && ! command -v docker-compose > /dev/null; then
    echo "SKIPPED: an operator's walk: Compose is not installed" >&2
    exit 77
fi
"$root/tests/containers/image.sh" "$1" $image
trap 'docker image rm $image > /dev/null' EXIT
python3 -B "$root/tests/containers/walk.py" --image $image --seeds "${QUARRY_TEST_SEEDS:-1,2,3}"
