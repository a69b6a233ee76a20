"""Programs that use a GPU as real ones do save about as good a model with two workers as alone.

Slow and quick tests alternate, because each process of pytest-xdist starts with two neighbors.
"""

import pytest

from tests.gpu.programs import tasks
from tests.gpu.runs import CRASH
from tests.support.devices import GPU
from tests.support.skips import needs, needs_gpu, needs_pytorch_2_6

pytestmark = [pytest.mark.gpu, pytest.mark.scripts, needs_pytorch_2_6, needs_gpu]

with_both_methods = pytest.mark.parametrize("method", ["sparse", "auto"])


def needs_real(feature):
    return pytest.mark.skipif(GPU is not None, reason=f"the simulated GPU has no {feature}")


@needs("transformers")
def test_a_trainer_with_tied_bfloat16_weights_resumes_after_all_are_killed(compare):
    run = compare(
        "trainer_resume.py", exit_codes=(1, 0), explained=f"{CRASH}|final merge", has_fault=True
    )
    assert run.noted("resumed_at") >= tasks.STEPS // 2


def test_a_backward_pass_is_retried_after_running_out_of_memory(compare, monkeypatch):
    monkeypatch.setenv("PYTORCH_CUDA_ALLOC_CONF", "expandable_segments:True")
    assert compare("memory.py", "OutOfMemory").noted("retries") > 0


def test_a_compiled_model_and_optimizer_with_a_tensor_as_rate(compare):
    compare("compiled.py", "CompiledOptimizer")


def test_a_side_stream_prefetches_the_batches_of_a_forked_loader(compare):
    compare("streams.py", "Prefetching")


@needs_real("CUDA graphs")
def test_an_optimizer_that_is_compiled_to_a_cuda_graph(compare):
    compare("compiled.py", "GraphedOptimizer", explained="cannot measure the slope")


@needs_real("CUDA graphs")
def test_cuda_graphs_are_captured_between_steps(compare):
    assert compare("streams.py", "ManualGraph").noted("graphs") > 1


@needs_real("CUDA graphs")
def test_a_model_that_is_compiled_to_cuda_graphs_is_validated_between_epochs(compare):
    compare("compiled.py", "ReduceOverhead")


@needs_real("device-side asserts")
def test_the_other_worker_completes_the_run_after_a_device_side_assert(compare):
    explained = rf"{CRASH}|^\W*w1\b"
    run = compare("faults.py", "DeviceAssert", exit_codes=(1,), explained=explained, has_fault=True)
    assert "device-side assert" in run.output


@needs("transformers", "peft")
def test_a_trainer_with_lora_generates_text_between_steps(compare):
    compare("trainer_lora.py")


def test_the_forked_loader_of_a_second_training_frees_no_pinned_memory(compare):
    compare("memory.py", "SecondTraining")


def test_a_killed_worker_with_channels_last_and_an_ema_joins_again(compare):
    restart = ["--restart", "on-failure"]
    run = compare("faults.py", "KilledCnnWithEma", options=restart, explained=CRASH, has_fault=True)
    assert run.noted("steps_after_restart") > 10


def test_channels_last_and_an_ema_with_the_default_method(compare):
    compare("faults.py", "CnnWithEma", method="auto")


@needs("lightning")
@needs_real("cuDNN")
def test_lightning_with_an_lstm_in_float16(compare):
    compare("lightning_lstm.py", most_unread=0.03)  # the batches of the steps that overflow


def test_a_large_model_in_two_dtypes_with_a_slow_worker_in_deterministic_mode(compare, monkeypatch):
    monkeypatch.setenv("CUBLAS_WORKSPACE_CONFIG", ":4096:8")
    compare("memory.py", "LargeMixedAndSlow", least_share=0.05)


@needs("accelerate")
@with_both_methods
def test_an_accelerate_script_whose_float16_often_overflows(compare, method):
    run = compare("accelerate_fp16.py", method=method, most_unread=0.15)
    assert run.noted("overflows") > 0


@with_both_methods
def test_steps_on_a_stream_of_their_own(compare, method):
    compare("streams.py", "OwnStream", method=method)


@with_both_methods
def test_workers_recover_from_a_nan_that_they_see_late(compare, method):
    run = compare("faults.py", "LateNan", method=method, explained="NaN|finite", has_fault=True)
    assert "NaN" in run.output


@with_both_methods
def test_moving_the_model_to_the_cpu_frees_its_memory_on_the_gpu(compare, method):
    run = compare("memory.py", "ToCpuAndBack", method=method)
    assert min(notes["freed"] for notes in run.notes()) > 0.8
