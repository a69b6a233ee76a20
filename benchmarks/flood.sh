#!/usr/bin/env bash
# Measures the cost of a connection flood. Two workers exchange continuously over TCP while another process holds 1,000 connections
# open to each of them, in three modes:
#   silent    sends nothing
#   drip      sends one byte per second
#   renewed   sends nothing, but opens as many connections per second as one core can
# A connection that a worker closes or rejects is reopened within a second, or within --renew-ms (50) in the mode renewed.
#
# Prints a Markdown table. Fails if a flood
#   - slows exchanges by more than --slower percent (20), or --renewed-slower percent (100) in the mode renewed. Each flood is
#     compared with the quiet phase just before it, and the median of these ratios counts.
#   - causes more failed steps than occur in the quiet phases.
#   - increases a worker's memory by more than --memory-mb (50) over its value before the first flood.
#
#   bash benchmarks/flood.sh                                             5 rounds with models of 1 and 45 MB; ten minutes
#   bash benchmarks/flood.sh --rounds 1 --seconds 6 --parameters 250000  less than a minute
#
# The flooding process runs on the same machine at the lowest priority. On a machine with two cores, it still takes CPU time from
# the workers.
set -euo pipefail
cd "$(dirname "$0")/.."
rounds=5 seconds=10 connections=1000 parameters="250000 11250000" slower=20 renewed_slower=100 memory_mb=50 max_connections="" renew_ms=50 pause=0 port=26400 out=artifacts/flood
while [ $# -gt 0 ]; do
  case $1 in
    --rounds) rounds=$2 ;;
    --seconds) seconds=$2 ;;                    # per phase; the first two seconds do not count
    --connections) connections=$2 ;;            # to each worker
    --parameters) parameters=$2 ;;              # the model's float32 values, or a list of such numbers
    --slower) slower=$2 ;;
    --renewed-slower) renewed_slower=$2 ;;
    --memory-mb) memory_mb=$2 ;;
    --max-connections) max_connections=$2 ;;    # for the configuration; default: not set, so 256
    --renew-ms) renew_ms=$2 ;;
    --pause) pause=$2 ;;                        # idle milliseconds per step; exchanges then cost only blocked time
    --port) port=$2 ;;
    --out) out=$2 ;;
    *) sed -n '2,/^set/p' "$0" | sed '$d' >&2; exit 2 ;;
  esac
  shift 2
done
mkdir -p "$out"
dotnet build -c Release -v quiet --nologo tests/Dpwa.TestWorker >&2
worker=(dotnet tests/Dpwa.TestWorker/bin/Release/net10.0/Dpwa.TestWorker.dll)
pids=()
trap 'kill "${pids[@]}" 2> /dev/null || true; wait' EXIT
# Each connection takes a file descriptor on both sides.
ulimit -n "$(ulimit -Hn)"

{ printf 'workers:\n'; for i in 1 2; do echo "  - {name: w$i, host: 127.0.0.1, port: $((port + i))}"; done
  echo "transport: tcp"; [ -z "$max_connections" ] || echo "max_connections: $max_connections"; } > "$out/dpwa.yaml"

# phase NAME: runs one phase and appends "size name from to" to $out/phases.
phase() {
  local name=$1 flood="" from how=$1 renewal=1000
  if [ "$name" = renewed ]; then how=silent renewal=$renew_ms; fi
  if [ "$name" != quiet ]; then
    nice -n 19 "${worker[@]}" flood "$how" "$connections" "$renewal" "127.0.0.1:$((port + 1))" "127.0.0.1:$((port + 2))" > "$out/flood-$size-$name.log" &
    flood=$!; pids+=("$flood")
  fi
  from=$(($(date +%s) + 3))
  sleep "$seconds"
  echo "$size $name $from $(date +%s)" >> "$out/phases"
  if [ -n "$flood" ]; then kill "$flood"; wait "$flood" 2> /dev/null || true; fi
}

: > "$out/phases"
for size in $parameters; do
  for i in 1 2; do DPWA_NAME=w$i DPWA_CONFIG="$out/dpwa.yaml" "${worker[@]}" mix "$size" "$pause" quiet > "$out/w$i-$size.log" & pids+=($!); workers[i]=$!; done
  # Give the JIT compiler time to finish.
  sleep 5
  for round in $(seq "$rounds"); do for flood in silent drip renewed; do phase quiet; phase $flood; done; done
  phase quiet
  kill "${workers[@]}"; wait "${workers[@]}" || { tail -n 3 "$out"/w?-"$size".log >&2; exit 1; }
