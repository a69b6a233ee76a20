"""The integrations with the real frameworks and the real launchers."""

import json
import socket
import subprocess
import sys

import pytest
import torch

from tests.support.paths import PROGRAMS
from tests.support.skips import needs

pytestmark = [pytest.mark.versions, needs("transformers", "accelerate", "peft", "lightning")]

TORCHRUN = [sys.executable, "-m", "torch.distributed.run", "--standalone", "--nproc_per_node", "2"]
DPWA_RUN = [sys.executable, "-m", "dpwa", "run", "--workers", "2", "--", sys.executable]

# The data have 480 samples, so two workers take 60 batches of 4 in an epoch.
PROGRAM = PROGRAMS / "four_frameworks.py"

FINAL_MODELS = {
    "trainer": "out/*model.safetensors",
    "lightning": "final*.ckpt",
    "accelerate": "model*.pt",
    "loop": "model*.pt",
}

#: options for the run that is killed
HARDER = {
    "trainer": ["--lora", "--bf16", "--accumulation", 2, "--best"],
    "lightning": ["--bf16", "--accumulation", 2, "--loader-workers", 1],
    "accelerate": ["--bf16", "--accumulation", 2],
    "loop": [],
}


@pytest.fixture
def train(tmp_path, framework):
    def train(launcher, *options, survivors=(0, 1)):
        """Returns the reports of the workers that should have ended, and the output of all."""
        for file in tmp_path.glob("progress*"):
            file.unlink()
        command = [*launcher, PROGRAM, framework, *options]
        run = subprocess.run(
            list(map(str, command)),
            cwd=tmp_path,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            text=True,
            timeout=600,
        )
        written = sorted(file.name for file in tmp_path.glob("report*"))
        assert written == [f"report{worker}.json" for worker in survivors], run.stdout
        return [
            json.loads((tmp_path / f"report{worker}.json").read_text()) for worker in survivors
        ], run.stdout

    return train


@pytest.fixture
def assert_saved(tmp_path, framework):
    def assert_saved(report):
        from safetensors.torch import load_file

        from tests.support.programs.four_frameworks import digest

        (path,) = tmp_path.glob(FINAL_MODELS[framework])
        tensors = (
            load_file(path)
            if path.suffix == ".safetensors"
            else torch.load(path, weights_only=False)
        )
        assert digest(tensors.get("state_dict", tensors).values()) == report["trained"]

    return assert_saved


@pytest.mark.parametrize(
    "framework",
    [
        "trainer",
        pytest.param("lightning", marks=pytest.mark.slow),
        pytest.param("accelerate", marks=pytest.mark.slow),
        pytest.param("loop", marks=pytest.mark.slow),
    ],
)
def test_equal_workers_divide_an_epoch_and_save_one_merged_model_without_a_process_group(
    train, assert_saved
):
    reports, output = train(TORCHRUN, "--in-step", 55)

    assert [report["has_group"] for report in reports] == [False, False]
    assert len({row for report in reports for row in report["rows"]}) == 480
    # Near the end, a worker helps with what it has not seen the other one read.
    first, second = (set(report["rows"][: 4 * 50]) for report in reports)
    assert not first & second
    assert output.count("; all samples read") == 1, output
    assert "Samples: 480 of 480 read" in reports[0]["summary"]
    assert reports[1]["model"] == reports[0]["model"]
    assert_saved(reports[0])
    assert output.count("learning rate × 2") == 1, output
    assert "which are now averaged" not in output
    assert "firewall" not in output
    for report in reports:
        assert report["rates"][0] == 1e-3
        assert report["rates"][-1] < 2e-4


@pytest.mark.parametrize("framework", HARDER)
@pytest.mark.slow
def test_all_resume_after_a_kill_and_the_survivor_of_a_second_kill_saves(
    framework, train, assert_saved
):
    options = "--epochs", 3, "--save-every", 10, *HARDER[framework]
    # Halfway between two checkpoints.
    train(DPWA_RUN, *options, "--in-step", 66, "--kill", "0:66", "1:66", survivors=[])
    (report,), _ = train(DPWA_RUN, *options, "--in-step", 20, "--kill", "0:20", survivors=[1])

    # Both had saved after 60 of 180 batches, so the schedule continues at two thirds of the
    # rate.
    assert report["rates"][0] / 1e-3 == pytest.approx(2 / 3, abs=0.08)
    # The survivor takes its own 120 batches, and about 100 that the other has left.
    assert len(report["rows"]) / 4 == pytest.approx(230, abs=20)
    assert_saved(report)


@pytest.mark.parametrize("framework", ["trainer"])
@pytest.mark.slow
def test_one_worker_stops_all_early_and_a_stream_is_sharded(train, assert_saved):
    reports, _ = train(
        TORCHRUN,
        "--stream",
        "--steps",
        100_000,
        "--best",
        "--stop-early",
        "--save-every",
        30,
        "--in-step",
        30,
    )
    first, second = (set(report["rows"][: 4 * 20]) for report in reports)
    assert not first & second
    assert max(len(report["rates"]) for report in reports) < 10_000
    assert_saved(reports[0])


@pytest.mark.slow
def test_torchrun_on_two_machines_needs_no_shared_folder(tmp_path, exit_stack):
    with socket.create_server(("127.0.0.1", 0)) as free:
        port = free.getsockname()[1]
    homes = [tmp_path / "first", tmp_path / "second"]
    runs = []
    for node, home in enumerate(homes):
        home.mkdir()
        (home / "dpwa.yaml").write_text("final_model: all\n")
        for name in ("progress0", "progress1"):  # only the test's own means to begin together
            (home / name).symlink_to(tmp_path / name)
        torchrun = [
            *TORCHRUN[:3],
            "--nnodes",
            2,
            "--node_rank",
            node,
            "--master_addr",
            "127.0.0.1",
            "--master_port",
            port,
        ]
        command = list(map(str, [*torchrun, "--nproc_per_node", 1, PROGRAM, "loop"]))
        runs.append(
            subprocess.Popen(
                command, cwd=home, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True
            )
        )
        exit_stack.callback(runs[-1].kill)
    output = "".join(run.communicate(timeout=600)[0] for run in runs)

    assert [run.returncode for run in runs] == [0, 0], output
    first, second = (
        json.loads((home / f"report{node}.json").read_text()) for node, home in enumerate(homes)
    )
    assert "Method sparse" in output
    assert second["model"] == first["model"], output
