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
case ${1-} in --oldest | --latest | --matrix | --qlora) site+=${1#-} ;; esac        # they may run beside each other
export PYTHONPATH=$site OMP_NUM_THREADS=1 DPWA_TEST_FRAMEWORKS=required

# The gate runs every test on the CPU, except these. It keeps at least one test of each kind, and one for each framework.
matrix_on_cpu=(
  test_auto.py::Unchanged::test_a_{program_that_also_calls_dpwa_joins_once,worker_that_starts_after_a_short_first_stage_follows_into_the_second}
  test_auto.py::Unchanged::test_a_lightning_script_keeps_its_backend
  test_conformance.py::{Trainer,Lightning,Accelerate,SparseLightning}
  test_frameworks.py::{Lightning,Accelerate}
  test_frameworks.py::Loop::test_equal_workers_divide_an_epoch_and_save_one_merged_model_without_a_process_group
  test_frameworks.py::Trainer::test_all_resume_after_a_kill_and_the_survivor_of_a_second_kill_saves
  test_frameworks.py::Trainer::test_one_worker_stops_all_early_and_a_stream_is_sharded
  test_islands.py::Frameworks::test_{lightning_resumes_from_a_sharded_checkpoint,the_trainer_resumes_with_different_island_sizes}
  test_islands.py::{Sparse,Loop::test_dpwa_run_restarts_an_island_whose_rank_has_died}
  test_oracle.py::{Loop,Accelerate}::test_indexed_data_match_one_process
  test_oracle.py::{Trainer,Lightning,Accelerate}::test_streamed_data_match_one_process
  test_oracle.py::{Trainer,Lightning,Loop}::test_with_ddp_ranks_the_steps_match_ddp
  test_relay.py::KeepingRelay::test_other_data_are_admitted_after_a_preemption_but_not_after_dpwa_stop
  test_relay.py::KeepingRelay::test_three_experiments_share_a_relay_and_a_corrected_one_needs_a_new_name
  test_replacement.py::Table::test_{trainer,lightning,loop}_from_{{peer,relay,checkpoint}_after_other,{relay,checkpoint}_after_main}
  test_replacement.py::Table::test_{{trainer,loop}_from_peer_after_main,{lightning,loop}_from_relay_after_all}
  test_replacement.py::Table::test_{trainer,lightning}_from_checkpoint_after_all
  test_rollback.py::Rollback::test_{trainer_without_optimizer_state,lightning,save_total_limit_spares_the_checkpoint_of_a_rollback}
  test_trainer_libraries.py::{NotJoined,Methods::test_a_loop_that_is_compiled_anew_resumes_without_skipping_samples}
  test_private_members.py::Renames::test_{transformers,lightning}
  test_trainer_libraries.py::Trackers::test_without_a_tracker_the_next_rank_stands_in_and_nobody_warns
  test_run.py::Adapter::test_a_function_that_saves_may_append_a_suffix_but_must_write_something
)

# Only these tests run on the simulated GPU.
gate_on_gpu=(
  test_{simulated_gpu,gpu_choice,async_staging,sparse}.py
  test_whole_batch.py::Estimates
  test_conformance.py::Trainer
  test_conformance.py::{Lightning,Accelerate}::test_a_run_resumes_with_more_workers
  test_devices.py::{Averaging,Buffers,ChangedModels,Checkpoints,Loading,Optimizers}
  test_devices.py::{Ways,SparseWays}::test_mixed_precision_with_fused_adam_channels_last_and_a_checkpoint
  test_islands.py::Sparse::test_each_update_reaches_its_element_in_every_replica_and_shard
)
matrix_on_gpu=(
  test_{devices,end}.py
  test_conformance.py::{Lightning,Accelerate,SparseLoop}
  test_islands.py::{Sparse,Loop::test_ddp_and_fsdp2_islands_train_one_model,Frameworks::test_the_trainer_resumes_with_different_island_sizes}
)

build() {
  [ -n "${CI-}" ] || dotnet build -c Release -v quiet --nologo src/Dpwa.Cli        # CI builds the whole solution
  rm -rf "$site"
  mkdir -p "$site/dpwa/bin"
  (cd python/src && find dpwa -name '*.py' -exec cp --parents -t "$site" {} +)
  cp python/tests/fast_imports.py "$site/sitecustomize.py"
  ln -s "$PWD/src/Dpwa.Cli/bin/Release/net10.0/Dpwa.Cli" "$site/dpwa/bin/dpwa"
  PYTHONPATH=python flock --close artifacts "$python" - "$site/dpwa/libdpwa.so" << 'PYTHON'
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
if [ "${1-}" = --oldest ] || [ "${1-}" = --latest ]; then
  python=$(bash tests/python-environment.sh "requirements${1#-}.txt")
  DPWA_TEST_DEVICE=cpu pytest python/tests/test_{auto,conformance,frameworks,oracle,replacement,run,whole_run}.py \
    python/tests/test_{private_members,trainer_libraries}.py \
    python/tests/test_{recipes,whole_batch}.py::{Trainer,Lightning} "${@:2}"
  exit
fi
if [ "${1-}" = --matrix ]; then
  DPWA_TEST_DEVICE=simulated pytest "${matrix_on_gpu[@]/#/python/tests/}" "${gate_on_gpu[@]/#/--deselect=tests/}" "${@:2}"
  DPWA_TEST_DEVICE=cpu pytest "${matrix_on_cpu[@]/#/python/tests/}" "${@:2}"
  exit
fi
if [ "${1-}" = --qlora ]; then
  PYTHONPATH+=:$(bash tests/bitsandbytes.sh)
  "$python" -c 'import bitsandbytes'        # without it, the tests would be skipped
  DPWA_TEST_DEVICE=cpu pytest -n 0 --capture=no python/tests/test_{quantized_optimizers,qlora}.py \
    python/tests/selftest_runs.py::Verdict "${@:2}"
  exit
fi
[ $# = 0 ] || exec "$python" -m pytest "$@"

# These use the cores while the tests on the CPU wait for their peers.
{
  lint
  bash tests/c-client.sh "$site/dpwa"
  DPWA_TEST_HALF=$PWD/python/tests/half.py PATH=$(dirname "$python"):$PATH \
    dotnet test --project tests/Dpwa.TorchSharp.Tests -c Release ${CI:+--no-build} -- --filter-class '*.MixedClusterTests' --fail-skips on
  DPWA_TEST_DEVICE=simulated pytest -n 0 "${gate_on_gpu[@]/#/python/tests/}"
} > "$site/others.log" 2>&1 &
others=$!

status=0
DPWA_TEST_DEVICE=cpu pytest python/tests "${matrix_on_cpu[@]/#/--deselect=tests/}" --ignore python/tests/test_examples.py || status=$?
wait "$others" || status=$?
cat "$site/others.log"
exit "$status"
