#!/usr/bin/env bash
# Simulates random clusters with injected faults: connections that break, flip a bit or stall at any byte, and workers that hang,
# crash and restart. Each cluster is determined by a seed, and every failing seed is printed. `.ci/run --full` runs 1,000 seeds.
#
#   bash tests/faults.sh [SEEDS] [FIRST] [METHOD]        default: 20,000 seeds, starting at 1,001, each with a method that it draws
#
set -euo pipefail
cd "$(dirname "$0")/.."
seeds=${1:-20000} first=${2:-1001}
export DPWA_FAULT_METHOD=${3:-}
dotnet build -c Release -v quiet --nologo tests/Long

# A test times out after ten minutes, so the seeds run in batches of 1,000.
for ((done = 0; done < seeds; done += 1000)); do
  DPWA_FAULT_FIRST=$((first + done)) DPWA_FAULT_SEEDS=$((seeds - done < 1000 ? seeds - done : 1000)) \
    nice -n 19 dotnet test --project tests/Long -c Release --no-build --output detailed -- --filter-method '*.SeedTests.*' || status=1
done
exit "${status:-0}"
