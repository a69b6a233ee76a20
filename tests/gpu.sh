#!/usr/bin/env bash
# Checks the Python package on the GPUs of this machine: the adapter, nine ways to train, the frameworks that are installed, islands if
# there are two GPUs, and what staging costs. Prints a report in Markdown for a bug report, and fails if a check does or there is no GPU.
#
#   bash tests/gpu.sh [WHEEL] | tee report.md       by default, the wheel in artifacts/wheels, or a new one
#   DPWA_TEST_DEVICE=simulated bash tests/gpu.sh    on two simulated GPUs; needs a C++ compiler and a CPU build of PyTorch 2.13
#
# Needs Linux, NumPy and PyTorch 2.6 or newer, and neither .NET nor a network if you bring the wheel. PYTHON names the interpreter.
set -euo pipefail
wheel=${1:+$(realpath "$1")}
cd "$(dirname "$0")/.."
export DPWA_TEST_DEVICE=${DPWA_TEST_DEVICE:-cuda}
python=${PYTHON:-python3}
if ! (cd python/tests && "$python" -B -c 'import devices, numpy, sys, torch; sys.exit(devices.NAME == "cpu" or not torch.cuda.is_available())'); then
  echo "$python has no PyTorch that finds a GPU. Name another interpreter in PYTHON, or set DPWA_TEST_DEVICE=simulated." >&2
  exit 2
fi

work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
"$python" -m pip install --quiet --no-deps --target "$work/site" "${wheel:-./python}" >&2
PYTHONPATH=$work/site OMP_NUM_THREADS=1 DPWA_TEST_TIMEOUT=90 "$python" -B python/tests/gpu.py
