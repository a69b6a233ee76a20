#!/usr/bin/env bash
# Qualifies this machine's GPU for Dpwa. Prints a Markdown report that you can paste into an issue. Fails if a check fails or there is no GPU.
#
#   bash tests/gpu.sh [--wheel FILE] [--dotnet PUBLISHED_FOLDER] [PART...] | tee report.md
#
# Without a PART, it runs all of them:
#   tests        dpwa selftest, the adapter, nine training setups, resuming in the installed frameworks, and islands (with two GPUs)
#   programs     programs that use CUDA graphs, streams, mixed precision and more, each compared with itself alone
#   torchsharp   training in C#; needs --dotnet with the folder that tests/gpu/torchsharp.sh describes
#   cost         the time and memory that Dpwa adds to five typical jobs, and to one in C# with --dotnet
#   learning     the loss of four workers with a GPT of 90 million weights, compared with one process and an all-reduce
#
# cost needs torchvision, transformers and peft for some jobs, and learning needs tokenizers and 40 GB on the GPU. The headers of
# benchmarks/gpu/cost.py and learning.py explain their tables. TorchSharp needs PyTorch 2.10 to 2.12.
#
# Requires Linux, NumPy and PyTorch 2.6 or later. Without a wheel, it builds the package from ./python. With a wheel (which may also be the
# first argument, without --wheel) and pytest, it needs neither .NET nor network access. With pytest-xdist, tests run in parallel.
#
#   PYTHON=FILE                   chooses the interpreter
#   DPWA_TEST_LOGS=FOLDER         keeps the whole output of the tests and the workers
#   DPWA_TEST_DEVICE=simulated    uses two simulated GPUs and toy sizes; requires a C++ compiler and a CPU build of PyTorch 2.13
set -euo pipefail
refuse() { echo "$1 See bash tests/gpu.sh --help." >&2; exit 2; }

wheel=
arguments=()
[[ ${1-} != [!-]*.whl ]] || set -- --wheel "$@"
while [ $# != 0 ]; do
  case $1 in
    --wheel) [ -f "${2-}" ] || refuse "--wheel needs a file, but '${2-}' is none."; wheel=$(realpath "$2"); shift ;;
    --dotnet) [ -d "${2-}" ] || refuse "--dotnet needs a folder, but '${2-}' is none."; arguments+=("--dotnet=$(realpath "$2")"); shift ;;
    tests | programs | torchsharp | cost | learning) arguments+=("$1") ;;
    -h | --help) sed -n '2,/^[^#]/s/^# \?//p' "$0"; exit ;;
    *) refuse "Unknown part or option '$1'." ;;
  esac
  shift
done
[ -z "${DPWA_TEST_LOGS-}" ] || { mkdir -p "$DPWA_TEST_LOGS"; DPWA_TEST_LOGS=$(realpath "$DPWA_TEST_LOGS"); }

cd "$(dirname "$0")/.."
export DPWA_TEST_DEVICE=${DPWA_TEST_DEVICE:-cuda}
python=${PYTHON:-python3}
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT

# In a read-only installation without bytecode, each of the many workers would compile the frameworks again.
has_bytecode='import importlib.util as u, os, sys; sys.exit(not os.path.exists(u.cache_from_source(u.find_spec("torch").origin)))'
if ! "$python" -B -c "$has_bytecode" 2> /dev/null; then
  export PYTHONPYCACHEPREFIX=${PYTHONPYCACHEPREFIX:-$work/bytecode}
  unset PYTHONDONTWRITEBYTECODE
fi

has_gpu='from tests.support import devices; import numpy, sys, torch; sys.exit(devices.NAME == "cpu" or not torch.cuda.is_available())'
if ! (cd python && "$python" -c "$has_gpu"); then
  echo "$python finds no GPU, or fails for the reason above. Set PYTHON to another interpreter, or set DPWA_TEST_DEVICE=simulated." >&2
  exit 2
fi

"$python" -m pip install --quiet --no-deps --target "$work/site" "${wheel:-./python}" >&2
"$python" -c 'import pytest' 2> /dev/null || "$python" -m pip install --quiet --target "$work/site" pytest >&2
export PATH=$work/site/bin:$PATH PYTHONPATH=$work/site:$PWD/python OMP_NUM_THREADS=1
[ "$DPWA_TEST_DEVICE" != cuda ] || export DPWA_TEST_TIMEOUT=${DPWA_TEST_TIMEOUT:-120}        # a hang must not take the whole time
"$python" -m tests.support.gpu_report "${arguments[@]}"
