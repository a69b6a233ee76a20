"""Lets only the saver run the rest of an unchanged script.

Such a script believes that it runs alone, so after ``train()`` it evaluates, saves and uploads
without a guard. The other workers therefore *stand by* inside ``train()``, until one of three
things happens:

- The saver's script ends. They exit without returning.
- The saver is lost. The next worker returns in its place.
- The saver starts another training. All return with its weights, and follow it there. The module
  ``followers`` gives them the files that it has saved.

The engine's ``Saving`` class decides which. This module handles the process: signals and exits.
"""

from __future__ import annotations

import contextlib
import signal
import weakref
from collections.abc import Iterator
from typing import NoReturn

from .._native.log import LOGGER
from .._native.signals import TerminationWatch
from .._process import machine, program
from .._training.core import TrainingCore
from .._worker.handle import close_at_exit_of_child
from . import followers

# The exit code by which shells report a process that SIGTERM has ended.
TERMINATED = 128 + signal.SIGTERM


def stand_by(training: TrainingCore) -> None:
    """Returns if this worker is to run the rest of the script. Otherwise, it ends the process.

    Call it in all ranks, directly after the final merge. Further calls do nothing.
    """
    if training.on_next_training:
        return
    training.merge()
    if training.is_main_worker:
        _wait_for_turn(training)
    else:
        with _default_signal_handlers():
            _wait_for_turn(training)
    if followers.is_follower(training):
        _wait_for_other_followers(training)
    _release_others_later(training)
    watch_termination(training)


def _wait_for_turn(training: TrainingCore) -> None:
    merge = training.merge().core.collective
    try:
        exit_if_preempted(training)
        exit_code = merge.stand_by()
        if exit_code >= 0:
            exit_now(training, exit_code)
        merge.take_final_model()
        if not training.is_main_worker and not merge.read().has_final_model:
            raise RuntimeError("it has not received the final model")
    except Exception as error:
        fail(training, f"This worker cannot run the rest of the program: {error}")


def _wait_for_other_followers(training: TrainingCore) -> None:
    """Lets those of one machine run in turn, because they read and write the same files."""
    LOGGER.warning(
        "This worker now repeats the code between two trainings. If that appends to a file "
        "or uploads, guard it with the flag for the main process."
    )
    training.island.lead("follow the saver", lambda: bool(machine.followers_turn().acquire()))


@contextlib.contextmanager
def _default_signal_handlers() -> Iterator[None]:
    """Suspends the script's handlers, which might save this worker's weights as the model."""
    with contextlib.ExitStack() as restore:
        for number in (signal.SIGINT, signal.SIGTERM):
            with contextlib.suppress(ValueError):  # only the main thread can replace them
                previous = signal.signal(number, signal.SIG_DFL)
                restore.callback(signal.signal, number, previous or signal.SIG_DFL)
        yield


def _release_others_later(training: TrainingCore) -> None:
    """Tells the waiting workers when this script exits or trains again, whichever comes first."""

    def on_exit() -> None:
        # A preempted saver releases nobody, so that the next worker takes over.
        if not training.is_forked and not _has_received_sigterm(training):
            training.engine.release_standbys(trains_again=False)

    def on_next_training() -> None:
        was_pending = finalizer.detach()
        if was_pending:
            followers.leave_receipts(training)
            machine.followers_turn().release()
            training.engine.release_standbys(trains_again=True)

    # Finalizers run in reverse order, so the worker is still open. This one also keeps the training
    # alive.
    finalizer = weakref.finalize(training.worker, on_exit)
    close_at_exit_of_child(finalizer)
    training.on_next_training = on_next_training


def watch_termination(training: TrainingCore) -> None:
    """Watches for SIGTERM again, after the training or a framework has restored the handlers."""
    if not _has_received_sigterm(training):
        training.engine.termination = TerminationWatch()


def _has_received_sigterm(training: TrainingCore) -> bool:
    """Asks this process only. An island's ``is_terminated`` is as old as its last step."""
    watch = training.engine.termination
    assert watch is not None
    return watch.has_come


def exit_if_preempted(training: TrainingCore) -> None:
    """Ends a worker that has received SIGTERM, unless it is the one that may save."""
    if training.is_terminated and not training.is_main_worker:
        exit_now(training, TERMINATED)


def fail(training: TrainingCore, message: object) -> NoReturn:
    """Ends the process of a worker that has no trained model."""
    LOGGER.error("%s", message)
    exit_now(training, 1)


def exit_now(training: TrainingCore, code: int) -> NoReturn:
    """Exits without the script's ``finally`` blocks and exit handlers, which might save."""
    try:
        training.close()
    finally:
        program.exit_abruptly(code)
