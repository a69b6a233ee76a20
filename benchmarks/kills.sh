#!/usr/bin/env bash
# Repeatedly kills a worker with SIGKILL during a transfer, in each of four roles: sending over TCP, receiving over TCP, reading a
# peer's shared memory, and having its own shared memory read. After each kill, the surviving worker must keep training with intact
# parameters and without a timeout, and the two must exchange again after the restart. At the end, the survivor must hold no leases
# for dead processes.
#
# A kill counts as mid-transfer if bytes were in flight (according to /proc/net/tcp) or the reader had started to average.
# Prints a Markdown table. Fails if the other worker does not survive a kill.
#
#   bash benchmarks/kills.sh [CYCLES]       kills per role; the default of 100 takes half an hour
#   bash benchmarks/kills.sh 10             three minutes
#
# This script runs tests/Long/Network/KillTests.cs, which CI runs with 3 cycles. Requires Linux.
set -euo pipefail
cd "$(dirname "$0")/.."
cycles=${1:-100} out=artifacts/kills
# The same survivor faces this many kills; then a new one starts.
at_once=25
mkdir -p "$out"
dotnet build -c Release -v quiet --nologo tests/Long >&2
: > "$out/log"
failed=""
for ((left = cycles; left > 0; left -= at_once)); do
  DPWA_KILL_CYCLES=$((left < at_once ? left : at_once)) dotnet test --project tests/Long -c Release --no-build --output detailed -- --fail-skips on --parallel none \
    --filter-class '*.KillTests' > "$out/run" 2>&1 || failed=yes
  cat "$out/run" >> "$out/log"
done
echo "| killed while | kill -9 | in the middle of a transfer | survived |"
echo "|---|---|---|---|"
sed -nE 's/.*kills: (.*): ([0-9]+) killed, ([0-9]+) in the middle of a transfer, ([0-9]+) survived.*/\1|\2|\3|\4/p' "$out/log" |
  awk -F'|' '{ if (!($1 in killed)) order[++n] = $1; killed[$1] += $2; middle[$1] += $3; survived[$1] += $4 }
    END { for (i = 1; i <= n; i++) { w = order[i]; print "| " w " | " killed[w] " | " middle[w] " | " survived[w] " |" } exit n != 4 }' || failed=yes
[ -z "$failed" ] || { echo "A worker did not survive the kill of its peer. See $out/log" >&2; grep -A 12 '^failed ' "$out/log" | head -60 >&2; exit 1; }
