#!/usr/bin/env bash
# Builds what a release consists of, for this system, into artifacts/release. It publishes nothing.
#
#   bash release/build.sh                   all parts
#   bash release/build.sh wheel packages    some of: wheel, archive, sdist, packages, image, site, notes
#
# The version is that in Directory.Build.props if the commit has its tag, and otherwise one that sorts below it. The wheel needs a C compiler
# and Python's module build. The archive has the wheel's command. The image needs Linux, the wheel, and podman or docker. PYTHON names the
# interpreter, BASE_IMAGE the base, and RELEASE_DIR another folder for the results.
set -euo pipefail
cd "$(dirname "$0")/.."
out=${RELEASE_DIR:-artifacts/release}
python=${PYTHON:-python3}

fail() { echo "$*" >&2; exit 2; }

release=$(sed -n 's:.*<Version>\(.*\)</Version>.*:\1:p' Directory.Build.props)
tags=$(git tag --points-at HEAD --list 'v*')
if [ -z "$tags" ]; then
  version=$release-dev.$(git log -1 --format=%ct) heading=Unreleased
elif grep -qxF "v$release" <<< "$tags"; then
  version=$release heading=$release
else
  fail "This commit has the tag $tags, but Directory.Build.props has the version $release. Change one of them."
fi

# With hatchling at hand, the build needs no package index.
build_python() {
  local options=()
  if "$python" -c 'import hatchling' 2> /dev/null; then options=(--no-isolation); fi
  "$python" -m build ${options[@]+"${options[@]}"} "$1" --outdir "$out/python" python
}

wheel() { rm -f "$out"/python/*.whl; build_python --wheel; }

archive() {
  compgen -G "$out/python/*.whl" > /dev/null || fail "The archive needs the wheel. Build it first."
  rm -rf "$out/archives"
  "$python" release/archive.py "$out"/python/*.whl "$version" "$out/archives"
}

sdist() { rm -f "$out"/python/*.tar.gz; build_python --sdist; }

packages() { rm -rf "$out/nuget"; dotnet pack -c Release src -v quiet --nologo -p:Version="$version" --output "$out/nuget"; }

image() {
  local tool
  tool=$(command -v podman || command -v docker) || fail "The image needs podman or docker."
  compgen -G "$out/python/*linux*.whl" > /dev/null || fail "The image needs the wheel for Linux. Build it first."
  rm -f "$out/image.tar"
  "$tool" build --file release/Dockerfile ${BASE_IMAGE:+--build-arg BASE_IMAGE="$BASE_IMAGE"} --build-arg VERSION="$version" \
    --tag "localhost/dpwa:$version" "$out/python"
  "$tool" save --output "$out/image.tar" "localhost/dpwa:$version"
}

site() {
  rm -rf artifacts/site "$out/site"
  bash docs/site/build.sh
  cp -r artifacts/site "$out/site"
}

notes() {
  awk -v heading="## [$heading]" '/^## /{ inside = index($0, heading) == 1; next } inside' CHANGELOG.md > "$out/notes.md"
  [ -s "$out/notes.md" ] || fail "CHANGELOG.md has no section '## [$heading]'."
}

[ $# -gt 0 ] || set -- notes wheel archive sdist packages image site
for part; do
  case $part in wheel | archive | sdist | packages | image | site | notes) ;; *) fail "There is no part '$part'. See the top of $0." ;; esac
done
mkdir -p "$out"
for part; do
  echo "== $part of Dpwa $version"
  "$part"
done
