"""Runs the loop of an unchanged Accelerate script as a worker."""

from __future__ import annotations

import atexit
import os
import re
import sys
from collections.abc import Iterator
from multiprocessing.sharedctypes import Synchronized
from typing import TYPE_CHECKING, Any, Callable

import torch

from ..._data.loaders import copy_of
from ..._data.position import TOLERANCE
from ..._process import identity
from ...loop import Loader, join
from .. import evaluations, standby
from .averages import Averages
from .counter import StepCounter
from .template import OtherScriptError, Script, find_frozen_models
from .variables import Variables

if TYPE_CHECKING:
    from accelerate import Accelerator

# After this many steps of a worker, the script has shown how it treats its schedulers and copies.
CHECKED_STEP = 3

# Scripts divide by the number of batches in an epoch, so an epoch that the other workers have
# completed still gets one step. With more and shorter epochs than this, it gets none, because those
# steps would be a large part of the run.
MANY_EPOCHS = 20
SHORT_EPOCH = 50

# A script logs its evaluations like everything else, so their names must tell them. Those of the
# second pattern may also belong to the training, unless the script has just read another loader.
EVALUATION = r"(eval|evaluation|val|valid|validation|test)(?![a-z])"
CERTAIN_METRIC = re.compile(rf"^{EVALUATION}", re.IGNORECASE)
LIKELY_METRIC = re.compile(rf"(?<![a-z]){EVALUATION}|^(accuracy|perplexity)$", re.IGNORECASE)


