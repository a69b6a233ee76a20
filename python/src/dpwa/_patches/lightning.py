"""Makes Fabric, the ranks of Lightning's Trainer and ``rank_zero_only`` follow the run's main process."""

from __future__ import annotations

import os
from typing import Any

from .._process import identity
from . import ranks
from .joining import require_joined
from .members import wrap

REMEDY = """Create it with Dpwa's strategy:

    from dpwa.lightning import DpwaStrategy
    trainer = Trainer(..., strategy=DpwaStrategy())"""


def patch(module: Any) -> None:
    from lightning_utilities.core.rank_zero import rank_zero_only

    fabric = module.Fabric
    rank_zero_only.rank = ranks.Rank(identity.is_main_process)  # type: ignore[attr-defined]
    fabric.is_global_zero = property(lambda _: identity.is_main_process())
    fabric.print = lambda _, *values, **options: (
        print(*values, **options) if identity.is_main_process() else None
    )
    fabric.rank_zero_first = ranks.main_process_first
    wrap(fabric, "save", _save)


def patch_trainer(module: Any) -> None:
    ranks.patch(module.Trainer, "global_rank", "local_rank")
    wrap(module.Strategy, "on_train_batch_start", _on_train_batch_start)


def _on_train_batch_start(call: Any, *arguments: object, **options: object) -> None:
    """``DpwaStrategy`` overrides this hook, so only another strategy gets here."""
    require_joined(REMEDY)
    call(*arguments, **options)


def _save(save: Any, fabric: Any, path: Any, *args: Any, **kwargs: Any) -> None:
    """Writes in the main worker. After the final merge, the next worker steps in if that fails."""

    def write() -> str:
        save(fabric, path, *args, **kwargs)
        return os.fspath(path) if "://" in os.fspath(path) else os.path.abspath(path)

    training = identity.current_training()
    if training and training.result:
        training.result.core.save_in_place("a checkpoint of Fabric", write, all_ranks=True)
    elif identity.is_main_worker():
        write()
