#!/usr/bin/env bash
# Builds a Debian package and a tarball from one file tree, with their SBOM and checksums. The same commit, toolchain and binaries give
# identical output.
set -euo pipefail
export LC_ALL=C.UTF-8 TZ=UTC
umask 022
source=$(cd "$(dirname "$0")/.." && pwd)

usage() {
  cat <<'END'
usage: deploy/build.sh [OPTION]...
  --out DIR           output directory [default: dist]
  --arch NAME         amd64 or arm64 [default: that of --binary, or this machine's]
  --binary FILE       package this quorate binary and the quorate-node next to it, built together from these sources
  --node-binary FILE  with --binary: package this quorate-node instead, built by itself with --cfg quorate_node_only
  --wallet-binary FILE
                      with --binary: also package this quorate-wallet-server, which is otherwise left out
  --native FILE       a quorate binary for this machine, which generates manual pages and completions when cross-building
  --version TEXT      [default: the binary's version and the commit time]
  --max-glibc VERSION fail if a program needs a newer GNU C library
  --fast              compress quickly, for tests
  --compile PROGRAM   only compile quorate, quorate-node or quorate-wallet-server, and print its path
  --check             only check that the compilers for the architecture are installed
Honours SOURCE_DATE_EPOCH, DEBFULLNAME and DEBEMAIL.
END
}

fail() {
  echo "build.sh: $*" >&2
  exit 1
}

out=dist arch='' binary='' node_binary='' wallet_binary='' native='' version='' max_glibc='' compile='' check=false deb_compression=(-Zxz -z6) gzip_level=-9
while [ $# -gt 0 ]; do
  case $1 in
  --out | --arch | --binary | --node-binary | --wallet-binary | --native | --version | --max-glibc | --compile)
    [ -n "${2:-}" ] || fail "$1 needs a value"
    option=${1#--}
    printf -v "${option/-/_}" %s "$2"
    shift
    ;;
  --fast) deb_compression=(-Zgzip -z1) gzip_level=-1 ;;
  --check) check=true ;;
  --help) usage && exit ;;
  *) usage >&2 && exit 2 ;;
  esac
  shift
done
for program in dpkg-deb readelf python3 cargo; do
  command -v $program >/dev/null || fail "$program is missing: install dpkg, binutils, python3 and Rust"