class ScriptWorker:
    """Makes the edits of the guide for Accelerate, from outside the script.

    The script's loop over epochs stays. Each iteration over its loader is one :meth:`epoch`, which
    lasts until the workers together have completed it. The script calls :meth:`computes_gradients`
    and :meth:`stepped` through Accelerate.

    The script's counter reaches ``max_train_steps`` only when the run is done and the script is in
    its last epoch. A saver that is behind gets there with steps that have no effect.

    Args:
        start_trackers: Starts the script's trackers in a worker that has become the main process.
    """

    def __init__(
        self,
        accelerator: Accelerator,
        script: Script,
        variables: Variables,
        start_trackers: Callable[[], None],
    ) -> None:
        self._accelerator = accelerator
        self._script = script
        self._variables = variables
        self._start_trackers = start_trackers

        self._averages = Averages(variables.read(), script.models)
        self._loader = _join(script, self._averages.followed)
        self._training = self._loader.training
        self._core = self._training.core
        self._core.is_unchanged_program = True
        self._core.frozen_models = find_frozen_models(variables.read(), self._averages.followed)
        self._core.engine.step_state.has_tracker = any(
            str(tracker) != "tensorboard" for tracker in accelerator.log_with
        )

        #: The global step at which this worker has joined the run.
        self._joined_at = int(self._training.clock + TOLERANCE)
        first_step = min(max(script.first_step, self._joined_at), script.steps - 1)
        self._counter = StepCounter(script.counter, first_step)
        self._epoch = script.first_epoch
        self._steps = 0  #: the script's optimizer steps, including those without effect
        self._evaluated_at: int | None = None  #: their number when it last read another loader
        self._batches = 0  #: the batches that it has got since the last one
        self._trained_batches = 0  #: those of them that it has computed gradients for
        self._has_gradients = False  #: whether it has done so for the current batch
        # After a resume, older scripts skip the first batches of the epoch with ``continue``.
        is_resumed = script.first_step or script.first_epoch or self._core.resumption.clock
        self._may_skip = len(script.loader) if is_resumed else 0

        if script.output_dir:
            os.makedirs(script.output_dir, exist_ok=True)  # only the first main process has
        atexit.register(self._fail_if_unfinished)

    @property
    def has_ended(self) -> bool:
        """Whether the script has reached its ``max_train_steps``."""
        return self._counter.step == self._script.steps

    def is_for(self, optimizer: torch.optim.Optimizer) -> bool:
        return optimizer is self._script.optimizer

    # The loop.

    def epoch(self, variables: Variables) -> Iterator[Any]:
        """Yields the batches of the script's next epoch."""
        self._variables = variables
        identity.mute(False)
        self._counter.show(variables)
        if self._is_skipped():
            self._end_epoch()
            return

        steps_before = self._steps
        try:
            yield from self._checked(self._loader.epoch_of_run(self._epoch))
            # The counter may be behind the run, and the script derives its epoch from it.
            while self._steps > steps_before and self._counter.step < self._last_step_of_epoch():
                yield from self._checked(self._loader.epoch_of_run(self._epoch))
        finally:
            # Without a step, the script has only looked at its data.
            if self._steps > steps_before:
                self._end_epoch()

    def _is_last_epoch(self) -> bool:
        return self._epoch + 1 >= self._script.epochs

    def _last_step_of_epoch(self) -> int:
        return min((self._epoch + 1) * self._script.steps_per_epoch, self._script.steps)

    def _is_complete_at(self, step: float) -> bool:
        """Returns whether the run had completed the script's epoch at a global step."""
        return step + TOLERANCE >= self._last_step_of_epoch()

    def _is_skipped(self) -> bool:
        script = self._script
        has_short_epochs = script.epochs > MANY_EPOCHS and script.steps_per_epoch < SHORT_EPOCH
        if not has_short_epochs or self._is_last_epoch():
            return False
        # The code after an epoch may use variables that the first step assigns.
        return self._steps > 0 and self._is_complete_at(self._training.clock)

    def _checked(self, batches: Iterator[Any]) -> Iterator[Any]:
        for batch in batches:
            self._stand_by()
            self._batches += 1
            self._has_gradients = False
            yield batch
            while self._has_skipped_batch():
                self._may_skip -= 1
                yield batch
            self._counter.check(self._variables)
            self._trained_batches += self._has_gradients
            if self._trained_batches > self._script.accumulation:
                raise OtherScriptError(
                    f"it takes no optimizer step after {self._script.accumulation} batches, which "
                    "is its gradient_accumulation_steps"
                )

    def _has_skipped_batch(self) -> bool:
        """The run knows which batches are left after a resume, so one that is skipped is kept."""
        return self._may_skip > 0 and self._steps == 0 and not self._has_gradients

    def _end_epoch(self) -> None:
        # A worker that has joined late must not replace the files of the run's earlier epochs.
        identity.mute(self._is_complete_at(self._joined_at) and not self._is_last_epoch())
        self._epoch += 1
        self._counter.show(self._variables)
        self._show_role()
        if self.has_ended:
            self._training.finish()

    # The steps.

    def computes_gradients(self, loss: torch.Tensor) -> None:
        """Notes a call of ``accelerator.backward()``."""
        self._has_gradients = True
        self._training.loss = loss.detach()

    def stepped(self) -> None:
        """Notes a call of ``optimizer.step()``. During an accumulation, Accelerate ignores it."""
        self._has_gradients = True
        if not self._accelerator.sync_gradients:
            return
        if not self._batches:
            raise OtherScriptError("it takes a step without a batch from its first prepared loader")
        self._steps += 1
        self._batches = 0
        self._trained_batches = 0
        self._has_gradients = False
        if self._training.steps_taken == CHECKED_STEP:
            self._require_steady_schedulers()
            self._averages.require_constant_copies()

        self._stand_by()
        may_end = self._training.done and self._is_last_epoch()
        self._counter.advance(
            self._variables,
            clock=self._script.steps if self._training.done else self._training.clock,
            limit=self._script.steps if may_end else self._script.steps - 1,
            is_main=self._training.is_main,
        )
        self._show_progress()
        self._show_role()
        if self._training.is_main:
            self._start_trackers()

    def _require_steady_schedulers(self) -> None:
        if any(one.follows_steps and one.idle for one in self._core.schedules.all):
            raise OtherScriptError("it does not step its scheduler after each optimizer step")

    def _show_progress(self) -> None:
        """Updates the script's other counters. It adds 1 to each of them later."""
        values = self._variables.read()
        bar = values.get("progress_bar")
        if bar is not None and getattr(bar, "total", None) == self._script.steps:
            bar.n = self._counter.step - 1
        # kohya saves this shared value in its state, and derives the epoch of a resume from it.
        shared_step = values.get("current_step")
        if isinstance(shared_step, Synchronized):
            shared_step.value = self._counter.step - 1

    def _show_role(self) -> None:
        """kohya reads this flag only once. If that worker were lost, nobody would save."""
        if isinstance(self._variables.read().get("is_main_process"), bool):
            self._variables.write("is_main_process", identity.is_main_process())

    # Evaluations.

    def evaluate(self, batches: Iterator[Any]) -> Iterator[Any]:
        """Yields the batches of another prepared loader, which a script has for evaluations."""
        self._evaluated_at = self._steps
        with evaluations.evaluating(self._training):
            yield from batches

    def logs(self, values: dict[str, object]) -> None:
        """Notes a call of ``accelerator.log()``."""
        pattern = LIKELY_METRIC if self._evaluated_at == self._steps else CERTAIN_METRIC
        metrics = {name: one for name, one in values.items() if pattern.search(str(name))}
        evaluations.report(self._training, self._counter.step, metrics)

    # The end.

    def _stand_by(self) -> None:
        if self._training.done:
            standby.stand_by(self._core)

    def _fail_if_unfinished(self) -> None:
        """Each worker would stop by itself, and the last one would overwrite the result."""
        core = self._core
        has_other_cause = hasattr(sys, "last_value") or core.is_terminated or core.is_forked
        if core.has_peers and core.is_in_run and not has_other_cause:
            reason = (
                f"it has left its loop at step {self._counter.step} of {self._script.steps}. Any "
                "model that it has saved is not that of all workers"
            )
            remedy = (
                "For early stopping, use dpwa.join() and stop(); see docs/guides/frameworks.md."
            )
            standby.fail(core, OtherScriptError(reason, remedy))


def _join(script: Script, averages: list[object]) -> Loader:
    epochs, rest = divmod(script.steps, script.steps_per_epoch)
    try:
        return join(
            script.models[0] if len(script.models) == 1 else script.models,
            script.optimizer,
            copy_of(script.loader),  # iterating over the loader itself would come back here
            epochs=None if rest else epochs,
            steps=script.steps if rest else None,
            accumulation=script.accumulation,
            scheduler=script.schedulers,
            scheduler_interval="step" if script.accumulation == 1 else None,
            steps_done=script.first_step or script.first_epoch * script.steps_per_epoch,
            ddp_ranks=1,
            ema=averages,
        )
    except TypeError as error:
        # Its advice is about the arguments of dpwa.join().
        raise OtherScriptError(f"dpwa.join() needs more arguments: {error}".rstrip(".")) from None
