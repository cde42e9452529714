# shellcheck shell=bash
# Builds the native library, the test server and the generator, unless QUORATE_NATIVE_BUILD names a folder that has them.
# Sets `build` to that folder and `library` to the library's path.
bindings=$(cd "$(dirname "${BASH_SOURCE[0]}")/.." && pwd)

if [ -n "${QUORATE_NATIVE_BUILD:-}" ]; then
  build=$(cd "$QUORATE_NATIVE_BUILD" && pwd)
else
  build=$bindings/target/debug
  (
    cd "$bindings" || exit
    cargo build --locked --target-dir target
    cargo build --locked --target-dir target --package binding-tools --features native --bin generate-native
  )
fi

library=$(find "$build/" -maxdepth 1 -name 'libquorate_device.so' -o -name 'libquorate_device.dylib')
if [ -z "$library" ] || [ ! -x "$build/generate-native" ]; then
  echo "$build lacks the library or generate-native; unset QUORATE_NATIVE_BUILD to build them" >&2
  exit 1
fi

# generate LANGUAGE FOLDER: the folder is relative to bindings, where the generator finds device/uniffi.toml.
generate() (
  cd "$bindings" && "$build/generate-native" generate --language "$1" --no-format --metadata-no-deps --out-dir "$2" "$library"
)
