#!/usr/bin/env bash
# Tests the Kotlin bindings on the JVM. Needs kotlinc, and Debian's libjna-java and libbcprov-java.
set -euo pipefail
# shellcheck source=bindings/kotlin/generate.sh
source "$(dirname "$0")/generate.sh"
cd "$bindings/kotlin"
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
kotlin_lib=$(dirname "$(realpath "$(command -v kotlinc)")")/../lib
classes=/usr/share/java/jna.jar:/usr/share/java/bcprov.jar:$kotlin_lib/kotlin-test.jar
kotlinc -Werror -classpath "$classes" -d "$work/classes" build test
java -classpath "$classes:$kotlin_lib/kotlin-stdlib.jar:$work/classes" -Djna.library.path="$build" \
  WalletTestKt "$build/wallet-test-server" "$work"
