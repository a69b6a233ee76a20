"""Lets only the saver run the rest of a script that believes that it runs alone. The engine's ``Saving`` has the rules."""

from __future__ import annotations

import contextlib
import multiprocessing
import os
import signal
import sys
import weakref
from typing import Any

from .._native.engine import LOGGER
from .._native.signals import TerminationWatch
from .._process import machine
from ..training import Training
from ..worker import close_at_exit_of_child


def stand_by(training: Training) -> None:
    """Returns in the saver, in a worker that replaces it, and in all workers if it trains again. Otherwise, it ends the process.

    Call it in all ranks, directly after the final merge. Further calls do nothing.
    """
    if training._on_next:
        return
    merge, worker = training._merge().core.collective, training.worker
    with contextlib.ExitStack() as handlers:
        # The script's own handlers might save this worker's weights. Only the main thread can replace them.
        for number in () if training.is_main_worker else (signal.SIGINT, signal.SIGTERM):
            with contextlib.suppress(ValueError):
                handlers.callback(
                    signal.signal, number, signal.signal(number, signal.SIG_DFL) or signal.SIG_DFL
                )
        try:
            code = (
                128 + signal.SIGTERM
                if training.is_terminated and not training.is_main_worker
                else merge.stand_by()
            )
            if code >= 0:
                exit_now(training, code)
            merge.take_final_model()
            if not training.is_main_worker and not merge.read().has_final_model:
                raise RuntimeError("it has not received the final model")
        except Exception as error:
            fail(training, f"This worker cannot run the rest of the program: {error}")

    def on_next() -> None:
        if at_exit.detach():
            machine.followers_turn().release()
            worker.core.release_standbys(trains_again=True)

    # Finalizers run in reverse order, so the worker is still open. This one also keeps the training alive.
    at_exit = weakref.finalize(worker, _on_exit, training)
    close_at_exit_of_child(at_exit)
    training._on_next = on_next
    _watch(worker)


def keep_final_model(training: Training) -> None:
    """Writes the saver's rescue file, or waits for a follower's turn. Call it in all ranks, once the script has its signal handlers."""
    _watch(training.worker)
    training.worker.core.keep_final_model()
    training.worker.core.release_model()
    if not training.is_main_worker:
        LOGGER.warning(
            "This worker now repeats the code between two trainings. If that appends to a file or uploads, guard it with the "
            "flag for the main process."
        )
        training._island.lead("follow the saver", lambda: bool(machine.followers_turn().acquire()))


def fail(training: Training, message: object) -> None:
    """Ends the process of a worker that has no trained model."""
    LOGGER.error("%s", message)
    exit_now(training, 1)


def _watch(worker: Any) -> None:
    if not worker.core.termination.has_come:
        worker.core.termination = TerminationWatch()


def _on_exit(training: Any) -> None:
    """A preempted saver releases nobody, so that the next worker takes over."""
    if training._process == os.getpid() and not training.worker.core.termination.has_come:
        training.worker.core.release_standbys(trains_again=False)


def exit_now(training: Training, code: int) -> None:
    """Exits without the script's ``finally`` blocks and exit handlers, which might save this worker's weights."""
    try:
        training.close()
        sys.stdout.flush()
        sys.stderr.flush()
        for child in multiprocessing.active_children():
            child.terminate()
    finally:
        os._exit(code)
