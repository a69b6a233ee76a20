#!/usr/bin/env bash
# Measures how worker failures affect training. Eight workers train tests/Digits for a minute, and a random one is killed with
# SIGKILL every 5 seconds. `dpwa run` restarts it, and it copies the current model from a peer. A control run without kills comes first.
#
# Plots each worker's loss over time and prints a Markdown table. Fails if a worker does not finish, or if the mean loss at the time
# when the control run ended is more than --factor times the control run's.
#
#   bash benchmarks/restarts.sh                  two and a half minutes
#   bash benchmarks/restarts.sh --steps 400      one minute
#
# Each step takes 50 ms and mostly sleeps, so the result does not depend on the speed of the machine.
set -euo pipefail
cd "$(dirname "$0")/.."
steps=1200 every=5 settle=10 factor=1.25 lr=0.05 seed=1 port=26600 out=artifacts/restarts plot=docs/images/kills.svg
while [ $# -gt 0 ]; do
  case $1 in
    --steps) steps=$2 ;;               # of 50 ms each
    --every) every=$2 ;;               # seconds between kills
    --settle) settle=$2 ;;             # seconds without kills at the end
    --factor) factor=$2 ;;
    --lr) lr=$2 ;;
    --seed) seed=$2 ;;
    --port) port=$2 ;;
    --out) out=$2 ;;
    --plot) plot=$2 ;;
    *) sed -n '2,/^set/p' "$0" | sed '$d' >&2; exit 2 ;;
  esac
  shift 2
done

dpwa() { dotnet src/Dpwa.Cli/bin/Release/net10.0/Dpwa.Cli.dll "$@"; }

# start RUN COMMAND...: starts the workers. Their logs go to $out/RUN, and the events of `dpwa run` to $out/RUN.events.
run="" supervisor=""
start() {
  run=$1
  rm -rf "${out:?}/$run"
  dpwa run --config "$out/dpwa.yaml" --logs "$out/$run" --restart on-failure --json -- "${@:2}" > "$out/$run.events" 2> "$out/$run.errors" &
  supervisor=$!
}

# finish: waits until the workers have exited. stop: stops them.
finish() { wait "$supervisor" || true; run=""; }
stop() { dpwa stop --logs "$out/$run" > /dev/null; finish; }
trap '[ -z "$run" ] || stop' EXIT

# process WORKER: prints the ID of the worker's current process, if it is running.
process() {
  local id; id=$(sed -nE "s/.*\"event\":\"started\",\"worker\":\"$1\",\"processId\":([0-9]+).*/\1/p" "$out/$run.events" | tail -1)
  if [ -n "$id" ] && kill -0 "$id" 2> /dev/null; then echo "$id"; fi
}

# kill_one: kills a random one of w1 to w8. Workers that wait for their restart are skipped.
kill_one() {
  local id="" tries=0
  until [ -n "$id" ] || [ $((++tries)) -gt 200 ]; do id=$(process "w$((RANDOM % 8 + 1))"); done
  [ -n "$id" ] && kill -9 "$id"
}

mkdir -p "$out"
dotnet build -c Release -v quiet --nologo src/Dpwa.Cli >&2
dotnet build -c Release -v quiet --nologo tests/Digits >&2
{ echo "workers:"; for i in $(seq 8); do echo "  - {name: w$i, host: 127.0.0.1, port: $((port + i))}"; done; echo "method: ad-psgd"; } > "$out/dpwa.yaml"
worker=(dotnet tests/Digits/bin/Release/net10.0/Digits.dll --steps "$steps" --pause 50 --lr "$lr" --seed "$seed" --test-every 10 --json)

start control "${worker[@]}"
finish

start killed "${worker[@]}"
RANDOM=$seed
for ((at = every; at <= steps / 20 - settle; at += every)); do
  sleep "$every"
  kill_one
done
finish
python3 -B benchmarks/restarts.py "$out" --plot "$plot" --every "$every" --factor "$factor"
