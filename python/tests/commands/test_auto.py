"""Programs that ``dpwa run`` turns into workers without an edit."""

import collections
import json
import os
import re

import pytest

from tests.support.programs import unchanged
from tests.support.skips import needs, needs_pytorch_2_6
from tests.support.workspace import weights_in

pytestmark = pytest.mark.versions

ANNOUNCEMENT = "Dpwa was applied automatically"

TRAINING = """\
import torch
w = {weights}(torch.ones(3))
for step in range(100):
    print("step".upper(), step)
    loss = w.square().sum()
    {update}
"""


def assert_one_training(folder, run, final, returning=1):
    assert run.returncode == 0, run.stdout
    assert (folder / "dpwa-logs/w2.log").read_text().count(ANNOUNCEMENT) == 1
    read = collections.Counter(
        int(word) for file in folder.glob("samples-*") for word in file.read_text().split()
    )
    assert [number for number in range(unchanged.SAMPLES) if read[number] < unchanged.EPOCHS] == []
    assert read.total() < 1.5 * unchanged.EPOCHS * unchanged.SAMPLES
    results = [json.loads(file.read_text()) for file in folder.glob("result-*")]
    assert [result["weights"] for result in results] == [weights_in(folder / final)] * returning
    assert max(result["rate"] for result in results) < 0.05
    return results


def assert_stopped_early(workspace, weights, update):
    run = workspace.launch_python("-c", TRAINING.format(weights=weights, update=update))
    assert run.returncode == 1, run.stdout
    assert "docs/guides/trainers.md" in run.stdout
    assert not re.search("STEP 30|Traceback", run.stdout)


@needs("transformers", "accelerate")
def test_a_subclass_of_the_trainer_joins_with_options_from_the_environment(workspace, tmp_path):
    run = workspace.launch_python(unchanged.__file__, "trainer", DPWA_EXCLUDE="local")

    (saver,) = assert_one_training(tmp_path, run, "out/model.safetensors")
    assert saver["local"] == 1
    written = sorted(
        file.name for name in ("first", "prepared") for file in tmp_path.glob(f"{name}-*")
    )
    assert written == ["first-w1", "prepared-w1"]


@pytest.mark.slow
@needs("transformers", "accelerate")
def test_a_worker_that_starts_after_a_short_first_stage_follows_into_the_second(
    workspace, tmp_path
):
    run = workspace.launch_python(unchanged.__file__, "stages", DPWA_STAGGER="1")

    assert run.returncode == 0, run.stdout
    assert [file.name for file in tmp_path.glob("result-*")] == ["result-w1"], run.stdout
    assert run.stdout.count("| Done: ") == 2, run.stdout
    read = {int(word) for file in tmp_path.glob("samples-*") for word in file.read_text().split()}
    assert read == set(range(16, unchanged.SAMPLES))


@needs("transformers", "accelerate")
@pytest.mark.slow
def test_a_worker_that_the_run_rejects_fails_without_returning_into_its_program(
    workspace, tmp_path
):
    run = workspace.launch_python(unchanged.__file__, "other_length")

    assert run.returncode == 1, run.stdout
    assert [file.name for file in tmp_path.glob("returned-*")] == ["returned-w1"], run.stdout
    assert re.search("w2 cannot join the run: w1 .*1 epoch.* 2 epochs", run.stdout)
    assert "Traceback" not in run.stdout


@needs("accelerate")
def test_a_program_that_steps_without_joining_is_told_its_lines_before_the_first_step(workspace):
    run = workspace.launch_python(
        "-c",
        "import accelerate, torch; torch.optim.SGD([torch.zeros(1)], 1).step(); print('stepped'.upper())",
    )
    assert run.returncode == 1, run.stdout
    assert "loader = dpwa.join(" in run.stdout, run.stdout
    assert not re.search("STEPPED|Traceback", run.stdout)


@needs_pytorch_2_6
def test_a_program_that_updates_its_weights_by_hand_is_stopped_within_its_first_steps(workspace):
    assert_stopped_early(
        workspace, "torch.nn.Parameter", "loss.backward(); w.data -= 0.01 * w.grad"
    )


@pytest.mark.slow
@needs_pytorch_2_6
def test_a_program_that_trains_plain_tensors_with_autograd_grad_is_stopped(workspace):
    update = "w.data -= 0.01 * torch.autograd.grad(loss, w)[0]"
    assert_stopped_early(workspace, "torch.Tensor.requires_grad_", update)


@pytest.mark.slow
@needs_pytorch_2_6
def test_a_program_that_only_computes_gradients_is_not_stopped(workspace):
    program = """if True:
        import torch
        net, attack = torch.nn.Linear(4, 1), torch.zeros(4, requires_grad=True)
        for size in range(1, 50):
            net(torch.rand(size, 4)).sum().backward()  # accumulation, or a Fisher estimate
        for size in range(1, 50):
            torch.nn.Linear(4, 1)(torch.rand(size, 4)).sum().backward()  # a new model each time
        for _ in range(50):
            attack.data += torch.autograd.grad(net(attack).sum(), attack)[0].sign()
        for _ in range(50):
            torch.func.grad(lambda x: x.square().sum())(torch.rand(4))
        net.requires_grad_(False)
        for _ in range(50):
            net(torch.rand(4, requires_grad=True)).sum().backward()  # saliency
        print("computed".upper())"""
    run = workspace.launch_python("-c", program)
    assert "COMPUTED" in run.stdout
    assert "takes optimizer steps" not in run.stdout