done

python3 - "$out" "$slower" "$renewed_slower" "$memory_mb" "$connections" <<'PYTHON'
import re, statistics as st, sys
out, slower, renewed_slower, bound_mb, connections = sys.argv[1], *map(float, sys.argv[2:5]), sys.argv[5]
phases = [(int(size), name, int(first), int(last)) for size, name, first, last in (line.split() for line in open(f"{out}/phases"))]

def samples(size, first, last):
    """Yields both workers' log lines in this time range, as dictionaries."""
    for w in (1, 2):
        for line in open(f"{out}/w{w}-{size}.log"):
            words = line.split()
            if words[0] == "at" and first <= int(words[1]) <= last:
                yield dict(zip(words[6:20:2], map(float, words[7:20:2])))

def figures(phase):
    lines = list(samples(phase[0], *phase[2:]))
    took = [l["median_ms"] for l in lines if l["averaged"]]
    if not took:
        sys.exit(f"No exchange succeeded during the phase {phase}.")
    total = lambda name: sum(l[name] for l in lines)
    return dict(ms=st.median(took), worst=max(l["worst_ms"] for l in lines), averaged=total("averaged"), failed=total("failed"),
                rss=max(l["rss_kb"] for l in lines), heap=max(l["heap_kb"] for l in lines), threads=max(l["threads"] for l in lines))

failures = []
print(f"| model, MB | connections | exchange, ms | longest, ms | slowdown, % | steps that averaged | failed | memory of a worker (VmRSS), MB | managed heap, MB | threads | connections opened in the last phase |")
print("|---|---|---|---|---|---|---|---|---|---|---|")
for size in dict.fromkeys(p[0] for p in phases):
    mine = [(p[1], figures(p)) for p in phases if p[0] == size]
    quiet = [f for name, f in mine if name == "quiet"]
    for name in ("quiet", "silent", "drip", "renewed"):
        these = [f for n, f in mine if n == name]
        m = lambda key: st.median(f[key] for f in these)
        row = [f"{size * 4 / 1e6:g}", {"quiet": "none", "silent": f"{connections} silent", "drip": f"{connections}, a byte a second", "renewed": f"{connections} silent, renewed at once"}[name], f"{m('ms'):.2f}", f"{max(f['worst'] for f in these):.0f}"]
        longer, opened = "–", "–"
        if name != "quiet":
            longer = 100 * (st.median(f["ms"] / before["ms"] for (_, before), (n, f) in zip(mine, mine[1:]) if n == name) - 1)
            opened = sum(int(l.split()[-1]) for l in [*open(f"{out}/flood-{size}-{name}.log")][-2:])
            failed = sum(f["failed"] for f in these) / len(these) - sum(f["failed"] for f in quiet) / len(quiet)
            grown = max(f["rss"] for f in these) - max(f["rss"] for f in quiet[:1])
            allowed = renewed_slower if name == "renewed" else slower
            if longer > allowed: failures.append(f"{row[0]} MB, {row[1]}: an exchange takes {longer:.0f} % longer; the limit is {allowed:g} %")
            if failed > 0: failures.append(f"{row[0]} MB, {row[1]}: {failed:.1f} more steps fail per phase than without a flood")
            if grown > 1e3 * bound_mb: failures.append(f"{row[0]} MB, {row[1]}: a worker uses {grown / 1e3:.0f} MB more memory; the limit is {bound_mb:g} MB")
            longer = f"{longer:+.1f}"
        print("| " + " | ".join([*row, longer, f"{sum(f['averaged'] for f in these):.0f}", f"{sum(f['failed'] for f in these):.0f}", f"{max(f['rss'] for f in these) / 1e3:.0f}",
                                 f"{max(f['heap'] for f in these) / 1e3:.0f}", f"{max(f['threads'] for f in these):.0f}", f"{opened}"]) + " |")
print()
if failures:
    sys.exit("\n".join(failures))
print(f"Passed: exchanges slowed down by at most {slower:g} % ({renewed_slower:g} % in the mode renewed), no additional steps failed,",
      f"and no worker's memory grew by more than {bound_mb:g} MB.")
PYTHON
