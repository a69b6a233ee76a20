"""Makes Fabric, the Trainer's ranks and ``rank_zero_only`` follow the run's main process."""

from __future__ import annotations

import os
import sys
from types import ModuleType
from typing import Any, Callable

from .._process import identity, nesting
from . import ranks
from .joining import require_joined
from .members import replaced, wrap

REMEDY = """Create it with Dpwa's strategy:

    from dpwa.lightning import DpwaStrategy
    trainer = Trainer(..., strategy=DpwaStrategy())"""

# The attribute that marks a strategy whose current fit() has passed require_joined().
ACCEPTED = "_dpwa_has_joined"


def patch_fabric(module: ModuleType) -> None:
    """Patches ``Fabric``, and ``rank_zero_only``, which the Trainer's loggers use too."""
    from lightning_utilities.core.rank_zero import rank_zero_only

    fabric = module.Fabric
    rank_zero_only.rank = ranks.Rank(identity.is_main_process)  # type: ignore[attr-defined]
    fabric.is_global_zero = property(lambda _: identity.is_main_process())
    fabric.print = _print
    fabric.rank_zero_first = ranks.main_process_first
    wrap(fabric, "save", _save)


def patch_trainer(module: ModuleType) -> None:
    """Patches every Trainer, whether or not it joins the run."""
    ranks.patch(module.Trainer, "global_rank", "local_rank")
    # DpwaStrategy overrides these two hooks, so only other strategies reach the wrappers.
    wrap(module.Strategy, "on_train_start", _on_train_start)
    wrap(module.Strategy, "on_train_batch_start", _on_train_batch_start)
    strategies = sys.modules[module.__name__.replace("trainer.trainer", "strategies")]
    wrap(strategies.DDPStrategy, "set_world_ranks", _set_world_ranks)


def _set_world_ranks(call: Callable[..., None], strategy: object) -> None:
    """Keeps a nested Trainer with DDP from making ``rank_zero_only`` pass in every worker."""
    from lightning_utilities.core.rank_zero import rank_zero_only

    if not nesting.is_nested():
        call(strategy)
        return
    with replaced(rank_zero_only, "rank", rank_zero_only.rank):  # type: ignore[attr-defined]
        call(strategy)


def _on_train_start(call: Callable[..., None], strategy: object) -> None:
    vars(strategy).pop(ACCEPTED, None)
    call(strategy)


def _on_train_batch_start(
    call: Callable[..., None], strategy: object, *arguments: object, **options: object
) -> None:
    """Requires a worker in the first batch of each ``fit()``.

    A program with its own adapter may create it as late as in that batch's hooks, and may merge or
    close it before the last batch.
    """
    if ACCEPTED not in vars(strategy):
        require_joined(REMEDY)
        vars(strategy)[ACCEPTED] = True
    call(strategy, *arguments, **options)


def _print(fabric: object, *values: object, **options: Any) -> None:
    if identity.is_main_process():
        print(*values, **options)


def _save(
    save: Callable[..., None],
    fabric: object,
    path: str | os.PathLike[str],
    *args: Any,
    **kwargs: Any,
) -> None:
    """Saves in the main process, or after the final merge in the saver.

    If the saver fails, the next worker takes over. In an island, all ranks take part.
    """

    def write() -> str:
        save(fabric, path, *args, **kwargs)
        location = os.fspath(path)
        is_url = "://" in location
        return location if is_url else os.path.abspath(location)

    training = identity.current_training()
    if training and training.result:
        training.result.core.save_in_place("a checkpoint of Fabric", write, all_ranks=True)
    elif identity.is_main_worker():
        if training:
            training.before_checkpoint()
        write()
