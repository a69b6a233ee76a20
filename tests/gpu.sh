#!/usr/bin/env bash
# Two PyTorch workers share a GPU: is the loss the same as on the CPU, what do exchanges cost, and does a checkpoint load
# on the CPU? Prints a table for docs/results.md. Needs CUDA and its PyTorch, and says SKIPPED without them.
#
#   bash tests/gpu.sh [WHEEL]         by default, the wheel in artifacts/wheels, or a new one
#   DEVICE=cpu bash tests/gpu.sh      the same checks without a GPU
#
# The machine needs neither .NET nor a network if you bring the wheel. PYTHON names the interpreter that has PyTorch.
set -euo pipefail
cd "$(dirname "$0")/.."
export DEVICE=${DEVICE:-cuda}
python=${PYTHON:-python3}
if ! "$python" -c 'import sys, torch; sys.exit(sys.argv[1] == "cuda" and not torch.cuda.is_available())' "$DEVICE" 2> /dev/null; then
  echo "SKIPPED: $python has no PyTorch that finds a GPU"
  exit
fi

work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
"$python" -m pip install --quiet --no-deps --target "$work/site" "${1:-./python}"
export PYTHONPATH=$work/site
timeout 300 "$python" -m unittest discover -s python/tests
timeout 300 "$python" python/tests/gpu.py
