"""Patches a Trainer for the duration of one ``fit()``, ``validate()``, ``test()`` or the like."""

from __future__ import annotations

import contextlib
import functools
from pathlib import Path
from typing import TYPE_CHECKING, Any, Callable, Protocol

from ..._islands.group import current_island
from ..._native.engine import ConfigurationError
from ..._process import nesting
from ..session import Session
from . import internals, logger_versions, package
from .bases import without_dpwa
from .fit import Fit
from .hooks import Recipient, call_hook

if TYPE_CHECKING:
    from lightning.pytorch import Trainer

# Callbacks that would make each worker train something different, with advice for the error.
UNSUPPORTED_CALLBACKS = {
    "LearningRateFinder": "Tune with a single worker, and pass the result to all.",
    "BatchSizeFinder": "Tune with a single worker, and pass the result to all.",
    "StochasticWeightAveraging": (
        "Use the WeightAveraging callback instead; Dpwa merges its average across workers."
    ),
}


class ProcessLauncher(Protocol):
    """The launcher with which Lightning starts the other ranks of an island."""

    def launch(self, function: Callable[..., object], *args: Any, **kwargs: Any) -> object: ...

    def kill(self, signum: int) -> None: ...


class Launcher:
    """Installs the patches that must precede the strategy's ``setup``, and removes them again.

    Trick: a strategy's launcher is meant to start processes. Dpwa has one because Lightning runs
    the whole call of the Trainer inside it, including ``prepare_data`` and loading a checkpoint.

    Args:
        inner: The launcher of the base strategy, if that has one.
        prepare_data: Receives Lightning's preparation of the data, and decides when to run it.
        last_fit: Returns the strategy's ``Fit``, which is created only during the launch.
    """

    is_interactive_compatible = True

    def __init__(
        self,
        session: Session,
        inner: ProcessLauncher | None,
        prepare_data: Callable[[Callable[[], object]], None],
        last_fit: Callable[[], Fit | None],
    ) -> None:
        self._session = session
        self._inner = inner
        self._prepare_data = prepare_data
        self._last_fit = last_fit

    def launch(
        self, function: Callable[..., object], *args: Any, trainer: Trainer, **kwargs: Any
    ) -> object:
        if nesting.is_nested(trainer):
            self._leave_alone(trainer)
            return self._run(function, *args, trainer=trainer, **kwargs)

        internals.require_trainer_members(trainer)
        logger_versions.note_before_use(trainer.loggers)
        self._session.vanished_checkpoint = None
        with nesting.executing(trainer), contextlib.ExitStack() as patches:
            self._patch(trainer, patches)
            return self._run(function, *args, trainer=trainer, **kwargs)

    def kill(self, signum: int) -> None:
        if self._inner:
            self._inner.kill(signum)

    def _run(
        self, function: Callable[..., object], *args: Any, trainer: Trainer, **kwargs: Any
    ) -> object:
        if self._inner:
            return self._inner.launch(function, *args, trainer=trainer, **kwargs)
        return function(*args, **kwargs)

    def _leave_alone(self, trainer: Trainer) -> None:
        """Lets a Trainer train locally that was created before it turned out to be nested."""
        if trainer.state.fn != "fit":
            return
        if not self._session.is_unchanged_program:
            raise nesting.nested_worker_error("DpwaStrategy")
        internals.set_strategy(trainer, without_dpwa(trainer.strategy))

    def _patch(self, trainer: Trainer, patches: contextlib.ExitStack) -> None:
        if self._session.has_peers:
            _reject_unsupported_callbacks(trainer)
            patches.enter_context(internals.wrap_prepare_data(trainer, self._prepare_data))
            if trainer.state.fn == "fit":
                patches.enter_context(internals.wrap_checkpoint_load(trainer, self._load_if_found))

        for_callbacks = functools.partial(call_hook, self._last_fit, Recipient.CALLBACKS)
        for_module = functools.partial(call_hook, self._last_fit, Recipient.MODULE)
        patches.enter_context(internals.wrap_callback_hooks(for_callbacks))
        patches.enter_context(internals.wrap_module_hooks(for_module))
        internals.restore_limits_on_exit(trainer, patches)

    def _load_if_found(
        self,
        load: Callable[..., None],
        checkpoint_path: str | Path | None = None,
        *args: Any,
        **kwargs: Any,
    ) -> None:
        """Loads the checkpoint from which the program resumes, and tolerates that it is gone.

        While a late worker starts, the main process may replace the checkpoint that its program
        has found with a newer one. ``Session.begin`` then takes the run's model instead.
        """
        try:
            load(checkpoint_path, *args, **kwargs)
            is_loaded = True
        except FileNotFoundError:
            is_loaded = False

        loaded_by_rank = current_island().gather("load the checkpoint", is_loaded)
        if all(loaded_by_rank):
            return
        if any(loaded_by_rank):
            raise ConfigurationError(
                f"{checkpoint_path} was deleted while the ranks of this island loaded it. Start "
                "the worker again."
            )
        self._session.vanished_checkpoint = str(checkpoint_path)
        load(None)  # this makes the Trainer forget the path


def _reject_unsupported_callbacks(trainer: Trainer) -> None:
    callbacks = package.class_names(*trainer.callbacks)
    for name, advice in UNSUPPORTED_CALLBACKS.items():
        if name in callbacks:
            raise RuntimeError(
                f"{name} is not supported with several workers, because it would run separately "
                f"in each of them. {advice}"
            )
