#!/usr/bin/env bash
# Checks the output of deploy/notices, so that a dependency without a licence text is noticed before
# a release. tests/containers.rs runs this.
set -euo pipefail

root=$(cd "$(dirname "$0")/../.." && pwd)
# shellcheck source=tests/containers/checks.sh
. "$root/tests/containers/checks.sh"
trap 'rm -rf "$scratch"' EXIT
notices=$scratch/THIRD-PARTY-NOTICES

# Prints the entry of a crate, and then the texts that it refers to.
notices_of() {
    awk -v crate="$1" '
        /^======== Text/ { in_texts = 1; shown = $3 in wanted }
        !in_texts && /^[^ ]/ { shown = $1 == crate }
        !in_texts && shown && /: text [0-9]+$/ { wanted[$NF] }
        shown' "$notices"
}

# has CRATE TEXT
has() { check "$1 has '$2'" prints "$2" notices_of "$1"; }

check "every crate has a licence" "$root/deploy/notices" "$scratch"
has librocksdb-sys 'Facebook, Inc.'
has librocksdb-sys 'TERMS AND CONDITIONS FOR USE, REPRODUCTION, AND DISTRIBUTION'
has librocksdb-sys 'The LevelDB Authors'
has librocksdb-sys 'BSD 2-Clause License'
has libmimalloc-sys 'Microsoft Corporation, Daan Leijen'
has secp256k1-sys 'Pieter Wuille'
has tokio 'Tokio Contributors'
# This crate has no licence file.
has libp2p-core 'Parity Technologies (UK) Ltd.'
has libp2p-core 'Permission is hereby granted'
check "the GPL, which Quarry does not choose, is left out" \
    test "$(grep -c 'GNU .*GENERAL PUBLIC LICENSE' "$notices")" = 0
check "a crate that only the tests use is left out" test -z "$(notices_of proptest)"
