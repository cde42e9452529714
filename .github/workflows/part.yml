# Runs one part of CI. A build is passed on to the parts that need it as an artifact.
name: Part

on:
  workflow_call:
    inputs:
      part:
        type: string
        required: true
      is-build:
        type: boolean
        default: false
      minutes:
        type: number
        default: 45

permissions:
  contents: read

jobs:
  run:
    runs-on: ubuntu-latest
    timeout-minutes: ${{ inputs.minutes }}
    container:
      # The recorded API releases are in the rustdoc format of this compiler.
      image: rust:1.100-bookworm
      # The package test boots systemd in a nested container.
      options: --privileged --init
    defaults:
      run:
        shell: bash
    env:
      PART: ${{ inputs.part }}
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - run: git config --global --add safe.directory "$GITHUB_WORKSPACE"
      - run: rustup component add clippy rustfmt
      - run: rustup target add wasm32-unknown-unknown
      # For Lean, Kotlin, Kubernetes, Vault and Node.js, which the parts take from conda-forge.
      - uses: mamba-org/setup-micromamba@v2
        with:
          micromamba-binary-path: /usr/local/bin/micromamba
          init-shell: none
      - name: Date the sources before any build, which cargo would otherwise repeat
        run: git ls-files -z | xargs -0 touch --no-dereference --date "$(git log -1 --format=%cI)"
      - id: part
        run: echo "needs=$(sed -n 's/^# Needs. //p' ".ci/parts/$PART" | tr ' ' ,)" >>"$GITHUB_OUTPUT"
      - if: steps.part.outputs.needs != ''
        uses: actions/download-artifact@v7
        with:
          pattern: "{${{ steps.part.outputs.needs }},}"
          path: target/artifacts
          merge-multiple: true
      - if: steps.part.outputs.needs != ''
        run: for archive in target/artifacts/*.tar; do tar -xf "$archive" && rm "$archive"; done
      - run: .ci/run "$PART"
      # An archive keeps the files' times and modes, which an artifact loses.
      - if: inputs.is-build
        run: git ls-files -z --others --ignored --exclude-standard --directory | tar -cf "/tmp/$PART.tar" --format=posix --null -T -
      - if: inputs.is-build
        uses: actions/upload-artifact@v6
        with:
          name: ${{ inputs.part }}
          path: /tmp/${{ inputs.part }}.tar
          compression-level: 1
          retention-days: 1
