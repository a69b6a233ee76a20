#!/usr/bin/env bash
# Simulates whole runs of real workers in virtual time: unequal speeds and batch sizes, routers, broken connections, and workers that
# crash, sleep, leave and resume, also during the end. Checks the saved weights against the ledger, prints a line of figures for each
# scenario, and checks that known bugs are found.
#
#   bash tests/runs.sh [SEEDS]        SEEDS of each simple scenario, and fewer of costly ones. The default makes over 4,000 runs.
set -euo pipefail
cd "$(dirname "$0")/.."
export DPWA_RUN_SEEDS=${1:-300}
exec nice -n 19 dotnet test --project tests/Long -c Release --output detailed -- --filter-class '*.RunSeedTests'
