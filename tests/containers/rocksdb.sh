#!/usr/bin/env bash
# Checks which library deploy/rocksdb chooses. A crate with two small C++ files stands for librocksdb-sys, and stubs
# for the conda client and for deploy/rocksdb-conda. tests/containers.rs runs this.
set -euo pipefail

root=$(cd "$(dirname "$0")/../.." && pwd)
# shellcheck source=tests/containers/checks.sh
. "$root/tests/containers/checks.sh"
trap 'rm -rf "$scratch"' EXIT
unset RUSTC_WRAPPER ROCKSDB_FROM_SOURCE ROCKSDB_FLAGS
export XDG_CACHE_HOME="$scratch/a cache"
mkdir -p "$scratch"/librocksdb-sys/{bin,deploy,src,rocksdb/{cache,db}}
cd "$scratch/librocksdb-sys"
PATH=$PWD/bin:$PATH
cp "$root"/deploy/rocksdb{,-conda} deploy/
printf '[package]\nname = "librocksdb-sys"\nversion = "0.1.0+1.2.3"\nedition = "2024"\n' > Cargo.toml
touch src/lib.rs build_version.cc
cargo generate-lockfile --offline --quiet
printf '%s\n' cache/hot.cc db/cold.cc utilities/backup/missing.cc > rocksdb_lib_sources.txt
echo 'int hot;' > rocksdb/cache/hot.cc
echo 'int cold;' > rocksdb/db/cold.cc

# stub FILE: writes standard input as a program.
stub() { { echo '#!/bin/sh' && cat; } > "$1" && chmod +x "$1"; }

# takes KIND: a command gets the library of conda-forge, or a compiled one.
takes() {
    local directory kind=compiled
    directory=$(deploy/rocksdb --run printenv ROCKSDB_LIB_DIR 2> "$scratch/messages") || return
    [[ $directory != *conda-forge* ]] || kind=conda-forge
    [ $kind = "$1" ] && [ -f "$directory/librocksdb.a" ] && [ "$(deploy/rocksdb --dir)" = "$directory" ]
}
has_said() { grep -qF -- "$1" "$scratch/messages"; }

stub bin/micromamba <<< 'exit 1'
check "after a client has failed, RocksDB is compiled" takes compiled
check "and the user learns why" has_said "is not usable here"
check "the attempt has left nothing" test -z "$(find "$XDG_CACHE_HOME" -name '*conda*')"

stub deploy/rocksdb-conda << 'END'
[ "$2" = 1.2.3 ] && mkdir -p "$4" && touch "$4/librocksdb.a"
END
check "a compiled library in the cache wins" takes compiled
rm -r "$XDG_CACHE_HOME"
check "an empty cache gets conda-forge's build of the same version" takes conda-forge
check "which is announced" has_said ROCKSDB_FROM_SOURCE=1
ROCKSDB_FROM_SOURCE=1 check "a variable opts out" takes compiled
ROCKSDB_FLAGS=-g check "and so do flags" takes compiled
check "neither changes the library of later builds" takes conda-forge
check "which is not downloaded again" test ! -s "$scratch/messages"
