#!/usr/bin/env bash
# Simulates random clusters with all kinds of faults, determined by a seed: connections that break, change a bit or fall silent at any
# byte, workers that hang, die and come back. Prints the first seed that fails. CI runs 1,000 seeds in the same way.
#
#   bash tests/faults.sh [SEEDS] [FIRST]        default: 20,000 seeds, starting with 1,001
set -euo pipefail
cd "$(dirname "$0")/.."
seeds=${1:-20000} first=${2:-1001}
dotnet build -c Release -v quiet --nologo tests/Long

# A test may take ten minutes at most, so each one has a thousand seeds.
for ((done = 0; done < seeds; done += 1000)); do
  DPWA_FAULT_FIRST=$((first + done)) DPWA_FAULT_SEEDS=$((seeds - done < 1000 ? seeds - done : 1000)) \
    nice -n 19 dotnet test --project tests/Long -c Release --no-build --output detailed -- --filter-method '*.SeedTests.*'
done
