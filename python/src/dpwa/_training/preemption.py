"""Lets a worker pass its updates on before a signal ends a script that has no handler for it."""

from __future__ import annotations

import contextlib
import signal
import threading
from types import FrameType
from typing import Any, NoReturn, Protocol

import torch

from .._islands.group import Island
from .._native.signals import TerminationWatch, can_set_handlers
from .._process import program
from ..result import MergeResult
from .steps import StepBoundaries

# While code of these packages runs, the weights or the engine may be in the middle of a step.
BUSY_PACKAGES = (
    "dpwa._adapters.",
    "dpwa._native.",
    "dpwa._training.",
    "dpwa._worker.",
    "dpwa.adapters.",
    "torch.optim.",
)

# The seconds after which a signal that has come at such a moment is raised again.
RETRY = 0.05


class PreemptedTraining(Protocol):
    """The members of ``TrainingCore`` that a signal needs."""

    island: Island
    boundaries: StepBoundaries
    result: MergeResult | None

    @property
    def is_forked(self) -> bool: ...

    @property
    def is_main_worker(self) -> bool: ...

    @property
    def is_terminated(self) -> bool: ...

    def hand_over(self, is_mid_step: bool = False) -> bool: ...

    def close(self) -> None: ...


class Preemption(TerminationWatch):
    """Handles the signals for which the script has no handler of its own.

    The worker leaves inside the handler, because an evaluation may outlast a cloud's notice. The
    ranks of an island must leave together, so they do that at the end of their step.

    Args:
        handles_interrupt: Whether Ctrl-C ends the training. A script that calls Dpwa itself may
            mean to go on after a ``KeyboardInterrupt``, as in a notebook.
    """

    def __init__(self, training: PreemptedTraining, handles_interrupt: bool) -> None:
        super().__init__()
        self._training = training
        self._signal: int | None = None
        self._is_leaving = False
        defaults: dict[int, Any] = {signal.SIGTERM: signal.SIG_DFL}
        if handles_interrupt:
            defaults[signal.SIGINT] = signal.default_int_handler
        self._defaults = {
            number: default
            for number, default in defaults.items()
            if can_set_handlers() and signal.getsignal(number) == default
        }
        for number in self._defaults:
            signal.signal(number, self._receive)

    def remove(self) -> None:
        super().remove()
        if not self._is_leaving and self._signal is None:
            self._restore_defaults()

    def leave_if_due(self) -> None:
        """Ends the worker if a signal has come. Call it between two steps, in all ranks."""
        # The signal may have reached only another rank.
        is_unhandled = signal.getsignal(signal.SIGTERM) == self._receive
        if self._signal is not None or (self._training.is_terminated and is_unhandled):
            if self._training.island.size == 1 or self._training.is_terminated:
                self._leave(is_mid_step=False)

    def _restore_defaults(self) -> None:
        for number, default in self._defaults.items():
            if signal.getsignal(number) == self._receive and can_set_handlers():
                signal.signal(number, default)

    def _receive(self, number: int, frame: FrameType | None) -> None:
        training = self._training
        if self._is_leaving and not training.is_forked:
            return
        if training.is_forked or not training.boundaries.taken:
            signal.signal(number, self._defaults[number])  # there is nothing to pass on
            signal.raise_signal(number)
            return

        self.has_come = True
        self._signal = self._signal or number
        if hasattr(signal, "SIGCHLD"):
            # The signal also ends the loader's processes, for which PyTorch would raise an error.
            signal.signal(signal.SIGCHLD, signal.SIG_DFL)
        if training.island.size > 1:
            return
        if _is_busy(frame):
            retry = threading.Timer(RETRY, self._raise_again)
            retry.daemon = True
            retry.start()
            return
        self._leave(is_mid_step=True)

    def _raise_again(self) -> None:
        if not self._is_leaving and self._signal is not None:
            signal.raise_signal(self._signal)

    def _leave(self, is_mid_step: bool) -> None:
        if self._is_leaving:
            return
        self._is_leaving = True
        training = self._training
        with torch.inference_mode(False):
            self._is_leaving = training.hand_over(is_mid_step)
        if not self._is_leaving:
            return

        # Only the worker with the merged model may run a script's "except KeyboardInterrupt".
        if self._signal == signal.SIGINT and training.result and training.is_main_worker:
            self._restore_defaults()
            raise KeyboardInterrupt
        self._exit(self._signal or signal.SIGTERM)

    def _exit(self, number: int) -> NoReturn:
        with contextlib.suppress(Exception):
            self._training.close()
        program.exit_by_signal(number)


def _is_busy(frame: FrameType | None) -> bool:
    while frame is not None:
        if str(frame.f_globals.get("__name__")).startswith(BUSY_PACKAGES):
            return True
        frame = frame.f_back
    return False
