#!/usr/bin/env bash
# Builds the wheel of the Python package and tests it with Debian's PyTorch and with the present one: averaging in place
# against PyTorch's own arithmetic, invalid use, the C interface, a cluster with a TorchSharp worker, and the example.
# Also tries the wheel's command without .NET. Takes several minutes, most of them to compile the engine and the command.
#
#   bash tests/python.sh
#   bash tests/python.sh --arm64       compiles for arm64 instead, and runs the C program in an emulator
#
# Needs a C compiler and PyTorch, and installs them if apt-get is available.
set -euo pipefail
cd "$(dirname "$0")/.."
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
python=/usr/bin/python3
command -v cc > /dev/null || bash tests/install.sh gcc libc6-dev zlib1g-dev
"$python" -c 'import torch, torchvision' 2> /dev/null || bash tests/install.sh python3-torch python3-torchvision

ports() { "$python" -c 'import socket; s = [socket.create_server(("127.0.0.1", 0)) for _ in range(2)]; print(*(x.getsockname()[1] for x in s))'; }

if [ "${1-}" = --arm64 ]; then
  bash tests/install.sh clang lld llvm gcc-aarch64-linux-gnu libc6-dev-arm64-cross qemu-user
  "$python" -m zipfile -e "$("$python" python/make_wheel.py --cpu arm64 "$work" | tail -1)" "$work/site"
  aarch64-linux-gnu-gcc -Isrc/Dpwa.Native -o "$work/client" tests/python/client.c "$work/site/dpwa/libdpwa.so" -Wl,-rpath,"$work/site/dpwa"
  qemu-aarch64 -L /usr/aarch64-linux-gnu "$work/client" $(ports)
  exit
fi

"$python" -m pip --version > /dev/null 2>&1 || bash tests/install.sh python3-pip
"$python" -m pip install --no-index --no-cache-dir --target "$work/site" ./python
timeout 300 "$python" tests/python/wheel_only.py "$work/site"
export PYTHONPATH=$work/site OMP_NUM_THREADS=1

cc -Wall -Wextra -Werror -Isrc/Dpwa.Native -o "$work/client" tests/python/client.c "$work/site/dpwa/libdpwa.so" -Wl,-rpath,"$work/site/dpwa"
"$work/client" $(ports)

timeout 300 "$python" -m unittest discover -s tests/python

# Debian's PyTorch is some years old, so the package is also tested with the present one, and there with the frameworks.
if micromamba create -y -q -r "$work/conda" -p "$work/present" -c conda-forge 'pytorch=2.*=cpu_generic*' numpy \
    transformers accelerate peft lightning; then
  timeout 1500 "$work/present/bin/python" -m unittest discover -s tests/python
else
  echo "skipped: the present PyTorch, which must be installed with micromamba from conda-forge"
fi

DPWA_TEST_HALF=$PWD/tests/python/half.py dotnet test --project tests/Dpwa.TorchSharp.Tests -c Release -- --filter-class '*.MixedClusterTests' --fail-skips on

# Runs the example as its readers do, but with a local copy of the data set.
if [ -d ../shared/data/mnist ]; then
  mkdir -p "$work/data/MNIST/raw"
  for file in ../shared/data/mnist/*.gz; do gzip -dc "$file" > "$work/data/MNIST/raw/$(basename "$file" .gz)"; done
  example=$PWD/examples/pytorch/mnist.py
  # The last options have no effect, but without them, Debian's torchrun fails with Debian's Python.
  (cd "$work" && timeout 300 "$python" -m torch.distributed.run --nproc_per_node 2 --redirects 9:1 --tee 9:1 "$example") | tee "$work/example.log"
  # Both may end at the same moment and write to one line.
  [ "$(grep -oE 'worker [12] of 2: 9[0-9]' "$work/example.log" | wc -l)" = 2 ]
fi
