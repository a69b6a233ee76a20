#!/usr/bin/env bash
# A soak test with worker failures. Eight workers run under `dpwa run --restart on-failure`, and a random one is killed with SIGKILL
# every 5 seconds. A ninth worker, w9, is never killed, so its memory reveals any leak caused by failing peers. A control run without
# kills comes first. Each worker pulls its parameters toward a different target, so the consensus distance settles at an equilibrium
# between averaging and training.
#
# Prints a Markdown table. The test passes if
#   - all workers are alive at the end, and every pair has averaged within the last --settle seconds (30), which have no kills.
#   - no parameter vector was ever partially updated, non-finite, or outside the range that averaging can produce, and no step was
#     blocked for longer than the exchange deadline (25 s).
#   - w9's private memory (RssAnon, which excludes its peers' shared snapshots) grows by less than --growth percent (10) from the
#     second quarter of the run to the last.
#   - the total memory of all workers also grows by less than --growth percent, from one fifth of the run (minute 2) to the end.
#     Both values are 30-second means over the processes that are running at that time.
#   - the final consensus distance is at most --factor (1.5) times that of the control run.
#
#   bash benchmarks/soak.sh [SECONDS]      default: 600 s with kills and 120 s without; 13 minutes in total
#   bash benchmarks/soak.sh 40 --control 20 --settle 12 --growth 30
#       90 seconds; --growth is higher because new processes are still warming up
#
# A worker that is killed repeatedly is restarted with exponential backoff (1, 2, 4 ... 30 s; see docs/cli.md). The result does not
# depend on the speed of the machine.
set -euo pipefail
cd "$(dirname "$0")/.."
. benchmarks/killing.sh
seconds=600 control=120 every=5 settle=30 parameters=262144 pause=50 transport=auto factor=1.5 growth=10 seed=1 port=26500 out=artifacts/soak
if [ $# -gt 0 ] && [[ $1 =~ ^[0-9]+$ ]]; then seconds=$1; shift; fi
while [ $# -gt 0 ]; do
  case $1 in
    --control) control=$2 ;;           # seconds of the run without kills
    --every) every=$2 ;;               # seconds between kills
    --settle) settle=$2 ;;             # seconds after the last kill
    --parameters) parameters=$2 ;;     # the model's float32 values
    --pause) pause=$2 ;;               # idle milliseconds per step
    --transport) transport=$2 ;;       # auto (here: shared memory), tcp or shared_memory
    --factor) factor=$2 ;;
    --growth) growth=$2 ;;
    --seed) seed=$2 ;;
    --port) port=$2 ;;
    --out) out=$2 ;;
    *) sed -n '2,/^set/p' "$0" | sed '$d' >&2; exit 2 ;;
  esac
  shift 2
done
workers=9
mkdir -p "$out"
dotnet build -c Release -v quiet --nologo src/Dpwa.Cli >&2
dotnet build -c Release -v quiet --nologo tests/Dpwa.TestWorker >&2
{ echo "workers:"; for i in $(seq $workers); do echo "  - {name: w$i, host: 127.0.0.1, port: $((port + i))}"; done; echo "transport: $transport"; echo "seed: $seed"; } > "$out/dpwa.yaml"

# A worker allocates so little that garbage collections are minutes apart, and until then, up to 18 MB of garbage add to
# its memory. A smaller generation 0 (4 MB, in hexadecimal) shows what is really in use.
export DOTNET_GCgen0size=400000
# The runtime compiles a method again after 30 calls, which for the code of failures is after minutes. The C library
# keeps the memory of the compiler, about 2 MB in each of its arenas. Without that, only a leak makes a process grow.
export DOTNET_TieredCompilation=0

worker=(dotnet tests/Dpwa.TestWorker/bin/Release/net10.0/Dpwa.TestWorker.dll mix "$parameters" "$pause" quiet)
start control "${worker[@]}"
sleep "$control"
date +%s > "$out/control.end"
stop

start killed "${worker[@]}"
RANDOM=$seed
sleep 10
date +%s > "$out/killed.begin"
kills=0
for ((at = 10 + every; at <= seconds - settle; at += every)); do
  sleep "$every"
  kill_one && kills=$((kills + 1))
done
# The last worker that was killed may wait half a minute for its restart.
for _ in $(seq 45); do
  alive=0; for i in $(seq $workers); do [ -z "$(process "w$i")" ] || alive=$((alive + 1)); done
  [ "$alive" -lt $workers ] || break
  sleep 1
done
sleep "$settle"
alive=0; for i in $(seq $workers); do [ -z "$(process "w$i")" ] || alive=$((alive + 1)); done
date +%s > "$out/killed.end"
stop

python3 - "$out" $workers "$alive" "$kills" "$settle" "$factor" "$growth" "$seconds" "$every" <<'PYTHON'
import collections, statistics as st, sys
out, workers, alive, kills, settle, factor, growth, seconds, every = sys.argv[1], *map(float, sys.argv[2:])
names = [f"w{i}" for i in range(1, int(workers) + 1)]
failures = []

def read(run):
    """Parses the workers' logs: name -> second -> (lowest, highest, figures, peers)."""
    said = {name: {} for name in names}
    for name in names:
        for line in open(f"{out}/{run}/{name}.log", errors="replace"):
            words = line.split()
            # A kill may have cut a line short.
            if len(words) >= 21 and words[0] == "at" and words[20] == "with":
                said[name][int(words[1])] = float(words[3]), float(words[5]), dict(zip(words[6:20:2], map(float, words[7:20:2]))), set(words[21].split(",")) if len(words) > 21 else set()
    return said

