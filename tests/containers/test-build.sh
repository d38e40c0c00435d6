#!/usr/bin/env bash
# Checks on two small crates what Cargo compiles with and without tests/rustc-wrapper. tests/containers.rs runs this.
set -euo pipefail

root=$(cd "$(dirname "$0")/../.." && pwd)
# shellcheck source=tests/containers/checks.sh
. "$root/tests/containers/checks.sh"
trap 'rm -rf "$scratch"' EXIT
unset RUSTC_WRAPPER QUARRY_TEST_WRAPPER
mkdir -p "$scratch/a checkout"/{src,core/src}
cd "$scratch/a checkout"
export CARGO_TARGET_DIR=$PWD/target

manifest() { printf '[package]\nname = "%s"\nedition = "2024"\n' "$1"; }
manifest quarry-core > core/Cargo.toml
{ manifest quarry && printf '[workspace]\n[dependencies]\nquarry-core.path = "core"\n'; } > Cargo.toml
echo 'pub fn run() {}' > core/src/lib.rs
echo 'fn main() { quarry_core::run() }' > src/main.rs

release() { cargo build --release --offline --color never; }
checksum=old
for_tests() { QUARRY_TEST_WRAPPER=$checksum RUSTC_WRAPPER=$root/tests/rustc-wrapper release; }
# compiles CRATES BUILD
compiles() { quietly "$2" && [ "$(awk '$1 == "Compiling" { print $2 }' "$scratch/output" | xargs)" = "$1" ]; }

check "a first test build compiles both crates" compiles "quarry-core quarry" for_tests
check "a second one compiles nothing" compiles "" for_tests
checksum=new
check "a changed wrapper compiles both again" compiles "quarry-core quarry" for_tests
check "a release reuses neither crate" compiles "quarry-core quarry" release
check "a test build reuses the release" compiles "" for_tests
check "and leaves it intact" compiles "" release
echo >> src/main.rs
check "a test build compiles only what has changed" compiles quarry for_tests
check "a release compiles only that again" compiles quarry release
echo error >> src/main.rs
check "an error of the compiler fails the build" fails_with "could not compile" for_tests
