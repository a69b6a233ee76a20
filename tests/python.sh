#!/usr/bin/env bash
# Tests the Python package from its sources, on the CPU and on the simulated GPU. Also runs ruff and mypy, and tests the C interface and a
# cluster with a TorchSharp worker. tests/wheel.sh tests the packaging and the examples.
#
#   bash tests/python.sh                      the linters, and the tests of the gate
#   bash tests/python.sh --matrix             the other tests: all frameworks on both devices, and the long scenarios
#   bash tests/python.sh --build              only builds the package, into artifacts/python
#   bash tests/python.sh --oldest             the tests of the integrations, with the oldest versions of the frameworks that are supported
#   bash tests/python.sh --latest             the same tests with the latest releases, without pins
#   bash tests/python.sh --qlora              the tests that need bitsandbytes
#   bash tests/python.sh --trainers           the tests that need YOLO, Keras or fastai
#   bash tests/python.sh --scripts            unchanged Accelerate scripts with faults and resumes, and runs that must keep their result
#   bash tests/python.sh --terminal           compares the output of real runs in tmux with its snapshots
#   bash tests/python.sh --internet           trains with real workers on long and lossy paths; needs root and iproute2
#   bash tests/python.sh --coverage           measures the package's coverage in the gate's tests, or in those that you select
#   bash tests/python.sh PYTEST_ARGUMENT...   only some tests, such as: python/tests/test_loop.py -k saves
#
# Each mode selects its tests by the markers that python/pyproject.toml lists.
#
# DPWA_TEST_DEVICE (cpu, simulated or cuda) and DPWA_TEST_METHOD (default: auto) choose the device and the method of selected tests:
#   DPWA_TEST_METHOD=sparse bash tests/python.sh python/tests/integrations/test_conformance.py
#
# Only the engine is compiled ahead of time, and only if it has changed. The dpwa command is that of the ordinary .NET build.
set -euo pipefail
cd "$(dirname "$0")/.."
python=$(bash tests/python-environment.sh)
site=$PWD/artifacts/python
case ${1-} in        # these may run at once
  --oldest | --latest | --matrix | --qlora | --trainers | --scripts | --terminal | --internet | --coverage) site+=${1#-} ;;
esac
export PYTHONPATH=$site OMP_NUM_THREADS=1 DPWA_TEST_FRAMEWORKS=required

build() {
  [ -n "${CI-}" ] || dotnet build -c Release -v quiet --nologo src/Dpwa.Cli        # CI builds the whole solution
  rm -rf "$site"
  mkdir -p "$site/dpwa/bin"
  (cd python/src && find dpwa -name '*.py' -exec cp --parents -t "$site" {} +)
  cp python/tests/support/fast_imports.py "$site/sitecustomize.py"
  ln -s "$PWD/src/Dpwa.Cli/bin/Release/net10.0/Dpwa.Cli" "$site/dpwa/bin/dpwa"
  PYTHONPATH=python flock --close artifacts "$python" - "$site/dpwa/libdpwa.so" << 'PYTHON'
import shutil, sys
from hatch_build import CPU, publish
shutil.copy(publish("Dpwa.Native", "the engine", CPU) / "Dpwa.Native.so", sys.argv[1])
PYTHON
  "$python" -m compileall -q "$site"
}

lint() {
  "$python" -m ruff format --no-cache --check
  "$python" -m ruff check --no-cache
  (cd python && "$python" -m mypy --cache-dir ../artifacts/mypy)
}

# One process more than there are cores, because many tests wait for a peer. The timeout only ends a run that hangs.
pytest() { timeout 3600 "$python" -m pytest -q -p no:cacheprovider -n $(($(nproc) + 1)) --maxprocesses 8 --dist worksteal "$@"; }

build
[ "${1-}" != --build ] || exit 0
if [ "${1-}" = --oldest ] || [ "${1-}" = --latest ]; then
  [ "$1" = --latest ] || export DPWA_TEST_OTHER_PYTHON=$python        # for a run whose workers have different versions
  python=$(bash tests/python-environment.sh "requirements${1#-}.txt")
  DPWA_TEST_DEVICE=cpu pytest python/tests -m versions "${@:2}"
  exit
fi
if [ "${1-}" = --matrix ]; then
  DPWA_TEST_DEVICE=simulated pytest python/tests -m 'gpu and not (gpu_gate or selftest)' "${@:2}"
  DPWA_TEST_DEVICE=cpu pytest python/tests -m slow "${@:2}"
  exit
fi
if [ "${1-}" = --qlora ]; then
  PYTHONPATH+=:$(bash tests/bitsandbytes.sh)
  "$python" -c 'import bitsandbytes'        # without it, the tests would be skipped
  DPWA_TEST_DEVICE=cpu pytest -n 0 --capture=no python/tests -m qlora "${@:2}"
  exit
fi
if [ "${1-}" = --trainers ]; then
  python=$(bash tests/python-environment.sh requirements-trainers.txt)
  DPWA_TEST_DEVICE=cpu pytest -n 2 python/tests -m 'trainers and not terminal' "${@:2}"
  exit
fi
if [ "${1-}" = --scripts ]; then
  DPWA_TEST_DEVICE=cpu pytest -n 2 python/tests -m scripts "${@:2}"
  command -v micromamba > /dev/null || { echo "skipped: the oldest and the newest Python need micromamba"; exit; }
  for version in 3.9 3.12 3.14; do        # the oldest, the last before PEP 667, and the newest
    cache=${XDG_CACHE_HOME:-$HOME/.cache}/dpwa
    python=$cache/pytest-$version/bin/python
    [ -x "$python" ] ||
      flock "$cache/lock" micromamba create -y -q -r "$cache/conda" -p "$cache/pytest-$version" -c conda-forge "python=$version" pytest
    # These have no PyTorch, which conftest.py and the other modules import. The gate runs this module too.
    PYTHONPATH='' "$python" -B -m pytest -q -p no:cacheprovider --noconftest python/tests/integrations/accelerate/test_variables.py
  done
  exit
fi
if [ "${1-}" = --terminal ]; then
  [ -n "${CI-}" ] || dotnet build -c Release -v quiet --nologo examples/GettingStarted
  pytest -n 2 python/tests -m 'terminal and not trainers'
  python=$(bash tests/python-environment.sh requirements-trainers.txt)
  pytest -n 2 python/tests -m 'terminal and trainers'
  exit
fi
if [ "${1-}" = --internet ]; then
  unshare --net true 2> /dev/null && [ -w /dev/net/tun ] || { echo "skipped: long paths need network namespaces, and so root"; exit; }
  cat docs/*/*.md > "$site/text.txt"
  exec "$python" benchmarks/internet.py "$site/text.txt" --check
fi
if [ "${1-}" = --coverage ]; then
  export COVERAGE_RCFILE=$PWD/python/pyproject.toml COVERAGE_FILE=$site/coverage COVERAGE_SOURCE=$site/dpwa
  export COVERAGE_PROCESS_START=$COVERAGE_RCFILE        # each Python process measures itself, including the workers
  status=0
  if [ $# = 1 ]; then
    DPWA_TEST_DEVICE=cpu pytest python/tests || status=$?
    DPWA_TEST_DEVICE=simulated pytest python/tests -m gpu_gate || status=$?
  else
    pytest "${@:2}" || status=$?
  fi
  unset COVERAGE_PROCESS_START
  report=artifacts/coverage/python
  "$python" -m coverage combine --quiet
  "$python" -m coverage html --quiet --directory "$report"
  "$python" -m coverage report --show-missing > "$report/report.txt"
  echo "Coverage of the Python package: $("$python" -m coverage report --format=total) % of its lines; see $report"
  exit "$status"
fi
[ $# = 0 ] || exec "$python" -m pytest -m '' "$@"

# These use the cores while the tests on the CPU wait for their peers.
{
  lint
  bash tests/c-client.sh "$site/dpwa"
  DPWA_TEST_HALF=$PWD/python/tests/support/programs/half.py PATH=$(dirname "$python"):$PATH \
    dotnet test --project tests/Dpwa.TorchSharp.Tests -c Release ${CI:+--no-build} -- --filter-class '*.MixedClusterTests' --fail-skips on
  DPWA_TEST_DEVICE=simulated pytest -n 0 python/tests -m gpu_gate
} > "$site/others.log" 2>&1 &
others=$!

status=0
DPWA_TEST_DEVICE=cpu pytest python/tests || status=$?        # python/pyproject.toml selects the tests of the gate
wait "$others" || status=$?
cat "$site/others.log"
exit "$status"
