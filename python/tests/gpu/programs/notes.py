"""Keeps the workers of a program together, and writes the notes by which its test judges it.

Importing this module imports neither Dpwa nor a framework, and does not start CUDA.
"""

import json
import os
import sys
import time
from pathlib import Path

import torch
from torch import nn

from tests.gpu.programs import tasks
from tests.support import devices
from tests.support.waiting import TIMEOUT

NAME = os.environ.get("DPWA_NAME", "alone")
PEER = {"w1": "w2", "w2": "w1"}.get(NAME)
IS_SIMULATED = devices.GPU is not None

# A whole run takes seconds, so one worker could finish it while the other still compiles. Hence
# they meet after their first steps, and a worker slows down while it is far ahead. It does not
# stop, because its peer may need one of its steps to join or to recover.
MEETING_STEP = 3
LARGEST_LEAD = 30
SLOW_STEP_SECONDS = 0.5

# Messages get time to arrive, as with a real model.
SHORTEST_STEP_SECONDS = 0.008

SAMPLED_STEP = tasks.STEPS * 2 // 5
SAMPLED_VALUES = 2000
CYCLES_PER_SECOND = 1.7e9

steps = 0  #: of this process
_notes = {"name": NAME}
_last_step_end = 0.0


def write(**values):
    """Adds values to this process's notes, which survive if it is killed."""
    _notes.update(values)
    temporary = Path(f"notes-{NAME}-{os.getpid()}.tmp")
    temporary.write_text(json.dumps(_notes))
    temporary.replace(temporary.with_suffix(".json"))


def occupy_gpu(seconds):
    """Stands for a larger model: the host returns at once, and the current stream stays busy."""
    if IS_SIMULATED:
        devices.GPU.work(seconds)
    else:
        torch.cuda._sleep(int(seconds * CYCLES_PER_SECOND))


def end_step(model, seconds=SHORTEST_STEP_SECONDS, stays_with_peer=True):
    """Counts a step, and lets it take at least some seconds. It waits for the GPU only twice."""
    global steps, _last_step_end
    steps += 1
    with open(f"steps-{NAME}", "ab") as file:
        file.write(b".")
    devices.assert_no_races()
    if not PEER:
        return

    if steps == MEETING_STEP:
        wait_until(lambda: _steps_of(PEER) >= MEETING_STEP, TIMEOUT)
    if stays_with_peer:
        wait_until(lambda: _steps_of(NAME) - _steps_of(PEER) <= LARGEST_LEAD, SLOW_STEP_SECONDS)
    time.sleep(max(0, _last_step_end + seconds - time.monotonic()))
    _sample_weights(model)
    _last_step_end = time.monotonic()


def wait_until(condition, seconds):
    deadline = time.monotonic() + seconds
    while not condition() and time.monotonic() < deadline:
        time.sleep(0.005)


def save_and_evaluate(model, fresh, data=tasks.points):
    """Returns a function that saves a model, and notes the test loss of a fresh one with that file."""

    @torch.no_grad()
    def save(path):
        torch.save(model.state_dict(), path)
        fresh.load_state_dict(torch.load(path, "cpu"))
        inputs, labels = data(2048, tasks.TEST)
        write(loss=nn.functional.cross_entropy(fresh.float().eval()(inputs), labels).item())

    return save


def _steps_of(name):
    path = Path(f"steps-{name}")
    return path.stat().st_size if path.exists() else 0


def _sample_weights(model):
    """Samples the weights at the start, and when the first worker is far into the run."""
    signal = Path("sample-now")
    if steps == 1:
        write(first_weights=_sample(model))
    elif "weights" not in _notes and (steps == SAMPLED_STEP or signal.exists()):
        signal.touch()
        write(weights=_sample(model), is_asynchronous=_stages_asynchronously())


def _sample(model):
    trained = [one.detach().reshape(-1) for one in model.parameters() if one.requires_grad]
    return torch.cat([one[:: len(one) // SAMPLED_VALUES | 1].float() for one in trained]).tolist()


def _stages_asynchronously():
    # An unchanged program has no reference to its training.
    trainings = sys.modules["dpwa._training.core"]._open.values()
    return any(
        one.worker.status()["decisions"]["stagesAsynchronously"]
        for one in trainings
        if one.is_in_run
    )
