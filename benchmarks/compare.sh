#!/usr/bin/env bash
# Compares `dpwa bench` with the all-reduce of OpenMPI and of gloo, and with a C loop. They take turns within
# one run, so a change in the machine's speed affects all of them. Writes a table in Markdown, and whether each target
# is met.
#
#   bash benchmarks/compare.sh              1, 10, 45 and 200 MB, 2 and 4 workers: 15 minutes on a quiet machine
#   bash benchmarks/compare.sh --quick      1 and 10 MB, 2 workers: a minute
#   bash benchmarks/compare.sh --sizes 45 --workers 2 --rounds 5 --out artifacts/compare
#   bash benchmarks/compare.sh --help       all options
#
# Needs gcc and Debian's openmpi-bin, python3-mpi4py, python3-torch and python3-numpy. Installs missing packages if it
# runs as root. For another version of PyTorch, set TORCH_PYTHON to a Python that has it.
set -euo pipefail
cd "$(dirname "$0")/.."
. benchmarks/peers/prepare.sh
peers_need gcc openmpi-bin python3-mpi4py python3-numpy $([ -n "${TORCH_PYTHON-}" ] || echo python3-torch)
dotnet build -c Release -v quiet --nologo src/Dpwa.Cli >&2
dotnet build -c Release -v quiet --nologo benchmarks/swap >&2
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
gcc -O3 -march=native -o "$work/blend" benchmarks/peers/blend.c
PYTHONPATH=benchmarks /usr/bin/python3 -B benchmarks/peers/compare.py --blend "$work/blend" --ours "dotnet $PWD/src/Dpwa.Cli/bin/Release/net10.0/Dpwa.Cli.dll bench" "$@"
