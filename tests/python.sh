#!/usr/bin/env bash
# Checks the Python package with ruff and mypy, builds its wheel from its source distribution, and tests that with the present PyTorch
# and the frameworks, and with Debian's older PyTorch. Also tests the C interface, a cluster with a TorchSharp worker, the example, and
# the wheel's command without .NET. Takes several minutes, four of them to compile the engine and the command.
#
#   bash tests/python.sh
#   bash tests/python.sh --arm64       compiles for arm64 instead, and runs the C program in an emulator
#
# Installs the frameworks with micromamba, or else with pip, and fails if it cannot. Installs compilers and Debian's PyTorch with apt-get.
set -euo pipefail
cd "$(dirname "$0")/.."
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
python=/usr/bin/python3
command -v cc > /dev/null || bash tests/install.sh gcc libc6-dev zlib1g-dev
command -v c++ > /dev/null || bash tests/install.sh g++
"$python" -c 'import torch, torchvision' 2> /dev/null || bash tests/install.sh python3-torch python3-torchvision

ports() { "$python" -c 'import socket; s = [socket.create_server(("127.0.0.1", 0)) for _ in range(2)]; print(*(x.getsockname()[1] for x in s))'; }

# The simulated GPU uses PyTorch's internals and needs a build without CUDA, so both are pinned.
present=$work/present/bin/python
if command -v micromamba > /dev/null; then
  micromamba create -y -q -r "$work/conda" -p "$work/present" -c conda-forge 'pytorch=2.13.*=cpu_generic*' numpy 'transformers>=5.9,<6' \
    'accelerate>=1.13,<2' 'lightning>=2.6,<3' peft ipykernel jupyter_client pytest ruff mypy hatchling python-build pip
else
  "$python" -m venv "$work/present" || { bash tests/install.sh python3-venv && "$python" -m venv "$work/present"; }
  "$present" -m pip install --quiet 'torch==2.13.0+cpu' ||
    { echo "Set PIP_EXTRA_INDEX_URL to PyTorch's index of CPU builds, or install micromamba."; exit 1; }
  "$present" -m pip install --quiet numpy 'transformers>=5.9,<6' 'accelerate>=1.13,<2' 'lightning>=2.6,<3' peft ipykernel \
    jupyter_client pytest ruff mypy hatchling build
fi

if [ "${1-}" = --arm64 ]; then
  bash tests/install.sh clang lld llvm gcc-aarch64-linux-gnu libc6-dev-arm64-cross qemu-user
  DPWA_CPU=arm64 "$present" -m build --no-isolation --wheel --outdir "$work" python
  "$python" -m zipfile -e "$work"/*.whl "$work/site"
  aarch64-linux-gnu-gcc -Isrc/Dpwa.Native -o "$work/client" python/tests/client.c "$work/site/dpwa/libdpwa.so" -Wl,-rpath,"$work/site/dpwa"
  qemu-aarch64 -L /usr/aarch64-linux-gnu "$work/client" $(ports)
  exit
fi

(cd python && "$present" -m ruff check --no-cache && "$present" -m mypy --cache-dir /dev/null)

"$present" -m build --no-isolation --outdir "$work" python
"$present" -m pip install --no-index --no-cache-dir --no-compile --target "$work/site" "$work"/*.whl
timeout 300 "$python" python/tests/wheel_only.py "$work/site"
export PYTHONPATH=$work/site OMP_NUM_THREADS=1

cc -Wall -Wextra -Werror -Isrc/Dpwa.Native -o "$work/client" python/tests/client.c "$work/site/dpwa/libdpwa.so" -Wl,-rpath,"$work/site/dpwa"
"$work/client" $(ports)

# Debian's PyTorch is some years old. It has the adapters, but not dpwa.Training.
timeout 300 "$python" -m unittest discover -s python/tests

# The whole conformance suite runs on the simulated GPU, and only that of the plain loop on the CPU too.
pytest() { DPWA_TEST_FRAMEWORKS=required timeout 1800 "$present" -m pytest -q -p no:cacheprovider --durations 10 "$@"; }
DPWA_TEST_DEVICE=cpu pytest python/tests -k 'not test_conformance or Loop'
DPWA_TEST_DEVICE=simulated pytest python/tests/test_{simulated_gpu,gpu_choice,async_staging,devices,conformance}.py \
  python/tests/test_islands.py::{Loop::test_ddp_beside_fsdp2_in_islands_of_two,Frameworks::test_the_trainer_resumes_with_other_sizes}

DPWA_TEST_HALF=$PWD/python/tests/half.py dotnet test --project tests/Dpwa.TorchSharp.Tests -c Release ${CI:+--no-build} \
  -- --filter-class '*.MixedClusterTests' --fail-skips on

# Runs the example as its readers do, but with a local copy of the data set.
if [ -d ../shared/data/mnist ]; then
  mkdir -p "$work/data/MNIST/raw"
  for file in ../shared/data/mnist/*.gz; do gzip -dc "$file" > "$work/data/MNIST/raw/$(basename "$file" .gz)"; done
  example=$PWD/examples/pytorch/mnist.py
  # The last options have no effect, but without them, Debian's torchrun fails with Debian's Python.
  (cd "$work" && timeout 300 "$python" -m torch.distributed.run --nproc_per_node 2 --redirects 9:1 --tee 9:1 "$example") | tee "$work/example.log"
  # Both may end at the same moment and write to one line.
  [ "$(grep -oE 'Test accuracy: 9[0-9.]+% \(rank [01], world size 2\)' "$work/example.log" | wc -l)" = 2 ]
fi
