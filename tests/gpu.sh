#!/usr/bin/env bash
# Tests the Python package on this machine's GPUs. After dpwa selftest, it tests the adapter, nine training setups, resuming in
# the installed frameworks, islands (with two or more GPUs) and the cost of staging. Prints a Markdown report that you can paste into an
# issue. Fails if a check fails or there is no GPU.
#
#   bash tests/gpu.sh [WHEEL] | tee report.md       without WHEEL, builds the package from ./python
#   DPWA_TEST_DEVICE=simulated bash tests/gpu.sh    uses two simulated GPUs; requires a C++ compiler and a CPU build of PyTorch 2.13
#
# Requires Linux, NumPy and PyTorch 2.6 or later. With a wheel and pytest, it needs neither .NET nor network access.
# Set PYTHON to choose the interpreter.
set -euo pipefail
wheel=${1:+$(realpath "$1")}
cd "$(dirname "$0")/.."
export DPWA_TEST_DEVICE=${DPWA_TEST_DEVICE:-cuda}
python=${PYTHON:-python3}
has_gpu='from tests.support import devices; import numpy, sys, torch; sys.exit(devices.NAME == "cpu" or not torch.cuda.is_available())'
if ! (cd python && "$python" -B -c "$has_gpu"); then
  echo "$python cannot import PyTorch or finds no GPU. Set PYTHON to another interpreter, or set DPWA_TEST_DEVICE=simulated." >&2
  exit 2
fi

work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
"$python" -m pip install --quiet --no-deps --target "$work/site" "${wheel:-./python}" >&2
"$python" -c 'import pytest' 2> /dev/null || "$python" -m pip install --quiet --target "$work/site" pytest >&2
PYTHONPATH=$work/site:$PWD/python OMP_NUM_THREADS=1 DPWA_TEST_TIMEOUT=90 "$python" -B -m tests.support.gpu_report
