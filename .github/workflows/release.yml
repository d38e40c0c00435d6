# Builds the packages for Linux and macOS and the image from a tag, and attaches them to a draft
# release. docs/dev/releasing.md has the steps before and after.
name: Release

on:
  push:
    tags: ["v*"]

permissions:
  contents: read

defaults:
  run:
    shell: bash

env:
  QUARRY_COMMIT: ${{ github.sha }}

jobs:
  version:
    runs-on: ubuntu-24.04
    timeout-minutes: 5
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - name: Check that the tag names the version of Cargo.toml
        run: |
          version=$(sed -n '0,/^version = /s/^version = "\(.*\)"/\1/p' Cargo.toml)
          if [ "$GITHUB_REF_NAME" != "v$version" ]; then
            echo "::error::the tag is $GITHUB_REF_NAME, but Cargo.toml requires v$version"
            exit 1
          fi

  packages:
    needs: version
    strategy:
      matrix:
        runner: [ubuntu-24.04, ubuntu-24.04-arm, macos-15]
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 90
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - name: Build the packages, and run a lab and the notebook from the wheel
        run: make test-wheel
      - name: Install and run the Debian package
        if: runner.os == 'Linux'
        run: |
          sudo dpkg --install target/dist/*.deb
          test "$(quarry --version)" = "quarry ${GITHUB_REF_NAME#v} (${QUARRY_COMMIT:0:7})"
          quarry network run double-spend --out /tmp/results
      - uses: actions/upload-artifact@v6
        with:
          name: packages-${{ matrix.runner }}
          path: |
            target/dist/*.tar.gz
            target/dist/*.deb
            target/dist/*.whl
          if-no-files-found: error

  image:
    needs: version
    strategy:
      matrix:
        runner: [ubuntu-24.04, ubuntu-24.04-arm]
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 90
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - run: docker build --tag quarry --build-arg QUARRY_COMMIT .
      - name: Run the image
        run: |
          test "$(docker run --rm quarry --version)" = "quarry ${GITHUB_REF_NAME#v} (${QUARRY_COMMIT:0:7})"
          docker run --rm quarry network run double-spend --out results
      - name: Save the image
        run: |
          version=${GITHUB_REF_NAME#v}
          docker tag quarry "quarry:$version"
          docker save quarry:latest "quarry:$version" | gzip > "quarry-image-$version-$(uname -m).tar.gz"
      - uses: actions/upload-artifact@v6
        with:
          name: image-${{ matrix.runner }}
          path: quarry-image-*.tar.gz
          if-no-files-found: error

  # Only this job can write, and it runs nothing from the repository.
  draft:
    needs: [packages, image]
    runs-on: ubuntu-24.04
    timeout-minutes: 15
    permissions:
      contents: write
    steps:
      - uses: actions/download-artifact@v7
        with:
          merge-multiple: true
      - name: Create the draft release
        env:
          GH_TOKEN: ${{ github.token }}
          GH_REPO: ${{ github.repository }}
        run: |
          sha256sum quarry* > SHA256SUMS
          gh release create "$GITHUB_REF_NAME" quarry* SHA256SUMS --draft --verify-tag \
            --title "Quarry ${GITHUB_REF_NAME#v}" --notes "Built from commit $QUARRY_COMMIT."
