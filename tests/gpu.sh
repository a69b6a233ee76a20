#!/usr/bin/env bash
# Tests the Python package on this machine's GPUs. After dpwa selftest, it tests the adapter, nine training setups, resuming in
# the installed frameworks, islands (with two or more GPUs) and the cost of staging. Prints a Markdown report that you can paste into an
# issue. Fails if a check fails or there is no GPU.
#
#   bash tests/gpu.sh [WHEEL] | tee report.md       without WHEEL, builds the package from ./python
#   DPWA_TEST_DEVICE=simulated bash tests/gpu.sh    uses two simulated GPUs; requires a C++ compiler and a CPU build of PyTorch 2.13
#
# Requires Linux, NumPy and PyTorch 2.6 or later. With a wheel, it needs neither .NET nor network access.
# Set PYTHON to choose the interpreter.
set -euo pipefail
wheel=${1:+$(realpath "$1")}
cd "$(dirname "$0")/.."
export DPWA_TEST_DEVICE=${DPWA_TEST_DEVICE:-cuda}
python=${PYTHON:-python3}
if ! (cd python/tests && "$python" -B -c 'import devices, numpy, sys, torch; sys.exit(devices.NAME == "cpu" or not torch.cuda.is_available())'); then
  echo "$python cannot import PyTorch or finds no GPU. Set PYTHON to another interpreter, or set DPWA_TEST_DEVICE=simulated." >&2
  exit 2
fi

work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
"$python" -m pip install --quiet --no-deps --target "$work/site" "${wheel:-./python}" >&2
PYTHONPATH=$work/site OMP_NUM_THREADS=1 DPWA_TEST_TIMEOUT=90 "$python" -B python/tests/gpu.py
