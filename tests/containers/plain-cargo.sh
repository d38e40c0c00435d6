#!/usr/bin/env bash
# Checks that plain Cargo finds the library of deploy/rocksdb, and only while it is valid. A stub stands for the crate
# librocksdb-sys. tests/containers.rs runs this.
set -euo pipefail

root=$(cd "$(dirname "$0")/../.." && pwd)
# shellcheck source=tests/containers/checks.sh
. "$root/tests/containers/checks.sh"
trap 'rm -rf "$scratch"' EXIT
unset RUSTC_WRAPPER ROCKSDB_LIB_DIR ROCKSDB_STATIC
export XDG_CACHE_HOME="$scratch/a \"cache\"" CARGO_TARGET_DIR=$scratch/target
cd "$scratch"
mkdir .cargo deploy src
cp "$root"/.cargo/{config,rocksdb}.toml .cargo/
cp "$root/deploy/rocksdb" deploy/

version=$(sed -n 's/^librocksdb-sys = { version = "=\([^"]*\)".*/\1/p' "$root/Cargo.toml")
printf '[package]\nname = "librocksdb-sys"\nversion = "%s"\nedition = "2024"\n' "$version" > Cargo.toml
cat > build.rs << 'END'
fn main() {
    println!("cargo:rerun-if-env-changed=ROCKSDB_LIB_DIR");
    println!("cargo:rustc-env=LINKED={}", std::env::var("ROCKSDB_LIB_DIR").unwrap_or("sources".into()));
}
END
echo 'fn main() { println!(env!("LINKED")); }' > src/main.rs
cargo generate-lockfile --offline --quiet

links() { [ "$(cargo run --offline --quiet)" = "$1" ]; }
fill_cache() {
    cache=$(deploy/rocksdb --dir)
    mkdir -p "$cache" && touch "$cache/librocksdb.a"
}

check "config.toml includes only strings, which a Cargo older than 1.93 can parse" \
    grep -qxE 'include = \[("[^"]+"(, )?)+]' .cargo/config.toml
check "without make, Cargo compiles the sources" links sources
fill_cache
quietly deploy/rocksdb --env
check "a build for one shell changes nothing" links sources
quietly deploy/rocksdb --run cargo build --offline
check "after make, Cargo compiles nothing" prints Fresh cargo build --offline --verbose
check "and links the cached library" links "$cache"
check "make then compiles nothing either" prints Fresh deploy/rocksdb --run cargo build --offline --verbose

rm -r "$XDG_CACHE_HOME"
check "after the cache is deleted, Cargo compiles the sources" links sources
fill_cache
deploy/rocksdb
check "until make has filled it again" links "$cache"
mv "$XDG_CACHE_HOME" moved
XDG_CACHE_HOME=$scratch/moved
deploy/rocksdb
check "make follows a cache that was moved" links "$(deploy/rocksdb --dir)"
sed -i "s/$version/99.0.0/" .cargo/rocksdb.toml Cargo.toml
check "the library of another version is not linked" links sources
