#!/usr/bin/env bash
# Builds every file of a release into one folder. The same commit, tools and base image give identical files.
# docs/internals/releasing.md has the steps before and after it.
set -euo pipefail
export LC_ALL=C.UTF-8 TZ=UTC npm_config_{audit,fund,update_notifier}=false npm_config_loglevel=error
umask 022
source=$(cd "$(dirname "$0")/.." && pwd)
# The oldest C library that docs/guides/install.md promises.
glibc=2.34

usage() {
  cat <<'END'
usage: deploy/release.sh [OPTION]...
  --out DIR     output directory, which must be new or empty [default: dist]
  --arch NAME   amd64 or arm64; repeat it for both [default: this machine's]
  --base IMAGE  base of the images, as `buildah pull` takes it [default: docker.io/library/debian:bookworm-slim]
Honours CARGO_HOME, CARGO_TARGET_DIR, DEBFULLNAME and DEBEMAIL.
END
}

fail() {
  echo "release.sh: $*" >&2
  exit 1
}

# manifest_value FILE KEY...: prints a value of a TOML or JSON file.
manifest_value() {
  python3 - "$@" <<'END'
import json, pathlib, sys, tomllib

path = pathlib.Path(sys.argv[1])
value = (json if path.suffix == ".json" else tomllib).loads(path.read_text())
for key in sys.argv[2:]:
    value = value[key]
print(value)
END
}

require_programs() {
  local program missing=()
  for program; do command -v "$program" >/dev/null || missing+=("$program"); done
  [ ${#missing[@]} = 0 ] || fail "missing programs: ${missing[*]}; install the tools in docs/internals/releasing.md"
}

check_tree() {
  local changes
  changes=$(git status --porcelain --untracked-files=normal)
  [ -z "$changes" ] || fail "the tree has uncommitted changes; commit or remove them:"$'\n'"$changes"
  [ "$(git rev-parse HEAD)" = "$commit" ] || fail "the commit changed during the build; run the release again"
}

# A version names one commit. A commit without a tag may be built, to rehearse its release.
check_tags() {
  local tag tagged
  for tag in $(git tag --points-at HEAD --list 'v[0-9]*' '[0-9]*'); do
    [ "$tag" = "v$version" ] || fail "the tag $tag differs from the version $version; use the tag v$version, or change the version"
  done
  if tagged=$(git rev-parse --quiet --verify "refs/tags/v$version^{commit}") && [ "$tagged" != "$commit" ]; then
    fail "the tag v$version names another commit; check out that tag, or raise the version"
  fi
}

expect_version() {
  [ "$2" = "$version" ] || fail "$1 has the version $2; change it to the workspace's, $version"
}

check_versions() {
  local file key
  for file in clients/typescript/package.json bindings/npm/package.json; do
    expect_version "$file" "$(manifest_value "$file" version)"
  done
  file=clients/python/pyproject.toml
  expect_version "$file" "$(manifest_value "$file" project version)"
  for key in version appVersion; do
    expect_version deploy/helm/Chart.yaml "$(sed -n "s/^$key: //p" deploy/helm/Chart.yaml | tr -d '"')"
  done
  grep -q "^## ${version//./\\.} " CHANGELOG.md || fail "CHANGELOG.md has no section for $version; add one"
}

check_tools() {
  local arch
  require_programs buildah cargo dpkg-deb helm jq node npm readelf rustc tsort
  python3 -c 'import ensurepip' 2>/dev/null || fail "Python cannot create a virtual environment; install python3-venv"
  if [ ${#architectures[@]} = 0 ]; then architectures=("$(dpkg --print-architecture)"); fi
  for arch in "${architectures[@]}"; do deploy/build.sh --arch "$arch" --check; done
  bindings/cargo-wasm.sh --check
}

# The images have a store of their own, so that no cached layer enters them. vfs also works inside a container.
buildah_in_work() {
  buildah --root "$work/images" --runroot "$work/run" --storage-driver vfs "$@"
}

pull_base() {
  local image
  image=$(buildah_in_work pull --quiet --arch "$1" "$base") || fail "cannot pull $base for $1; check the registry, or pass --base"
  [ "$(buildah_in_work inspect --type image --format '{{.OCIv1.Architecture}}' "$image")" = "$1" ] ||
    fail "$base has no image for $1; pass another --base"
  buildah_in_work tag "$image" "localhost/base:$1"
}

pack_chart() {
  helm package "$work/source/deploy/helm" --destination "$files" >/dev/null
}

pack_python() (
  cd "$work/source/clients/python"
  python3 -m venv "$work/venv"
  "$work/venv/bin/pip" install --quiet --disable-pip-version-check --constraint requirements-dev.txt flit-core
  "$work/venv/bin/python" -B -c 'import sys, flit_core.buildapi as api; api.build_sdist(sys.argv[1]); api.build_wheel(sys.argv[1])' "$files"
)

pack_npm() (
  cd "$work/source/$1"
  npm ci --include=dev --ignore-scripts >/dev/null
  npm pack --ignore-scripts=false --pack-destination "$files"
)

# Packs the crates that are published, and lists each in crates.txt after those that it requires.
pack_crates() {
  local crates
  # A dependency without a version is for tests only, and cargo leaves it out of the package.
  cargo metadata --locked --no-deps --format-version 1 | jq --raw-output '
    .packages[] | select(.publish != []) | .name as $crate
    | $crate, (.dependencies[] | select(.path and .req != "*") | .name) | "\(.) \($crate)"
  ' | sort -u | tsort >"$files/crates.txt"
  mapfile -t crates <"$files/crates.txt"
  # Online, cargo would update the index again for each crate.
  cargo fetch --quiet --locked
  cargo package --quiet --locked --offline --no-verify --target-dir "$work/crates" "${crates[@]/#/--package=}"
  cp "$work"/crates/package/*.crate "$files"
}

# pack_image ARCH NAME [OPTION...]: writes an archive that `docker load` and `podman load` read.
pack_image() {
  local image=localhost/$2:$version archive=$files/image-$2-$version-$1.tar
  buildah_in_work build --quiet --pull-never --isolation chroot --timestamp "$SOURCE_DATE_EPOCH" --arch "$1" \
    --build-arg "BASE=localhost/base:$1" --build-arg "TARGETARCH=$1" \
    --label "org.opencontainers.image.version=$version" --label "org.opencontainers.image.revision=$commit" \
    --file deploy/Containerfile --tag "$image" "${@:3}" "$work/$1" >/dev/null
  buildah_in_work push --quiet "$image" "docker-archive:$archive"
  gzip -n "$archive"
}

pack_programs() {
  deploy/build.sh --arch "$1" --version "$version" --max-glibc "$glibc" --out "$work/$1" >/dev/null
  pack_image "$1" quorate
  pack_image "$1" quorate-node --target node
  pack_image "$1" quorate-wallet-server --target wallet-server
  rm "$work/$1/SHA256SUMS"
  mv "$work/$1"/* "$files"
}

step() {
  echo "-- $1 (at ${SECONDS}s)" >&2
  "${@:2}" >&2
}

clean_up() {
  # Without root, some files of the images belong to subordinate user ids.
  if [ -d "$work/images" ]; then buildah_in_work rmi --all --force >/dev/null || true; fi
  rm -rf "$work"
}

out=dist base=docker.io/library/debian:bookworm-slim architectures=()
while [ $# -gt 0 ]; do
  case $1 in
  --out | --arch | --base) [ -n "${2:-}" ] || fail "$1 needs a value" ;;&
  --out) out=$2 ;;
  --arch) [[ " ${architectures[*]} " == *" $2 "* ]] || architectures+=("$2") ;;
  --base) base=$2 ;;
  --help) usage && exit ;;
  *) usage >&2 && exit 2 ;;
  esac
  shift 2
done
out=$(realpath -m "$out")
[ ! -e "$out" ] || [ -z "$(ls -A "$out")" ] || fail "$out is not empty; remove it, or pass another --out"
# The steps run in different folders.
for variable in CARGO_HOME CARGO_TARGET_DIR; do
  if [ -n "${!variable:-}" ]; then export "$variable=$(realpath -m "${!variable}")"; fi
done
# These would change the programs without changing the commit.
unset "${!AWS_LC_SYS_@}" "${!CARGO_PROFILE_@}" CARGO_ENCODED_RUSTFLAGS CARGO_INCREMENTAL RUSTFLAGS

cd "$source"
require_programs git python3
python3 -c 'import tomllib' 2>/dev/null || fail "Python is too old; install version 3.11 or later"
commit=$(git rev-parse HEAD) || fail "$source is not a git repository; clone the repository"
version=$(manifest_value Cargo.toml workspace package version)
check_tree
check_tags
check_versions
check_tools
mkdir -p "$out"

SOURCE_DATE_EPOCH=$(git log -1 --format=%ct)
export SOURCE_DATE_EPOCH
work=$(mktemp -d)
trap clean_up EXIT
files=$work/files
mkdir "$files" "$work/source"
# Packages are made from a copy, which has no leftovers of earlier builds, and the commit's file modes and times.
# Rust compiles in the checkout, where cargo finds its earlier builds.
git -c tar.umask=022 archive HEAD | tar -x -C "$work/source"
printf '#!/usr/bin/env bash\nexec %q "$@"\n' "$source/bindings/build-wasm.sh" >"$work/source/bindings/build-wasm.sh"

# The steps that compile come last, so that the others fail early.
for arch in "${architectures[@]}"; do step "base image for $arch" pull_base "$arch"; done
step "chart" pack_chart
step "crates" pack_crates
step "Python client" pack_python
step "TypeScript client" pack_npm clients/typescript
step "wallet package" pack_npm bindings/npm
for arch in "${architectures[@]}"; do step "programs and images for $arch" pack_programs "$arch"; done
check_tree

(cd "$files" && sha256sum -- *) >"$work/SHA256SUMS"
mv "$files"/* "$work/SHA256SUMS" "$out"
cat "$out/SHA256SUMS"
