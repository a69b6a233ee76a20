#!/usr/bin/env bash
# Tests the Python package from its sources, on the CPU and on the simulated GPU. Also runs ruff and mypy, and tests the C interface and a
# cluster with a TorchSharp worker. tests/wheel.sh tests the packaging and the examples.
#
#   bash tests/python.sh                      everything; takes about eight minutes on two cores
#   bash tests/python.sh --build              only builds the package, into artifacts/python
#   bash tests/python.sh --oldest             the tests of the integrations, with the oldest versions of the frameworks that are supported
#   bash tests/python.sh PYTEST_ARGUMENT...   only some tests, such as: python/tests/test_run.py -k saves
#
# DPWA_TEST_DEVICE (cpu, simulated or cuda) and DPWA_TEST_METHOD (default: auto) choose the device and the method of selected tests:
#   DPWA_TEST_METHOD=sparse bash tests/python.sh python/tests/test_conformance.py
#
# Only the engine is compiled ahead of time, and only if it has changed. The dpwa command is that of the ordinary .NET build.
set -euo pipefail
cd "$(dirname "$0")/.."
python=$(bash tests/python-environment.sh)
site=$PWD/artifacts/python
[ "${1-}" != --oldest ] || site+=-oldest        # it may run beside the other tests
export PYTHONPATH=$site OMP_NUM_THREADS=1 DPWA_TEST_FRAMEWORKS=required

build() {
  [ -n "${CI-}" ] || dotnet build -c Release -v quiet --nologo src/Dpwa.Cli        # CI builds the whole solution
  rm -rf "$site"
  mkdir -p "$site/dpwa/bin"
  (cd python/src && find dpwa -name '*.py' -exec cp --parents -t "$site" {} +)
  cp python/tests/fast_imports.py "$site/sitecustomize.py"
  ln -s "$PWD/src/Dpwa.Cli/bin/Release/net10.0/Dpwa.Cli" "$site/dpwa/bin/dpwa"
  PYTHONPATH=python "$python" - "$site/dpwa/libdpwa.so" << 'PYTHON'
import shutil, sys
from hatch_build import CPU, publish
shutil.copy(publish("Dpwa.Native", "the engine", CPU) / "Dpwa.Native.so", sys.argv[1])
PYTHON
  "$python" -m compileall -q "$site"
}

lint() { (cd python && "$python" -m ruff check --no-cache && "$python" -m mypy --cache-dir ../artifacts/mypy); }

# One process more than there are cores, because many tests wait for a peer.
pytest() { timeout 1800 "$python" -m pytest -q -p no:cacheprovider -n $(($(nproc) + 1)) --maxprocesses 8 --dist worksteal "$@"; }

build
[ "${1-}" != --build ] || exit 0
if [ "${1-}" = --oldest ]; then
  python=$(bash tests/python-environment.sh requirements-oldest.txt)
  DPWA_TEST_DEVICE=cpu pytest python/tests/test_{auto,conformance,frameworks,oracle,run,whole_run}.py "${@:2}"
  exit
fi
[ $# = 0 ] || exec "$python" -m pytest "$@"

lint &
linter=$!
bash tests/c-client.sh "$site/dpwa"
DPWA_TEST_HALF=$PWD/python/tests/half.py PATH=$(dirname "$python"):$PATH \
  dotnet test --project tests/Dpwa.TorchSharp.Tests -c Release ${CI:+--no-build} -- --filter-class '*.MixedClusterTests' --fail-skips on

# The conformance suite runs on the simulated GPU for the frameworks, on the CPU for the plain loop, and on both for that with sparse gossip.
DPWA_TEST_DEVICE=simulated pytest python/tests/test_{simulated_gpu,gpu_choice,async_staging,devices,sparse,end}.py \
  python/tests/test_conformance.py::{Trainer,Lightning,Accelerate,SparseLoop} python/tests/test_islands.py::Sparse \
  python/tests/test_islands.py::{Loop::test_ddp_and_fsdp2_islands_train_one_model,Frameworks::test_the_trainer_resumes_with_different_island_sizes}
wait "$linter"
DPWA_TEST_DEVICE=cpu pytest python/tests -k 'not test_conformance or Loop' --ignore python/tests/test_examples.py
