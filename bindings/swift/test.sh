#!/usr/bin/env bash
# Compiles the Swift bindings, and signs with them against the test server. Needs Swift 6 and OpenSSL 3.
# QUORATE_SWIFT_ROOT may name a root file system with Swift, which bubblewrap then runs.
set -euo pipefail
# shellcheck source=bindings/swift/generate.sh
source "$(dirname "$0")/generate.sh"
cd "$bindings/swift"
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT

with_swift() {
  if [ -z "${QUORATE_SWIFT_ROOT:-}" ]; then
    "$@"
  else
    bwrap --bind "$QUORATE_SWIFT_ROOT" / --proc /proc --dev /dev --tmpfs /tmp --unsetenv TMPDIR --setenv HOME /tmp --setenv PATH /usr/bin \
      --ro-bind "$bindings" "$bindings" --ro-bind "$build" "$build" --bind "$work" "$work" "$@"
  fi
}

options=(-swift-version 6 -warnings-as-errors -Xcc -fmodule-map-file=build/QuorateWalletFFI.modulemap)
with_swift swiftc "${options[@]}" -module-name QuorateWallet -emit-module -emit-module-path "$work/" -parse-as-library \
  -emit-object -o "$work/QuorateWallet.o" build/QuorateWallet.swift
with_swift swiftc "${options[@]}" -I "$work" -L "$build" -lquorate_device -Xlinker -rpath -Xlinker "$build" \
  -o "$work/test" test/main.swift "$work/QuorateWallet.o"

exec 3< <(exec "$build/wallet-test-server" "$work" 0)
server=$!
trap 'kill "$server"; rm -rf "$work"' EXIT
read -r _ url _ server_key _ <&3

cd "$work"
with_swift ./test "$url" "$server_key"
openssl pkeyutl -verify -rawin -pubin -keyform DER -inkey key.der -in message -sigfile signature
