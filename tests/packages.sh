#!/usr/bin/env bash
# Tests the NuGet packages from a user's project: their contents, and that TorchSharp survives the garbage collections of Dpwa's threads
# after each way of building it.
#
#   bash tests/packages.sh [SECONDS]    the time for which three workers train and evaluate; 60 by default
set -euo pipefail
cd "$(dirname "$0")/.."
repository=$PWD work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
unset CI
export NUGET_FALLBACK_PACKAGES=${NUGET_PACKAGES:-$HOME/.nuget/packages} NUGET_PACKAGES=$work/packages
mkdir -p "$NUGET_FALLBACK_PACKAGES" "$work/dpwa"
fail() { echo "FAILED: $*" >&2; exit 1; }

# Source Link takes its address from the clone's origin.
tar -c --exclude={bin,obj,node_modules} src python/src .editorconfig global.json Directory.* ./*.{md,txt} | tar -x -C "$work/dpwa"
cd "$work/dpwa"
git init -q && git remote add origin https://github.com/example/dpwa && git add .
git -c user.name=test -c user.email=test@example.com commit -qm test
dotnet pack -c Release -v quiet src

dotnet new console -o ../Soak --no-restore > /dev/null
cd ../Soak
dotnet new nugetconfig > /dev/null
dotnet nuget add source "$work/dpwa/artifacts/packages" --name dpwa --configfile nuget.config > /dev/null
"$repository/tests/block.sh" docs/tutorials/quickstart-dotnet.md xml packageSourceMapping | sed -i '/<\/packageSources>/r /dev/stdin' nuget.config
dotnet add package Dpwa.TorchSharp --version '*' > /dev/null
dotnet add package libtorch-cpu-linux-x64 --version 2.10.0 > /dev/null
dotnet tool install --tool-path ../tools Dpwa.Cli > /dev/null

echo "== Contents"
grep -q 'dotnet add package' "$NUGET_PACKAGES"/dpwa.torchsharp/*/README.md || fail "the package has no README for .NET"
cp "$repository/tests/packages/Symbols.cs" Program.cs
dotnet run -c Release -- "$NUGET_PACKAGES"/dpwa*/*/lib/*/*.dll

# A young generation of 256 kB brings a collection every few seconds instead of every few minutes.
train() { DOTNET_GCgen0size=40000 DOTNET_GCgen0MaxBudget=40000 ../tools/dpwa run --workers 3 -- "$@" 2>&1 | tee log | tail -n 25; }
unprotected='TorchSharp.dll is not protected'
cp "$repository/tests/packages/Soak.cs" Program.cs
for way in build 'publish --no-build' 'publish -r linux-x64 --self-contained false -p:PublishSingleFile=true' publish; do
  echo "== dotnet $way"
  rm -rf out
  dotnet $way -c Release -o out | grep 'Dpwa: ' || fail "the build does not mention its change"
  [ "$way" != build ] || dotnet build -c Release -v quiet > /dev/null
  train out/Soak "$([ "$way" = publish ] && echo "${1-60}" || echo 0)"
  ! grep "$unprotected" log || fail "the program has the original TorchSharp.dll"
done

echo "== DpwaKeepAlive=false"
dotnet build -c Release -v quiet -o out -p:DpwaKeepAlive=false
train out/Soak 0 || echo "It has crashed, as it may."
grep -q "$unprotected" log || fail "the workers do not warn"
