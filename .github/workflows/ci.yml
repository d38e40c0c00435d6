# Runs .ci/run, which is the linters and the tests, for every change.
name: CI

on:
  push:
    branches: [main]
  pull_request:

permissions:
  contents: read

concurrency:
  group: ci-${{ github.ref }}
  cancel-in-progress: ${{ github.event_name == 'pull_request' }}

jobs:
  ci:
    runs-on: ubuntu-24.04
    timeout-minutes: 150
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false

      # A newer Clippy has new warnings, which are errors here.
      - name: Select the Rust version of Cargo.toml
        run: |
          version=$(sed -n 's/^rust-version = "\(.*\)"/\1/p' Cargo.toml)
          rustup toolchain install "$version" --profile minimal
          rustup default "$version"

      # deploy/setup takes most linters from conda-forge.
      - name: Install micromamba
        run: |
          "$CONDA/bin/conda" create --quiet --yes --prefix "$RUNNER_TEMP/conda" \
            --override-channels --channel conda-forge micromamba
          sudo ln -s "$RUNNER_TEMP/conda/bin/micromamba" /usr/local/bin/

      - uses: actions/cache@v5
        with:
          path: |
            ~/.cargo/registry
            ~/.cache/quarry/rocksdb-*
            ~/.cache/quarry-ci
          key: ci-${{ hashFiles('**/Cargo.toml', '**/Cargo.lock', 'tests/rustc-wrapper', 'deploy/rocksdb*') }}
          restore-keys: ci-

      # Network namespaces, loop devices and mounts need root.
      - name: Run .ci/run as root
        run: |
          sudo --preserve-env env "PATH=$PATH" "HOME=$HOME" .ci/run
          sudo chown --recursive "$USER" ~/.cargo ~/.cache
