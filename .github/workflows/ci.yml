# One job for each script in .ci/parts. The first tier runs on every change, and every part nightly and on request.
# The jobs for macOS and Windows are not parts, because parts need Linux. Nor is `advisories`, whose result depends on the day.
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
  static:
    uses: ./.github/workflows/part.yml
    with: { part: static }

  build:
    uses: ./.github/workflows/part.yml
    with: { part: build, is-build: true }

  tests:
    needs: [build]
    uses: ./.github/workflows/part.yml
    with: { part: tests }

  demo:
    needs: [build]
    uses: ./.github/workflows/part.yml
    with: { part: demo }

  manual:
    needs: [build]
    uses: ./.github/workflows/part.yml
    with: { part: manual }

  macos:
    runs-on: macos-latest
    timeout-minutes: 60
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - run: rustup toolchain install 1.100 --profile minimal --no-self-update
      - run: cargo +1.100 test --locked -p quorate-core -p quorate-core-tests
      - run: cargo +1.100 build --locked -p quorate
      - run: target/debug/quorate --version

  windows:
    runs-on: windows-latest
    timeout-minutes: 60
    steps:
      # Tests compare files byte for byte.
      - run: git config --global core.autocrlf false
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - run: rustup toolchain install 1.100 --profile minimal --no-self-update
      # The examples use the module `io`, which needs Unix.
      - run: cargo +1.100 test --locked -p quorate-core -p quorate-core-tests --lib --test protocols

  advisories:
    if: github.event_name == 'schedule' || github.event_name == 'workflow_dispatch'
    runs-on: ubuntu-latest
    timeout-minutes: 30
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - run: cargo install --locked --debug cargo-deny
      - run: cargo deny --locked check advisories
      - run: cargo deny --locked --manifest-path bindings/device/Cargo.toml check advisories

  api:
    if: github.event_name == 'schedule' || github.event_name == 'workflow_dispatch'
    uses: ./.github/workflows/part.yml
    with: { part: api }

  benches:
    if: github.event_name == 'schedule' || github.event_name == 'workflow_dispatch'
    needs: [build]
    uses: ./.github/workflows/part.yml
    with: { part: benches }

  bindings:
    needs: [build, wasm]
    uses: ./.github/workflows/part.yml
    with: { part: bindings }

  browser:
    if: github.event_name == 'schedule' || github.event_name == 'workflow_dispatch'
    needs: [build]
    uses: ./.github/workflows/part.yml
    with: { part: browser }

  chains:
    if: github.event_name == 'schedule' || github.event_name == 'workflow_dispatch'
    needs: [build]
    uses: ./.github/workflows/part.yml
    with: { part: chains }

  constant-time:
    if: github.event_name == 'schedule' || github.event_name == 'workflow_dispatch'
    uses: ./.github/workflows/part.yml
    with: { part: constant-time }

  containers:
    if: github.event_name == 'schedule' || github.event_name == 'workflow_dispatch'
    needs: [build]
    uses: ./.github/workflows/part.yml
    with: { part: containers }

  deploy:
    needs: [release, node]
    uses: ./.github/workflows/part.yml
    with: { part: deploy }

  dist:
    needs: [release, node]
    uses: ./.github/workflows/part.yml
    with: { part: dist, minutes: 120 }

  full-size:
    if: github.event_name == 'schedule' || github.event_name == 'workflow_dispatch'
    needs: [build]
    uses: ./.github/workflows/part.yml
    with: { part: full-size, minutes: 90 }

  fuzz:
    if: github.event_name == 'schedule' || github.event_name == 'workflow_dispatch'
    needs: [build]
    uses: ./.github/workflows/part.yml
    with: { part: fuzz }

  hardhat:
    if: github.event_name == 'schedule' || github.event_name == 'workflow_dispatch'
    needs: [build]
    uses: ./.github/workflows/part.yml
    with: { part: hardhat }

  interop:
    if: github.event_name == 'schedule' || github.event_name == 'workflow_dispatch'
    needs: [build]
    uses: ./.github/workflows/part.yml
    with: { part: interop }

  kms:
    if: github.event_name == 'schedule' || github.event_name == 'workflow_dispatch'
    needs: [build]
    uses: ./.github/workflows/part.yml
    with: { part: kms }

  knots:
    if: github.event_name == 'schedule' || github.event_name == 'workflow_dispatch'
    needs: [build]
    uses: ./.github/workflows/part.yml
    with: { part: knots }

  mutants:
    if: github.event_name == 'schedule' || github.event_name == 'workflow_dispatch'
    needs: [build]
    uses: ./.github/workflows/part.yml
    with: { part: mutants }

  native-bindings:
    if: github.event_name == 'schedule' || github.event_name == 'workflow_dispatch'
    needs: [build]
    uses: ./.github/workflows/part.yml
    with: { part: native-bindings }

  node:
    if: github.event_name == 'schedule' || github.event_name == 'workflow_dispatch'
    uses: ./.github/workflows/part.yml
    with: { part: node, is-build: true }

  packages:
    if: github.event_name == 'schedule' || github.event_name == 'workflow_dispatch'
    needs: [build]
    uses: ./.github/workflows/part.yml
    with: { part: packages }

  proofs:
    if: github.event_name == 'schedule' || github.event_name == 'workflow_dispatch'
    needs: [build]
    uses: ./.github/workflows/part.yml
    with: { part: proofs }

  readme:
    if: github.event_name == 'schedule' || github.event_name == 'workflow_dispatch'
    uses: ./.github/workflows/part.yml
    with: { part: readme }

  release:
    if: github.event_name == 'schedule' || github.event_name == 'workflow_dispatch'
    uses: ./.github/workflows/part.yml
    with: { part: release, is-build: true, minutes: 90 }

  slow-1:
    if: github.event_name == 'schedule' || github.event_name == 'workflow_dispatch'
    needs: [build]
    uses: ./.github/workflows/part.yml
    with: { part: slow-1 }

  slow-2:
    if: github.event_name == 'schedule' || github.event_name == 'workflow_dispatch'
    needs: [build]
    uses: ./.github/workflows/part.yml
    with: { part: slow-2 }

  slow-3:
    if: github.event_name == 'schedule' || github.event_name == 'workflow_dispatch'
    needs: [build]
    uses: ./.github/workflows/part.yml
    with: { part: slow-3 }

  system:
    if: github.event_name == 'schedule' || github.event_name == 'workflow_dispatch'
    needs: [build]
    uses: ./.github/workflows/part.yml
    with: { part: system }

  system-node:
    needs: [release, node]
    uses: ./.github/workflows/part.yml
    with: { part: system-node }

  vectors:
    if: github.event_name == 'schedule' || github.event_name == 'workflow_dispatch'
    needs: [build]
    uses: ./.github/workflows/part.yml
    with: { part: vectors }

  wasm:
    if: github.event_name == 'schedule' || github.event_name == 'workflow_dispatch'
    uses: ./.github/workflows/part.yml
    with: { part: wasm, is-build: true }
