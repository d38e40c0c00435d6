#!/usr/bin/env bash
# Checks which binary deploy/image puts into the image, with stubs for Cargo and Docker. The tests that
# need Docker build real images with it. tests/containers.rs runs this.
set -euo pipefail

root=$(cd "$(dirname "$0")/../.." && pwd)
# shellcheck source=tests/containers/checks.sh
. "$root/tests/containers/checks.sh"
trap 'rm -rf "$scratch"' EXIT
export XDG_CACHE_HOME=$scratch/cache
unset BUILDER_IMAGE RUNTIME_IMAGE QUARRY_COMMIT
cd "$scratch"
mkdir deploy bin rust rust/bin
cp "$root"/{Dockerfile,LICENSE-*} .
cp "$root/deploy/image" deploy/

# stub FILE: writes standard input as a program.
stub() { { echo '#!/bin/sh' && cat; } > "$1" && chmod +x "$1"; }

stub deploy/setup <<< '[ ! -e lacks-tools ]'
stub deploy/rocksdb << 'END'
if [ "$1" = --dir ]; then echo rocksdb; else shift && exec "$@"; fi
END
stub deploy/notices << 'END'
echo notices | tee -a collected > "$1/NOTICES"
END
stub bin/strip < /dev/null
stub rust/bin/cargo << 'END'
cp source built && echo '{"executable":null}' && echo "{\"executable\":\"$PWD/built\",\"fresh\":false}"
END
# The file `tagged` has the image's binary, or the word `source`.
stub bin/docker << 'END'
for context; do :; done
case $1:$context in
build:.) echo source > tagged ;;
build:-) mkdir -p context && tar -C context -xf - && cp context/out/quarry untagged ;;
run:*) ! grep GLIBC untagged ;;
tag:*) mv untagged tagged ;;
esac
END
for program in bash cat cksum cp dirname env grep install mkdir mktemp mv realpath rm sed tar tee uname; do
    ln -s "$(command -v $program)" bin/
done

image() { PATH=$scratch/bin CARGO_HOME=$scratch/rust deploy/image; }
holds() { [ "$(< tagged)" = "$1" ]; }

echo first > source
check "the image is built" quietly image
check "it has the binary of this machine" holds first
check "its Dockerfile has only the last stage" test "$(grep -c '^FROM\|--from' context/Dockerfile)" = 1
mkdir rocksdb && touch rocksdb/THIRD-PARTY-NOTICES-ROCKSDB
quietly image
check "the notices of conda-forge's RocksDB are added" test -f context/out/doc/THIRD-PARTY-NOTICES-ROCKSDB
echo second > source
rm -r context
quietly image
check "after an edit, it has the new binary" holds second
check "and the notices, which were collected once" cmp collected context/out/doc/NOTICES
echo dependency > Cargo.lock
check "until the dependencies change" prints "collecting the licence notices" image
rm source
check "a failed compilation fails" fails_with source image
check "and leaves the image alone" holds second

echo GLIBC_9.9 > source
check "a binary that does not run is reported" prints "does not run on the base image, so Docker compiles" image
check "and the image is built from source" holds source
touch lacks-tools
check "so it is without the build's tools" prints "is missing, so Docker compiles" image
rm rust/bin/cargo
check "and without Rust" prints "Rust is not installed, so Docker compiles" image
