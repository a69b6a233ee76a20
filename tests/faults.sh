#!/usr/bin/env bash
# Simulates random clusters with all kinds of faults, determined by a seed: connections that break, change a bit or fall silent at any
# byte, workers that hang, die and come back. Prints the first seed that fails. CI runs 1,000 seeds in the same way.
#
#   bash tests/faults.sh [SEEDS] [FIRST]        default: 20,000 seeds, starting with 1,001
set -euo pipefail
cd "$(dirname "$0")/.."
export DPWA_FAULT_SEEDS=${1:-20000} DPWA_FAULT_FIRST=${2:-1001}
exec nice -n 19 dotnet test --project tests/Long -c Release --output detailed -- --filter-method '*.SeedTests.*'
