#!/usr/bin/env bash
# Fuzzes the code that reads untrusted input: network sessions, one-way messages, configuration files, checkpoints, tokens and
# worker lists.
#
#   bash tests/fuzz.sh [SECONDS] [SEED] [TARGET...]    default: 60 seconds in total, seed 1, all targets
#
# The fuzzer is coverage-guided, using a copy of the library that SharpFuzz instruments. The sequence of inputs depends only on the seed.
# Failing inputs are minimized and saved in tests/corpus, where FuzzTests replays them.
set -uo pipefail
cd "$(dirname "$0")/.."
project=tests/Dpwa.Fuzz
built=$project/bin/Release/net10.0
# CI has already built everything.
if [ -z "${CI:-}" ] || [ ! -f "$built/Dpwa.Fuzz.dll" ]; then
  dotnet build "$project" -c Release -v quiet -nologo || exit 1
fi
copy=$(mktemp -d)
trap 'rm -rf "$copy"' EXIT
mkdir "$copy/tmp" && cp -r "$built" "$copy/bin"
dotnet "$built/Dpwa.Fuzz.dll" instrument "$copy/bin" || exit 1
# An input of a few kilobytes that takes more than 1 GiB is a finding, and must not bring down the machine.
export TMPDIR=$copy/tmp DOTNET_GCHeapHardLimit=0x40000000
dotnet "$copy/bin/Dpwa.Fuzz.dll" run "${1:-60}" "${2:-1}" "${@:3}"
status=$?
# The process has crashed or hung, and its last input is the cause.
for last in "$copy"/tmp/dpwa-fuzz-last-*; do
  [ "$status" -gt 1 ] && [ -f "$last" ] || continue
  name=${last##*/dpwa-fuzz-last-}
  mkdir -p "tests/corpus/${name%.*}"
  cp "$last" "tests/corpus/${name%.*}/ended-the-process-$(sha256sum < "$last" | cut -c1-8).${name##*.}"
  echo "FOUND: an input crashed or hung the process. It was saved in tests/corpus/${name%.*}"
done
exit "$status"