def whole(said):
    for name in names:
        for second, (low, high, figures, _) in said[name].items():
            if not (high - low <= 1e-5 * high and 1 - 1e-5 <= low and high <= workers * (1 + 1e-5)):
                failures.append(f"{name} has torn parameters, or values that cannot come from mixing, at {second}: {low} to {high}")

def distance(said, first, last):
    """V = sum |x - mean|^2 over the workers that run, for each second in which several do."""
    found = []
    for second in range(first, last + 1):
        v = [said[name][second][0] for name in names if second in said[name]]
        if len(v) > 1: found.append((len(v), sum((x - st.mean(v)) ** 2 for x in v)))
    return found

def mean_v(said, first, last): return st.mean(v for _, v in distance(said, first, last))

end = {run: int(open(f"{out}/{run}.end").read()) for run in ("control", "killed")}
begin = int(open(f"{out}/killed.begin").read())
control, killed = read("control"), read("killed")
whole(control); whole(killed)
control_from = min(second for second in control["w9"]) + 10
quiet = end["killed"] - int(settle)
v_control, v_during, v_end = mean_v(control, control_from, end["control"] - 1), mean_v(killed, begin, quiet), mean_v(killed, quiet + 1, end["killed"] - 1)
lasting = [second for second in killed["w9"] if begin <= second < end["killed"]]
quarter = (max(lasting) - min(lasting)) // 4
def memory(key, first, last): return st.mean(killed["w9"][second][2][key] for second in lasting if first <= second <= last) / 1e3
# In the first quarter, the JIT compiler still takes memory.
rss = memory("rss_kb", min(lasting) + quarter, min(lasting) + 2 * quarter), memory("rss_kb", max(lasting) - quarter, max(lasting))
heap = memory("heap_kb", min(lasting), min(lasting) + quarter), memory("heap_kb", max(lasting) - quarter, max(lasting))
threads = max(killed["w9"][second][2]["threads"] for second in lasting)
grown = 100 * (rss[1] / rss[0] - 1)
total = collections.Counter(); held = 0
for said in killed.values():
    for _, _, figures, _ in said.values():
        total["averaged"] += figures["averaged"]; total["failed"] += figures["failed"]; held = max(held, figures["worst_ms"])
missing = [f"{a} with {b}" for a in names for b in names if a != b and not any(b in killed[a][second][3] for second in killed[a] if second > quiet)]

def resident(name, around):
    there = [figures["rss_kb"] / 1e3 for second, (_, _, figures, _) in killed[name].items() if abs(second - around) <= 15]
    return st.mean(there) if there else None

# Ignores workers without data at one of the two times, because they were waiting for their restart.
early, late = begin - 10 + seconds / 5, end["killed"] - 15
each = {name: (resident(name, early), resident(name, late)) for name in names}
both = [pair for pair in each.values() if None not in pair]
together = 100 * (sum(b for _, b in both) / sum(a for a, _ in both) - 1)

print(f"{seconds:g} s, a kill every {every:g} s")
print()
print("| | with kills | without |")
print("|---|---|---|")
print(f"| kill -9 | {kills:.0f} | 0 |")
print(f"| workers alive at the end | {alive:.0f} of {workers:.0f} | |")
print(f"| pairs that averaged in the last {settle:g} s, each direction | {workers * (workers - 1) - len(missing):.0f} of {workers * (workers - 1):.0f} | |")
print(f"| steps that averaged, steps that failed | {total['averaged']:.0f}, {total['failed']:.0f} | |")
print(f"| longest blocked step, ms | {held:.0f} | |")
print(f"| consensus distance V at the end | {v_end:.3g} | {v_control:.3g} |")
print(f"| V during the kills | {v_during:.3g} | |")
print(f"| memory of w9 (RssAnon), MB, second and last quarter | {rss[0]:.1f}, {rss[1]:.1f} ({grown:+.1f} %) | |")
print(f"| managed heap of w9, MB | {heap[0]:.1f}, {heap[1]:.1f} | |")
print(f"| peak threads of w9 | {threads:.0f} | |")
print()
print(f"| RssAnon, MB | {' | '.join(names)} | all, change |")
print("|---|" + "---|" * (len(names) + 1))
for when, index in ((f"after {seconds / 5:g} s", 0), ("at the end", 1)):
    print(f"| {when} | " + " | ".join("–" if pair[index] is None else f"{pair[index]:.1f}" for pair in each.values()) + (" | |" if index == 0 else f" | {together:+.1f} % |"))
print()
if together > growth: failures.append(f"the total memory has grown by {together:.1f} %; the limit is {growth:g} %")
if alive != workers: failures.append(f"only {alive:.0f} of {workers:.0f} workers are alive")
if missing: failures.append(f"these pairs did not average in the last {settle:g} s: {', '.join(missing)}")
if held > 25_000: failures.append(f"a step was blocked for {held:.0f} ms")
if grown > growth: failures.append(f"w9's memory has grown by {grown:.1f} %; the limit is {growth:g} %")
if v_end > factor * v_control: failures.append(f"the consensus distance is {v_end / v_control:.2f} times that without kills; the limit is {factor:g}")
if kills == 0: failures.append("no worker was killed")
if failures: sys.exit("\n".join(failures))
print("Passed: all workers are alive and exchanging, their parameters are intact, and their memory is stable.",
      f"The consensus distance is {v_end / v_control:.2f} times that without kills.")
PYTHON
