#!/usr/bin/env bash
# Checks what deploy/release.sh refuses, in a repository that has only the files that it reads first. No compiler is on its PATH.
set -euo pipefail
cd "$(dirname "$0")/../.."
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
version=$(sed -n 's/^version = "\(.*\)"/\1/p' Cargo.toml)
packages=({clients/typescript,bindings/npm}/package.json clients/python/pyproject.toml deploy/helm/Chart.yaml)

mkdir "$work"/{bin,repository}
for program in bash dirname git grep ls realpath sed tr; do ln -s "$(command -v "$program")" "$work/bin"; done
ln -s "$(python3 -c 'import sys; print(sys.executable)')" "$work/bin/python3"
cp --parents deploy/release.sh Cargo.toml CHANGELOG.md "${packages[@]}" "$work/repository"
cd "$work/repository"
export GIT_CONFIG_GLOBAL=/dev/null GIT_{AUTHOR,COMMITTER}_NAME=CI GIT_{AUTHOR,COMMITTER}_EMAIL=ci@example.com

commit() {
  git add --all
  git commit --quiet --allow-empty --message "A change"
}

# refuses MESSAGE [OPTION...]: the release must fail with this message, and write nothing. Then restores the first commit.
refuses() {
  local output
  if output=$(PATH=$work/bin deploy/release.sh "${@:2}" 2>&1) || [[ $output != *"$1"* ]] || [ -e dist ]; then
    echo "expected a refusal with \"$1\", but got: $output" >&2
    exit 1
  fi
  git tag --list | xargs --no-run-if-empty git tag --delete >/dev/null
  git reset --quiet --hard "$first"
  git clean --quiet --force
}

git init --quiet
commit
first=$(git rev-parse HEAD)

# The tools are checked last, so these two pass every other check.
refuses "missing programs: buildah cargo"
git tag --annotate --message "A release" "v$version"
refuses "missing programs: buildah cargo"

echo >>Cargo.toml
refuses "uncommitted changes"
touch untracked
refuses "uncommitted changes"

git tag v9.9.9
refuses "the tag v9.9.9 differs from the version $version"
git tag "v$version" && commit
refuses "the tag v$version names another commit"

for file in "${packages[@]}"; do
  sed -i "/[vV]ersion/s/$version/9.9.9/" "$file" && commit
  refuses "$file has the version 9.9.9"
done
: >CHANGELOG.md && commit
refuses "CHANGELOG.md has no section for $version"

refuses "is not empty" --out "$work"
refuses "--arch needs a value" --arch
echo "a release needs a clean tree, one version and its tools"
