#!/usr/bin/env bash
# Compares `dpwa bench` with the all-reduce of OpenMPI and gloo, and with a loop in C. The candidates alternate within one run, so
# variations in the machine's speed affect them equally. Prints a Markdown table, and whether each performance target is met.
#
#   bash benchmarks/compare.sh              1, 10, 45 and 200 MB with 2 and 4 workers; 15 minutes on an idle machine
#   bash benchmarks/compare.sh --quick      1 and 10 MB with 2 workers; one minute
#   bash benchmarks/compare.sh --sizes 45 --workers 2 --rounds 5 --out artifacts/compare
#   bash benchmarks/compare.sh --help       lists all options
#
# Requires gcc and Debian's openmpi-bin, python3-mpi4py, python3-torch and python3-numpy, and installs missing packages when run as
# root. To use another version of PyTorch, set TORCH_PYTHON to an interpreter that has it.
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
