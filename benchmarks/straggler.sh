#!/usr/bin/env bash
# Measures the time to 96.5 % test accuracy when four workers train LeNet on MNIST and one of them is ten times slower. Compares Dpwa
# (examples/Cifar10) with PyTorch's gloo all-reduce, using the same model, batches, optimizer and learning rate. Prints a Markdown
# table and plots accuracy over time. Fails if Dpwa's speedup is less than --least (4).
#
#   bash benchmarks/straggler.sh --data DIR               3 rounds; 15 minutes
#   bash benchmarks/straggler.sh --data DIR --rounds 1    5 minutes
#   bash benchmarks/straggler.sh --data DIR --rounds 0    only recreates the table and the plot from the traces in --out
#
# Each step is padded with sleep to 40 ms, or 400 ms on the straggler. LeNet needs only a few milliseconds of one core, so four workers
# fit on two cores, and the result depends neither on the number of cores nor on the speed of the two libtorch builds.
# Times are wall-clock times since the first step of any worker. The workers keep copies of their models and evaluate them after
# training, so evaluation does not affect the times.
#
# Requires Debian's python3-torch and python3-numpy, and installs them when run as root.
set -euo pipefail
cd "$(dirname "$0")/.."
data="" rounds=3 seconds=60 steps=500 least=4 port=26100 out=artifacts/straggler plot=docs/images/straggler.svg
while [ $# -gt 0 ]; do
  case $1 in
    --data) data=$2 ;;                 # a directory with MNIST's four IDX files
    --rounds) rounds=$2 ;;
    --seconds) seconds=$2 ;;           # training time of Dpwa
    --steps) steps=$2 ;;               # training steps of the all-reduce, 0.4 s each
    --least) least=$2 ;;
    --port) port=$2 ;;
    --out) out=$2 ;;
    --plot) plot=$2 ;;
    *) sed -n '2,/^set/p' "$0" | sed '$d' >&2; exit 2 ;;
  esac
  shift 2
done
[ -d "$data" ] || { echo "Pass --data with a directory that contains MNIST's four IDX files. See benchmarks/README.md." >&2; exit 2; }
data=$(realpath "$data")
/usr/bin/python3 -c 'import numpy, torch' 2> /dev/null || bash tests/install.sh python3-torch python3-numpy >&2
mkdir -p "$out"
export OMP_NUM_THREADS=1 step_times="40 40 40 400"

dpwa() { dotnet src/Dpwa.Cli/bin/Release/net10.0/Dpwa.Cli.dll "$@"; }

race_dpwa() {
  { echo "workers:"; for i in 1 2 3 4; do echo "  - {name: w$i, host: 127.0.0.1, port: $((port + i))}"; done; echo "method: ad-psgd"; } > "$out/dpwa.yaml"
  # Each worker picks its own step time, and keeps a copy of its model once a second.
  dpwa run --config "$out/dpwa.yaml" --logs "$out/logs" --no-pin --grace 600 -- bash -c 'times=($step_times); time=${times[$DPWA_RANK]}; exec "$@" --step-time "$time" --test-every $((1000 / time))' worker \
    dotnet examples/Cifar10/bin/Release/net10.0/Cifar10.dll --data "$data" --model lenet --lr 0.01 --batch-size 32 --threads 1 --epochs 1000 --seed "$1" --trace "$2" --checkpoint-dir "$out/checkpoints" > "$out/log" 2>&1 &
  sleep "$seconds"
  dpwa stop --logs "$out/logs" >> "$out/log"
  wait $! || true
}

race_gloo() {
  /usr/bin/python3 -B benchmarks/straggler_gloo.py --data "$data" --step-times $step_times --steps "$steps" --lr 0.01 --batch-size 32 --seed "$1" --trace "$2"
}

if [ "$rounds" -gt 0 ]; then
  dotnet build -c Release -v quiet --nologo src/Dpwa.Cli >&2
  dotnet build -c Release -v quiet --nologo examples/Cifar10 >&2
  rm -rf "$out"/traces
fi
for round in $(seq "$rounds"); do
  for contender in dpwa gloo; do
    echo "round $round of $rounds: $contender" >&2
    "race_$contender" "$round" "$out/traces/$contender/$round"
  done
done
python3 -B benchmarks/straggler.py "$out/traces" --plot "$plot" --least "$least"
