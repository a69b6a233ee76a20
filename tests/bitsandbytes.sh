#!/usr/bin/env bash
# Prints a folder that holds bitsandbytes, for the PYTHONPATH of the interpreter of tests/python-environment.sh.
#
#   PYTHONPATH+=:$(bash tests/bitsandbytes.sh)
#
# The first call installs it in ~/.cache/dpwa, with micromamba, or else with pip. It is not part of the environment, because it depends
# on CUDA. Without its dependencies, its 4-bit layers run on the CPU.
set -euo pipefail
cd "$(dirname "$0")/.."
version=0.49.2
python=$(bash tests/python-environment.sh)
cache=${XDG_CACHE_HOME:-$HOME/.cache}/dpwa
folder=$cache/bitsandbytes-$version

# A build for any version of Python will do, because the package loads its library with ctypes.
with_micromamba() {
  micromamba create -y -q -r "$cache/conda" -p "$folder/conda" -c conda-forge --no-deps "bitsandbytes=$version"
  mv "$folder"/conda/lib/python*/site-packages/bitsandbytes* "$folder"
  rm -rf "$folder/conda"
  # This build's kernels crash on a processor without AVX-512. If they are missing, the package uses its own ones in PyTorch.
  grep -qw avx512f /proc/cpuinfo || rm "$folder/bitsandbytes/libbitsandbytes_cpu.so"
}

with_pip() { "$python" -m pip install --quiet --no-deps --target "$folder" "bitsandbytes==$version"; }

{
  flock 9
  # The marker is written last, so that an interrupted installation starts again.
  if [ ! -e "$folder/complete" ]; then
    rm -rf "$folder"
    if command -v micromamba > /dev/null; then with_micromamba; else with_pip; fi
    touch "$folder/complete"
  fi
} >&2 9> "$cache/lock"
echo "$folder"
