#!/usr/bin/env bash
# Tries what release/build.sh has built, as a new user would, in an empty folder.
#
#   bash release/check.sh wheel       installs the wheel, and runs the program of docs/tutorials/quickstart-pytorch.md without .NET on the PATH.
#                                     PYTHON must have PyTorch and pip.
#   bash release/check.sh installed   runs the same program with the Dpwa that PYTHON already has
#   bash release/check.sh archive     unpacks the archive, and runs a relay and its clients with neither Python nor .NET on the PATH
#   bash release/check.sh packages    builds the program of docs/tutorials/quickstart-dotnet.md in a new project, from the packages
set -euo pipefail
root=$(cd "$(dirname "$0")/.." && pwd)
out=${RELEASE_DIR:-$root/artifacts/release}
work=$(mktemp -d)
relay=
trap '[ -z "$relay" ] || { kill "$relay"; wait; }; rm -rf "$work"' EXIT
mkdir "$work/project"
cd "$work/project"

wheel() {
  "${PYTHON:-python3}" -m pip install --quiet --no-index --no-deps --target site "$out"/python/*.whl
  PYTHONPATH=site installed
}

installed() {
  local python; python=$(command -v "${PYTHON:-python3}")
  bash "$root/tests/block.sh" docs/tutorials/quickstart-pytorch.md python dpwa.join > train.py
  env -u DOTNET_ROOT PATH="$(dirname "$python")" "$python" -m dpwa run --workers 2 -- "$python" train.py 2>&1 | tee train.log
  test -s model.pt
  # The final model must contain the work of both workers, and both must report the same accuracy of at least 90 %.
  grep -qE 'w1 [1-9][0-9]? %, w2 [1-9][0-9]? %' train.log
  [ "$(grep -oE 'Test accuracy: 9[0-9.]+' train.log | uniq -c | awk '{ print $1 }')" = 2 ]
}

archive() {
  case $(echo "$out"/archives/*) in
    *.zip) unzip -q "$out"/archives/*.zip ;;
    *) tar -xzf "$out"/archives/*.tar.gz ;;
  esac
  mv dpwa-* unpacked
  test -s unpacked/LICENSE.txt
  local dpwa=(env -u DOTNET_ROOT PATH="$PWD/unpacked/bin" XDG_DATA_HOME="$PWD/data" dpwa) port=$((20000 + RANDOM % 10000))
  "${dpwa[@]}" token --workers 2 "127.0.0.1:$port" > token.txt
  touch relay.log
  (ulimit -Sn 512; exec "${dpwa[@]}" relay token.txt --keep runs) > relay.log 2>&1 &
  relay=$!
  until grep -q listens relay.log; do kill -0 "$relay" || { cat relay.log; exit 1; }; sleep 0.2; done

  # Unlike .NET's usual runtime, the compiled one does not raise the limit on open files, so the relay must.
  if [ -d /proc/self ]; then awk '/open files/ { exit $4 <= 512 }' "/proc/$relay/limits"; fi

  # Both commands fail, because no worker has joined. They can only know that from the relay.
  { "${dpwa[@]}" status token.txt 2>&1 || true; } | grep 'No worker .* is running'
  { "${dpwa[@]}" pull token.txt model.safetensors 2>&1 || true; } | grep 'has no model yet'
}

packages() {
  export NUGET_PACKAGES=$work/cache
  local libtorch; libtorch=$(grep -m1 -oE 'libtorch-cpu-linux-x64 --version [0-9.]+' "$root/docs/tutorials/quickstart-dotnet.md")
  dotnet new console --name MyTraining --output .
  dotnet new nugetconfig
  dotnet nuget add source "$out/nuget" --name dpwa --configfile nuget.config
  bash "$root/tests/block.sh" docs/tutorials/quickstart-dotnet.md xml packageSourceMapping | sed -i '/<\/packageSources>/r /dev/stdin' nuget.config
  dotnet add package Dpwa.TorchSharp --version '*-*'
  # shellcheck disable=SC2086
  dotnet add package $libtorch
  dotnet tool install Dpwa.Cli --prerelease --tool-path tools
  bash "$root/tests/block.sh" docs/tutorials/quickstart-dotnet.md csharp DpwaTraining > Program.cs
  dotnet build -c Release -o out -v quiet
  tools/dpwa run --workers 2 -- dotnet out/MyTraining.dll 2
  test -s model.dat
}

case ${1-} in
  wheel | installed | archive | packages) "$1" ;;
  *) echo "Name what to check: wheel, installed, archive or packages." >&2; exit 2 ;;
esac
echo "The check '$1' has passed."
