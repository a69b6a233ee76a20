"""The only module that touches private members of transformers.

Any release may rename them, so each is also listed in ``_frameworks/private_members.py``, which has
it checked before the first step.
"""

from __future__ import annotations

import contextlib
import math
from typing import Any, Callable, NamedTuple

from transformers import Trainer, TrainerCallback

from ..._patches.members import replaced, wrapped

# The private methods of the Trainer that Dpwa overrides.
INNER_TRAINING_LOOP = "_inner_training_loop"
LOAD_OPTIMIZER_AND_SCHEDULER = "_load_optimizer_and_scheduler"
LOAD_RNG_STATE = "_load_rng_state"
MAYBE_LOG_SAVE_EVALUATE = "_maybe_log_save_evaluate"
DETERMINE_BEST_METRIC = "_determine_best_metric"
SAVE_CHECKPOINT = "_save_checkpoint"
SAVE_OPTIMIZER_AND_SCHEDULER = "_save_optimizer_and_scheduler"


class SaveModelCall(NamedTuple):
    """The arguments of ``Trainer.save_model``, one of which is private."""

    output_dir: str | None
    #: Whether the Trainer itself calls, as for a checkpoint. Such a call does not push to the Hub.
    is_internal: bool
    options: dict[str, object]

    @classmethod
    def parse(
        cls, output_dir: str | None = None, _internal_call: bool = False, **options: object
    ) -> SaveModelCall:
        return cls(output_dir, _internal_call, options)

    def send_to(self, save_model: Callable[..., object]) -> object:
        return save_model(self.output_dir, _internal_call=self.is_internal, **self.options)


def save_checkpoint(trainer: Trainer) -> None:
    """Writes a checkpoint as the Trainer's loop does, which goes through Dpwa's override."""
    trainer._save_checkpoint(trainer.model, None)


def last_logged_step(trainer: Trainer) -> int:
    return int(trainer._globalstep_last_logged)


def start_log_at(trainer: Trainer, step: int, tokens: int) -> None:
    """Sets the point from which the Trainer measures its next loss and its tokens per second."""
    trainer._globalstep_last_logged = step
    if hasattr(trainer, "_initial_num_input_tokens_seen"):  # not in older versions
        trainer._initial_num_input_tokens_seen = tokens


def set_total_loss(trainer: Trainer, total: float) -> None:
    """Sets the sum that the Trainer divides by its last step to report ``train_loss``."""
    trainer._total_loss_scalar = total


def reset_logger(callback: TrainerCallback) -> None:
    """Makes a callback such as ``WandbCallback`` run its setup again at its next event."""
    if hasattr(callback, "_initialized"):
        callback._initialized = False


def replace_epochs(
    trainer: Trainer, patches: contextlib.ExitStack, replacement: Callable[[], None]
) -> None:
    """Calls a function in place of each epoch. Older versions have no method for an epoch."""
    if hasattr(trainer, "_run_epoch"):
        patches.enter_context(replaced(trainer, "_run_epoch", lambda **_: replacement()))


def recount_steps_of_epochs(
    trainer: Trainer, patches: contextlib.ExitStack, accumulation: Callable[[], int]
) -> None:
    """Makes each epoch derive its steps from the current accumulation, as older versions do."""

    def run_epoch(original: Callable[..., None], **options: Any) -> None:
        batches = options["steps_in_epoch"]
        options["num_update_steps_per_epoch"] = math.ceil(batches / accumulation())
        original(**options)

    if hasattr(trainer, "_run_epoch"):
        patches.enter_context(wrapped(trainer, "_run_epoch", run_epoch))
