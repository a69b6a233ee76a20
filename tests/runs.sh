#!/usr/bin/env bash
# Simulates complete runs in virtual time, with unequal speeds and batch sizes, NAT routers, broken connections, and workers that
# crash, are suspended, leave and resume, including during the final merge. Checks the saved weights against the summary, prints
# statistics and every failing seed of each scenario, and verifies that the checks detect known bugs.
#
#   bash tests/runs.sh [SEEDS]        seeds per scenario (expensive ones use fewer); the default of 300 gives over 4,000 runs
set -euo pipefail
cd "$(dirname "$0")/.."
export DPWA_RUN_SEEDS=${1:-300}
exec nice -n 19 dotnet test --project tests/Long -c Release --output detailed -- --filter-class '*.RunSeedTests'