done
public_cas=(/usr/share/ca-certificates/mozilla/*.crt)
[ -n "$compile" ] || [ -f "${public_cas[0]}" ] || fail "Mozilla's CA certificates are missing: install Debian's ca-certificates"

gnu_type() {
  case $1 in
  amd64) echo x86_64-linux-gnu ;;
  arm64) echo aarch64-linux-gnu ;;
  *) fail "unsupported architecture $1: use amd64 or arm64" ;;
  esac
}

arch_of() {
  case $(readelf --file-header "$1" 2>/dev/null | grep Machine:) in
  *X86-64) echo amd64 ;;
  *AArch64) echo arm64 ;;
  *) fail "$1 is not an amd64 or arm64 binary" ;;
  esac
}

check_compilers() {
  local gnu triple
  gnu=$(gnu_type "$1") || exit
  triple=${gnu/-/-unknown-}
  command -v "$gnu-gcc" >/dev/null || fail "$gnu-gcc is missing: install gcc-${gnu/_/-}"
  [ -d "$(rustc --print target-libdir --target "$triple")" ] || fail "Rust's library for $1 is missing: rustup target add $triple"
}

# Builds the binary $2 for the architecture $1 and prints its path. Local paths are remapped.
compile() {
  local gnu triple flags selection=(--bin "$2") folder=${CARGO_TARGET_DIR:-$source/target} home=${CARGO_HOME:-$HOME/.cargo}
  check_compilers "$1"
  gnu=$(gnu_type "$1")
  triple=${gnu/-/-unknown-}
  # The node has other flags, so in one folder each build would invalidate the other.
  if [ "$2" = quorate-node ]; then folder+=/node; fi
  folder=$(realpath -m "$folder")
  flags="--remap-path-prefix=$home=/cargo"$'\x1f'"--remap-path-prefix=$folder=/target"
  # These flags replace those of .cargo/config.toml.
  if [[ $triple == x86_64-* ]]; then flags+=$'\x1f--cfg\x1fcurve25519_dalek_backend="avx512"'; fi
  # The node is built by itself, so that it gets none of the CLI's features and no code that only other programs run.
  if [ "$2" = quorate-node ]; then
    selection+=(--package quorate-node-cli)
    flags+=$'\x1f--cfg\x1fquorate_node_only'
  fi
  if [ "$2" = quorate-wallet-server ]; then selection+=(--package quorate-wallet-server-cli); fi
  cd "$source"
  # The allocator's C code contains its build date. Cargo tracks the variable, so the commit's time would rebuild most crates after every commit.
  # Released programs keep the entropy source that .cargo/config.toml leaves out.
  SOURCE_DATE_EPOCH=0 AWS_LC_SYS_NO_JITTER_ENTROPY=0 CARGO_ENCODED_RUSTFLAGS=$flags \
    CFLAGS="-ffile-prefix-map=$home=/cargo -ffile-prefix-map=$folder=/target" \
    cargo build --release --locked "${selection[@]}" --target "$triple" --target-dir "$folder" \
    --config "target.$triple.linker='$gnu-gcc'" >&2 || exit
  echo "$folder/$triple/release/$2"
}

# Prints the library dependencies like dpkg-shlibdeps, without needing the target architecture's libraries.
libraries() {
  local library glibc more=''
  for library in $(readelf --dynamic "$@" | sed -n 's/.*(NEEDED).*\[\(.*\)\]/\1/p'); do
    case $library in
    libc.so.6 | libm.so.6 | libdl.so.2 | libpthread.so.0 | librt.so.1 | ld-linux-*) ;;
    libgcc_s.so.1) more=", libgcc-s1 (>= $(newest GCC "$@"))" ;;
    *) fail "a binary needs $library, whose Debian package is unknown" ;;
    esac
  done
  glibc=$(newest GLIBC "$@") || fail "$1 is not linked with the GNU C library"
  echo "libc6 (>= $glibc)$more"
}

newest() {
  readelf --version-info "${@:2}" | grep -oP "Name: $1_\K[0-9.]+" | sort -V | tail -1 | sed 's/^\(.*\..*\)\.0$/\1/'
}

# Copies the tracked files, or outside a git repository all but npm's, to the same paths below $1.
copy() {
  local to=$1
  shift
  mkdir -p "$to"
  (cd "$source" && { git ls-files -z -- "$@" 2>/dev/null || find "$@" -name node_modules -prune -o -type f -print0; } |
    xargs -0 cp --parents -t "$to")
}

# Writes the SBOM and the licence notices for the binaries in the tree $1.
describe_components() {
  local doc=$1/share/doc/quorate std
  python3 "$source/deploy/sbom.py" --target "${gnu/-/-unknown-}" --version "$version" --time "$SOURCE_DATE_EPOCH" --bin "$1/bin" \
    --node-build "$node_build" --sbom "$doc/sbom.cdx.json" --notices "$doc/THIRD-PARTY-NOTICES"
  std=$(cd "$source" && rustc --print sysroot)/share/doc/rust/COPYRIGHT-library.html
  if [ -f "$std" ]; then
    cp "$std" "$doc/rust-std-copyright.html"
  else
    echo "build.sh: warning: $std is missing, so the notices of the standard library's own dependencies are left out" >&2
  fi
}

# Formats text as the continuation lines of a Debian control field.
continuation() { sed 's/^$/./; s/^/ /' "$1"; }

# Builds the tree that is installed below /usr or /usr/local.
make_tree() {
  local share=$1/share file
  local configs=(signer-node/node.full.toml coordinator/coordinator.full.toml chain-services/{relayer/relayer,watcher/watcher}.full.toml)
  mkdir -p "$1/bin" "$share"/{bash-completion/completions,zsh/site-functions,fish/vendor_completions.d,quorate/examples}
  "$gnu-strip" --remove-section=.comment --remove-section=.note -o "$1/bin/quorate" "$binary"
  "$gnu-strip" --remove-section=.comment --remove-section=.note -o "$1/bin/quorate-node" "$node_binary"
  install -D -m 644 -t "$1/lib/systemd/system" "$source"/deploy/systemd/*.service
  if [ -n "$wallet_binary" ]; then
    "$gnu-strip" --remove-section=.comment --remove-section=.note -o "$1/bin/quorate-wallet-server" "$wallet_binary"
  else
    rm "$1/lib/systemd/system/quorate-wallet-server@.service"
  fi
  install -D -m 644 "$source/deploy/systemd/sysusers.conf" "$1/lib/sysusers.d/quorate.conf"
  install -D -m 644 "$source/deploy/systemd/udev.rules" "$1/lib/udev/rules.d/60-quorate.rules"
  install -D -m 644 -t "$share/quorate/drop-ins" "$source"/deploy/systemd/drop-ins/*.conf
  install -D -m 755 -t "$share/quorate/kms" "$source"/deploy/kms/*.sh
  cp "${configs[@]/#/$source/}" "$share/quorate/examples"
  # The manual links to the annotated configurations at their paths in the repository.
  copy "$share/doc/quorate" README.md SECURITY.md CHANGELOG.md docs examples "${configs[@]}"
  describe_components "$1"
  install -D -m 644 -t "$share/quorate/ops/nginx" "$source"/deploy/nginx/*.conf
  # Operators' Prometheus configurations refer to these installed paths.
  install -D -m 644 -t "$share/quorate/ops/prometheus" "$source"/deploy/prometheus/*.yml
  install -D -m 644 -t "$share/quorate/ops/grafana" "$source"/deploy/grafana/*.json
  "$native" setup completion bash >"$share/bash-completion/completions/quorate"
  "$native" setup completion zsh >"$share/zsh/site-functions/_quorate"
  "$native" setup completion fish >"$share/fish/vendor_completions.d/quorate.fish"
  "$native" setup manual --out "$share/man/man1" >/dev/null
  gzip -9n "$share"/man/man1/*.1
  find "$1" -type f -exec chmod 644 {} +
  chmod 755 "$1"/bin/*
  while IFS= read -r -d '' file; do
    if [ "$(head -c2 "$file" | tr -d '\0')" = '#!' ]; then chmod 755 "$file"; fi
  done < <(find "$share/doc" "$share/quorate" -type f \( -name '*.sh' -o -name '*.py' \) -print0)
}

make_tarball() {
  cp -al "$work/tree" "$work/local"
  sed -i 's|/usr/|/usr/local/|' "$work"/local/lib/systemd/system/*.service
  install -m 644 -t "$work/local/share/doc/quorate" "$source"/LICENSE-*
  # For the images. This machine's own bundle could also have private CAs.
  awk 1 "${public_cas[@]}" >"$work/local/share/quorate/ca-certificates.crt"
  install -m 644 /usr/share/doc/ca-certificates/copyright "$work/local/share/doc/quorate/ca-certificates-copyright"
  # No directory entries, so that existing directories keep their owners and modes.
  (cd "$work/local" && find . -type f -printf '%P\0' | sort -z |
    tar --create --null --files-from=- --format=gnu --owner=0 --group=0 --numeric-owner --mtime="@$SOURCE_DATE_EPOCH" |
    gzip -n "$gzip_level") >"$1"
}

make_deb() {
  local root=$work/deb debian=$source/deploy/debian control needs
  local doc=$root/usr/share/doc/quorate
  mkdir -p "$root"/{DEBIAN,etc/quorate,var/lib/quorate}
  mv "$work/tree" "$root/usr"
  mv "$root"/usr/share/zsh/{site-functions,vendor-completions}
  install -D -m 644 "$debian/needrestart.conf" "$root/etc/needrestart/conf.d/quorate.conf"
  # Minimal systems install no other file of this folder, so it repeats the notices.
  {
    cat "$debian/copyright"
    continuation "$source/LICENSE-MIT"
    printf '\nLicense: third-party\n'
    continuation "$doc/THIRD-PARTY-NOTICES"
  } >"$doc/copyright"
  gzip -9n <"$doc/CHANGELOG.md" >"$doc/NEWS.gz"
  rm "$doc/CHANGELOG.md"
  printf 'quorate (%s) unstable; urgency=medium\n\n  * See NEWS.gz for the changes.\n\n -- %s  %s\n' \
    "$version" "$maintainer" "$(date -R -d "@$SOURCE_DATE_EPOCH")" | gzip -9n >"$doc/changelog.gz"
  install -m 755 -t "$root/DEBIAN" "$debian"/{postinst,prerm,postrm}
  echo /etc/needrestart/conf.d/quorate.conf >"$root/DEBIAN/conffiles"
  (cd "$root" && find usr -type f -print0 | sort -z | xargs -0 md5sum) >"$root/DEBIAN/md5sums"
  needs=$(libraries "$binary" "$node_binary" ${wallet_binary:+"$wallet_binary"})
  control=$(<"$debian/control")
  control=${control/@VERSION@/"$version"}
  control=${control/@ARCHITECTURE@/"$arch"}
  control=${control/@LIBRARIES@/"$needs"}
  # Uses file sizes, because block counts differ between file systems.
  control=${control/@SIZE@/"$(find "$root"/{etc,usr,var} -printf '%y %s\n' | awk '{ k += $1 == "f" ? int(($2 + 1023) / 1024) : 1 } END { print k }')"}
  printf '%s\n' "${control/@MAINTAINER@/"$maintainer"}" >"$root/DEBIAN/control"
  find "$root" -exec touch -h -d "@$SOURCE_DATE_EPOCH" {} +
  dpkg-deb --root-owner-group "${deb_compression[@]}" --build "$root" "$1" >/dev/null
}

here=$(dpkg --print-architecture)
if $check; then
  check_compilers "${arch:-$here}"
  check_compilers "$here"
  exit
fi
if [ -n "$compile" ]; then
  compile "${arch:-$here}" "$compile"
  exit
fi
if [ -z "${SOURCE_DATE_EPOCH:-}" ]; then
  SOURCE_DATE_EPOCH=$(git -C "$source" log -1 --format=%ct 2>/dev/null) || fail "not a git repository: set SOURCE_DATE_EPOCH"
fi
export SOURCE_DATE_EPOCH
if [ -n "$binary" ]; then
  found=$(arch_of "$binary")
  [ "${arch:=$found}" = "$found" ] || fail "$binary is for $found, not for $arch"
else
  [ -z "$node_binary$wallet_binary" ] || fail "--node-binary and --wallet-binary need --binary"
  arch=${arch:-$here}
  binary=$(compile "$arch" quorate)
  node_binary=$(compile "$arch" quorate-node)
  wallet_binary=$(compile "$arch" quorate-wallet-server)
fi
node_build=separate
if [ -z "$node_binary" ]; then
  node_build=joint node_binary=$(dirname "$binary")/quorate-node
  [ -f "$node_binary" ] || fail "$node_binary is missing: cargo build --release --bin quorate --bin quorate-node"
fi
for program in "$node_binary" ${wallet_binary:+"$wallet_binary"}; do
  [ "$(arch_of "$program")" = "$arch" ] || fail "$program is not a binary for $arch"
done
if [ -n "$max_glibc" ]; then
  needed=$(newest GLIBC "$binary" "$node_binary" ${wallet_binary:+"$wallet_binary"})
  dpkg --compare-versions "$needed" le "$max_glibc" || fail "the programs need glibc $needed, above $max_glibc: build on an older system"
fi
gnu=$(gnu_type "$arch")
command -v "$gnu-strip" >/dev/null || fail "$gnu-strip is missing: install binutils-${gnu/_/-}"
if [ "$arch" = "$here" ]; then native=${native:-$binary}; elif [ -z "$native" ]; then native=$(compile "$here" quorate); fi
native=$(realpath "$native")

# So that a later commit is an upgrade.
if [ -z "$version" ]; then version=$("$native" --version | cut -d' ' -f2)+$(date -d "@$SOURCE_DATE_EPOCH" +%Y%m%d%H%M%S); fi
[[ $version =~ ^[0-9][A-Za-z0-9.+~]*$ ]] || fail "a version begins with a digit, and has only letters, digits and . + ~"
maintainer="${DEBFULLNAME:-Quorate maintainers} <${DEBEMAIL:-maintainers@quorate.example}>"

work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
tarball=quorate-$version-linux-$arch.tar.gz deb=quorate_${version}_$arch.deb sbom=quorate-$version-linux-$arch.cdx.json
make_tree "$work/tree"
cp "$work/tree/share/doc/quorate/sbom.cdx.json" "$work/$sbom"
make_tarball "$work/$tarball"
make_deb "$work/$deb"
mkdir -p "$out"
mv "$work/$tarball" "$work/$deb" "$work/$sbom" "$out"
# Includes this version's files for other architectures.
(cd "$out" && sha256sum "quorate_${version}_"*.deb "quorate-$version-linux-"*.{tar.gz,cdx.json} | tee SHA256SUMS)