@pytest.mark.slow
def test_a_program_that_imports_dpwa_only_after_some_steps_may_still_join(workspace, tmp_path):
    program = TRAINING.format(
        weights="torch.nn.Parameter", update="loss.backward(); w.data -= 0.01 * w.grad"
    )
    program += "from dpwa.adapters.pytorch import DpwaPyTorchAdapter\n"
    program += "DpwaPyTorchAdapter(torch.nn.Linear(1, 1)).close()\n"
    (tmp_path / "train.py").write_text(program)
    run = workspace.launch_python("train.py")
    assert run.returncode == 0, run.stdout


@pytest.mark.slow
@needs("transformers", "accelerate")
def test_a_program_that_also_calls_dpwa_joins_once(workspace, tmp_path):
    assert_one_training(
        tmp_path,
        workspace.launch_python(unchanged.__file__, "trainer", "--explicit"),
        "out/model.safetensors",
        returning=2,
    )


@needs("pytorch_lightning")
@pytest.mark.slow
def test_a_lightning_script_for_ddp_on_two_nodes_joins(workspace, tmp_path):
    assert_one_training(
        tmp_path, workspace.launch_python(unchanged.__file__, "lightning"), "out/final.ckpt"
    )

    assert [file.name for file in tmp_path.glob("first-*")] == ["first-w1"]
    first_batch = [int(word) for word in (tmp_path / "samples-w1").read_text().split()[:8]]
    assert max(first_batch) - min(first_batch) > 64, "DDP would have shuffled"


@pytest.mark.slow
@needs("lightning")
def test_a_lightning_script_keeps_its_backend(workspace):
    program = """if True:
        import lightning, torch
        torch.distributed.is_nccl_available = lambda: True
        lightning.Trainer(devices=1, strategy=lightning.pytorch.strategies.DDPStrategy(process_group_backend="cpu:gloo"))
        print("backend", torch.distributed.get_backend())
        """
    assert "backend cpu:gloo" in workspace.launch_python("-c", program).stdout


def test_the_hooks_preserve_sitecustomize_import_lazily_and_can_be_disabled(workspace, tmp_path):
    (tmp_path / "own/transformers").mkdir(parents=True)
    (tmp_path / "own/sitecustomize.py").write_text("MARK = 'own'")
    (tmp_path / "own/transformers/training_args.py").write_text(
        "class TrainingArguments:\n    def __post_init__(self): pass\n"
        "    should_save = main_process_first = process_index = local_process_index = 0"
    )
    program = (
        "import sys, sitecustomize; early = 'dpwa' in sys.modules; from transformers.training_args import TrainingArguments; "
        "print(sitecustomize.MARK, early, hasattr(TrainingArguments.__post_init__, '__wrapped__'))"
    )
    (tmp_path / "own/transformers/__init__.py").touch()
    path = os.pathsep.join([str(tmp_path / "own"), os.environ.get("PYTHONPATH", "")])

    for switch, expected in (("", "own False True"), ("0", "own False False")):
        run = workspace.launch_python("-c", program, PYTHONPATH=path, DPWA_AUTO=switch)
        assert expected in run.stdout
        assert run.returncode == 1
        assert "never joined the run" in run.stdout


@pytest.mark.slow
def test_workers_build_their_model_with_one_seed_and_train_with_their_own(workspace, tmp_path):
    program = """if True:
        import json, os, random, sys, numpy, torch
        from dpwa.adapters.numpy import DpwaNumpyAdapter
        if sys.argv[1:]:
            numpy.random.seed(0)
        draw = lambda: [torch.rand(1).item(), random.random(), numpy.random.rand()]
        building = draw()
        with DpwaNumpyAdapter(numpy.zeros(1, "f4")), open(os.environ["DPWA_NAME"], "w") as file:
            json.dump(building + draw(), file)"""

    def equal_draws(*arguments, **variables):
        run = workspace.launch_python("-c", program, *arguments, **variables)
        assert run.returncode == 0, run.stdout
        return [
            one == other
            for one, other in zip(
                *(json.loads((tmp_path / name).read_text()) for name in ("w1", "w2"))
            )
        ]

    assert equal_draws() == [True] * 3 + [False] * 3
    assert equal_draws("with its own seed for NumPy") == [True] * 3 + [False, False, True]
    assert equal_draws(DPWA_COMMON_SEED="0") == [False] * 6


@pytest.mark.slow
def test_only_the_child_processes_of_a_launcher_get_the_common_seed(workspace, tmp_path):
    program = """if True:
        import os, subprocess, sys
        child = [sys.executable, "-c", "import random; print(random.random())"]
        count = lambda **variables: len({subprocess.check_output(child, env={**os.environ, **variables}) for _ in range(3)})
        print("distinct:", count(), count(TORCHELASTIC_RUN_ID="1"))"""
    assert "distinct: 3 1" in workspace.launch_python("-c", program).stdout
    (tmp_path / "conda").write_text(program)
    assert "distinct: 1 1" in workspace.launch_python("conda").stdout


def test_a_staggered_worker_imports_its_framework_while_the_first_one_prepares(workspace, tmp_path):
    (tmp_path / "transformers").mkdir()
    (tmp_path / "transformers/__init__.py").touch()
    (tmp_path / "transformers/lazy.py").write_text(
        "import os; open('imported-' + os.environ['DPWA_NAME'], 'w').close()"
    )
    program = """if True:
        import os, pathlib, time
        from transformers import lazy
        while not any("Waiting until" in log.read_text() for log in pathlib.Path("dpwa-logs").glob("w2.log")):
            time.sleep(0.01)
        with open("order", "a") as file:
            print(os.environ["DPWA_NAME"], os.path.exists("imported-w2"), file=file)
    """
    run = workspace.launch_python("-c", program, DPWA_STAGGER="1", DPWA_REQUIRE_JOIN="0")
    assert (tmp_path / "order").read_text() == "w1 True\nw2 True\n", run.stdout
