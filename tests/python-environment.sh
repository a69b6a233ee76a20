#!/usr/bin/env bash
# Prints the path of a Python interpreter that has the packages of python/tests/requirements.txt.
#
#   python=$(bash tests/python-environment.sh [FILE])      FILE: other requirements in python/tests
#
# The first call creates the environment (1.5 GB) in ~/.cache/dpwa, with micromamba, or else with pip. All checkouts reuse it until the
# requirements change. Installs a C and a C++ compiler with apt-get if they are missing.
set -euo pipefail
cd "$(dirname "$0")/.."
mapfile -t requirements < <(grep '^[a-z]' "python/tests/${1:-requirements.txt}")
cache=${XDG_CACHE_HOME:-$HOME/.cache}/dpwa
environment=$cache/python-$(sha256sum <<< "${requirements[*]}" | cut -c 1-12)

# The simulated GPU needs a build of PyTorch without CUDA.
with_micromamba() {
  printf '%s\n' "${requirements[@]}" |
    sed -E 's/^torch==(.*)/pytorch=\1=cpu_generic*/; s/^torch$/pytorch=*=cpu*/' |
    sed 's/^build==/python-build==/; s/^matplotlib==/matplotlib-base==/' |
    xargs micromamba create -y -q -r "$cache/conda" -p "$environment" -c conda-forge python=3.11 pip
}

with_pip() {
  python3 -m venv "$environment" || { bash tests/install.sh python3-venv && python3 -m venv "$environment"; }
  printf '%s\n' "${requirements[@]}" | sed 's/^torch==.*/&+cpu/' | xargs "$environment/bin/python" -m pip install --quiet ||
    { echo "Use Python 3.11 or later and set PIP_EXTRA_INDEX_URL to PyTorch's index of CPU builds, or install micromamba."; exit 1; }
}

mkdir -p "$cache"
{
  flock 9
  command -v c++ > /dev/null || bash tests/install.sh g++ libc6-dev zlib1g-dev
  # The marker is written last, so that an interrupted installation starts again.
  if [ ! -e "$environment/complete" ]; then
    rm -rf "$environment"
    if command -v micromamba > /dev/null; then with_micromamba; else with_pip; fi
    touch "$environment/complete"
  fi
} >&2 9> "$cache/lock"
echo "$environment/bin/python"
