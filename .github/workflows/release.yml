# Builds the files of a release for a tag, tests them on both architectures, and attaches them to a draft.
# docs/internals/releasing.md has the steps that a maintainer takes before and after.
name: Release

on:
  push:
    tags: ["v[0-9]*"]

permissions:
  contents: read

defaults:
  run:
    shell: bash

jobs:
  build:
    runs-on: ubuntu-24.04
    timeout-minutes: 240
    container:
      # The programs need a C library at least as new as this image's.
      image: rust:1.100-bookworm
      # For buildah.
      options: --privileged --init
    env:
      DEBFULLNAME: ${{ vars.DEBFULLNAME }}
      DEBEMAIL: ${{ vars.DEBEMAIL }}
      BASE_IMAGE: ${{ vars.BASE_IMAGE }}
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - run: git config --global --add safe.directory "$GITHUB_WORKSPACE"
      - uses: mamba-org/setup-micromamba@v2
        with:
          micromamba-binary-path: /usr/local/bin/micromamba
          init-shell: none
      - name: Install the tools
        run: |
          apt-get update
          apt-get install --yes --no-install-recommends buildah gcc-aarch64-linux-gnu jq libc6-dev-arm64-cross python3-venv
          rustup target add aarch64-unknown-linux-gnu wasm32-unknown-unknown
          micromamba create --yes --prefix /opt/tools --channel conda-forge kubernetes-helm=4 nodejs=26
      - run: PATH=$PATH:/opt/tools/bin deploy/release.sh --arch amd64 --arch arm64 ${BASE_IMAGE:+--base "$BASE_IMAGE"}
      - uses: actions/upload-artifact@v6
        with:
          name: dist
          path: dist
          compression-level: 0

  test:
    needs: [build]
    strategy:
      matrix:
        runner: [ubuntu-24.04, ubuntu-24.04-arm]
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 20
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - uses: actions/setup-node@v6
        with:
          node-version: 26
      - uses: actions/setup-python@v6
        with:
          python-version: "3.11"
      - uses: actions/download-artifact@v7
        with:
          name: dist
          path: dist
      - run: tests/deploy/release.sh dist

  draft:
    needs: [test]
    runs-on: ubuntu-24.04
    timeout-minutes: 20
    permissions:
      contents: write
    env:
      GH_REPO: ${{ github.repository }}
      GH_TOKEN: ${{ github.token }}
    steps:
      - uses: actions/download-artifact@v7
        with:
          name: dist
          path: dist
      - run: gh release create "$GITHUB_REF_NAME" dist/* --draft --verify-tag --title "Quorate ${GITHUB_REF_NAME#v}" --notes "See CHANGELOG.md."
