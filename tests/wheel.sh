#!/usr/bin/env bash
# Installs the Python package from a git URL, and tests the wheel that pip has built: its command without .NET, its adapters with
# Debian's older PyTorch, the examples, the self-test, and the archive made from it. Compiling takes about three minutes.
#
#   bash tests/wheel.sh
#   bash tests/wheel.sh --arm64       compiles the source distribution for arm64 instead, and runs the C program in an emulator
#
# Installs Debian's PyTorch, pytest and QEMU with apt-get.
set -euo pipefail
cd "$(dirname "$0")/.."
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
present=$(bash tests/python-environment.sh)

if [ "${1-}" = --arm64 ]; then
  bash tests/install.sh clang lld llvm gcc-aarch64-linux-gnu libc6-dev-arm64-cross qemu-user
  DPWA_CPU=arm64 "$present" -m build --no-isolation --outdir "$work" python
  "$present" -m zipfile -e "$work"/*.whl "$work/site"
  CC=aarch64-linux-gnu-gcc bash tests/c-client.sh "$work/site/dpwa" qemu-aarch64 -L /usr/aarch64-linux-gnu
  exit
fi

python=/usr/bin/python3
"$python" -c 'import pytest, torch' 2> /dev/null || bash tests/install.sh python3-pytest python3-torch
bash tests/pip-install.sh "$work/python"

# Compiling the source distribution too would take minutes. Build its smallest project, which needs the shared files of the others.
"$present" -m build --no-isolation --sdist --outdir "$work" python
tar -xzf "$work"/dpwa-*.tar.gz -C "$work"
diff -rq --exclude={bin,obj,node_modules} src "$work"/dpwa-*/engine/src
(cd "$work"/dpwa-*/ && "$present" -c 'from hatch_build import CPU, publish; publish("Dpwa.Shim", "the shim", CPU)')

RELEASE_DIR=$work PYTHON=$present bash release/build.sh archive
RELEASE_DIR=$work timeout 120 bash release/check.sh archive
"$present" -m pip install --no-index --no-cache-dir --no-compile --target "$work/site" "$work"/python/*.whl
export PYTHONPATH=$work/site OMP_NUM_THREADS=1 PYTEST_ADDOPTS='-q -p no:cacheprovider'

# run_tests PYTHON ARGUMENT... The timeout only ends a run that hangs: beside another step of .ci/run, these tests get a part of one core.
run_tests() { timeout 3600 "$1" -m pytest "${@:2}"; }

run_tests "$python" python/tests -m installed

# A wheel may be copied to an older machine, so its command and its portable engine must run on a processor without AVX.
if [ "$(uname -m)" = x86_64 ]; then
  bash tests/install.sh qemu-user
  qemu-x86_64 -cpu Nehalem "$work/site/dpwa/bin/dpwa" token --workers 2 127.0.0.1 | grep -c '^dpwa1-' > /dev/null
  bash tests/c-client.sh "$work/site/dpwa" qemu-x86_64 -cpu Nehalem
fi

# Debian's PyTorch is some years old. It has the adapters, but not dpwa.Training. It gets the portable engine, which the
# other tests would not load on this processor.
DPWA_LIBRARY=$work/site/dpwa/libdpwa.so run_tests "$python" python/tests -m 'not (installed or selftest or terminal)'

# Besides the examples, these use features of the compiled command that the installed tests do not: invitations and islands.
DPWA_TEST_FRAMEWORKS=required run_tests "$present" python/tests -m 'examples or wheel'

# The self-test passes on both devices, and notices mutants. Its two workers share one of the simulated GPUs.
run_tests "$present" python/tests -m selftest
DPWA_TEST_DEVICE=simulated CUDA_VISIBLE_DEVICES=1 run_tests "$present" python/tests -m 'selftest and gpu'

# Under torchrun, the workers find each other without the dpwa command.
example=$PWD/examples/pytorch/quickstart.py
(cd "$work" && timeout 300 "$present" -m torch.distributed.run --standalone --nproc-per-node 2 "$example") | tee "$work/example.log"
# Both have the final model. They may end at the same moment, and write to one line.
grep -oE 'Test accuracy: 9[0-9.]+%' "$work/example.log" | uniq -c | grep -q '^ *2 '
