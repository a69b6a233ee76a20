"""Applies the integrations to a program that does not mention Dpwa. The ``sitecustomize`` module of ``dpwa run`` calls it.

Besides the flags for the main process, it patches only the constructors of the frameworks' trainers.
"""

from __future__ import annotations

import functools
import logging
import re
import sys
from typing import Any

from .. import launch
from .._native.engine import tell
from .._patches import patch_module
from .._patches.members import wrap
from .._process import identity
from .._process.options import options

# A program that has imported one of these uses Dpwa itself, and is not patched.
OWN_USE = ("dpwa.transformers", "dpwa.lightning", "dpwa.adapters.pytorch", "dpwa.adapters.numpy")


def patch(module: Any) -> None:
    """Patches a module of a framework, directly after its import."""
    name = module.__name__
    patch_module(name)
    if name == "transformers.training_args":
        wrap(module.TrainingArguments, "__post_init__", _create_arguments)
    elif name == "transformers.trainer":
        wrap(module.Trainer, "__init__", _create_trainer)
    elif name.endswith(".trainer.trainer"):
        wrap(
            module.Trainer,
            "__init__",
            functools.partial(_create_lightning_trainer, name.removesuffix(".trainer.trainer")),
        )


def _create_arguments(initialize: Any, arguments: Any) -> None:
    if not sys.modules.keys() & OWN_USE:
        launch.init()
    initialize(arguments)


def _create_trainer(initialize: Any, trainer: Any, *args: Any, **kwargs: Any) -> None:
    initialize(trainer, *args, **kwargs)
    if _applies():
        from .transformers import prepare_unchanged_trainer

        prepare_unchanged_trainer(trainer, **options())


def _create_lightning_trainer(package: str, initialize: Any, trainer: Any, **given: Any) -> None:
    if _applies():
        given.update(_lightning_arguments(package, given), num_nodes=1)
        given["strategy"]._session.is_unchanged_program = True
    initialize(trainer, **given)


def _lightning_arguments(package: str, given: dict[str, Any]) -> dict[str, Any]:
    """Returns the Trainer's arguments that change. DDP stays only between the GPUs that ``dpwa run`` has given to this worker."""
    import torch

    from .lightning import strategy as lightning

    lightning.used_package = package
    strategy, strategies, devices = (
        given.get("strategy", "auto"),
        sys.modules[f"{package}.strategies"],
        given.get("devices", "auto"),
    )
    ranks = given.get("num_nodes", 1) * (
        len(re.findall(r"\d+", str(devices))) if not str(devices).isdecimal() else int(devices)
    )
    if ranks > 1 and given.get("max_steps", -1) > 0 and "ddp_ranks" not in options():
        tell(
            logging.WARNING,
            "max_steps counts the steps of all workers together. If it was written for %d devices, set "
            "DPWA_DDP_RANKS=%d.",
            ranks,
            ranks,
        )
    if identity.is_island() or (
        given.get("accelerator") != "cpu"
        and devices not in (1, "1")
        and torch.cuda.device_count() > 1
    ):
        if isinstance(strategy, str):
            strategy = strategies.StrategyRegistry.get("ddp" if strategy == "auto" else strategy)
        return {
            "devices": devices if identity.is_island() else "auto",
            "strategy": lightning.DpwaStrategy(strategy, **options()),
        }

    is_ddp = (
        strategy.startswith("ddp")
        if isinstance(strategy, str)
        else type(strategy) is strategies.DDPStrategy
    )
    if not (is_ddp or strategy == "auto"):
        raise RuntimeError(
            f"dpwa run replaces only Lightning's strategies 'auto' and 'ddp', but this Trainer has {strategy!r}. Change "
            "it, or pass a DpwaStrategy yourself."
        )
    if (is_ddp or ranks > 1) and not identity.has_process_group():
        # A script for DDP may call torch.distributed. A group of one process gives it the right answers.
        identity.choose_island(False)
        needs_gloo = given.get("accelerator") == "cpu" or not torch.distributed.is_nccl_available()
        backend = getattr(strategy, "process_group_backend", None) or (
            "gloo" if needs_gloo else None
        )
        torch.distributed.init_process_group(
            backend, store=torch.distributed.HashStore(), rank=0, world_size=1
        )
    return {"devices": 1, "strategy": lightning.DpwaStrategy(**options())}


@functools.cache
def _applies() -> bool:
    """Decides only once, because the integrations import the same modules."""
    applies = not sys.modules.keys() & OWN_USE
    if applies and identity.rank_in_island() == 0:
        tell(
            logging.INFO,
            "Dpwa was applied automatically: this Trainer is a worker of the run. To turn that off, set DPWA_AUTO=0.",
        )
    return applies
