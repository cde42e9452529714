name: CI

on:
  push:
    branches: [main]
  pull_request:
  schedule:
    - cron: "17 2 * * *"
  workflow_dispatch:

permissions:
  contents: read

jobs:
  ci:
    runs-on: ubuntu-latest
    timeout-minutes: 300
    container:
      # The recorded API releases are in the rustdoc format of this compiler.
      image: rust:1.95-bookworm
      # The package test boots systemd in a nested container.
      options: --privileged --init
    steps:
      - uses: actions/checkout@v4
        with:
          persist-credentials: false
      - run: git config --global --add safe.directory "$GITHUB_WORKSPACE"
      - run: rustup component add clippy rustfmt
      - run: rustup target add wasm32-unknown-unknown
      - name: First tier
        if: github.event_name == 'push' || github.event_name == 'pull_request'
        run: .ci/run
      - name: Both tiers
        if: github.event_name == 'schedule' || github.event_name == 'workflow_dispatch'
        run: .ci/run --full
