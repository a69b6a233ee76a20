"""Applies the integrations to a program that does not mention Dpwa.

``dpwa run`` puts a ``sitecustomize`` module on the path of each worker, which calls :func:`patch`
when the program imports a framework. That applies ``_patches``, and wraps these constructors, which
then do what the user would otherwise have written:

- ``TrainingArguments`` and ``Accelerator`` call ``dpwa.init()``.
- The ``Trainer`` of transformers calls ``prepare_trainer()``.
- The ``Trainer`` of Lightning gets a ``DpwaStrategy``.
- The trainer of Ultralytics YOLO gets its overrides.

A script with its own loop gets the hooks of the package ``accelerate`` beside this module.

Dpwa does not patch a Trainer that the program creates inside another one; see ``nesting``.

The framework is only partly imported at that time, so the wrappers import the integrations later.
"""

from __future__ import annotations

import functools
import re
import sys
from types import ModuleType
from typing import TYPE_CHECKING, Any, Callable, NamedTuple, NoReturn

from .. import launch
from .._native.log import LOGGER
from .._patches import patch_module
from .._patches.members import wrap
from .._process import identity, nesting
from .._process.options import with_environment
from .accelerate import ScriptHooks
from .lightning import package as lightning_package

if TYPE_CHECKING:
    from lightning.pytorch.strategies import Strategy
    from transformers import Trainer
    from ultralytics.engine.trainer import BaseTrainer

# A program that has imported one of these uses Dpwa itself, and is not patched.
OWN_USE = ("dpwa.transformers", "dpwa.lightning", "dpwa.adapters.pytorch", "dpwa.adapters.numpy")


def patch(module: ModuleType) -> None:
    """Patches a module of a framework, directly after its import."""
    name = module.__name__
    patch_module(name)
    if name == "transformers.training_args":
        wrap(module.TrainingArguments, "__post_init__", _initialize_first)
    elif name == "accelerate":
        wrap(module.Accelerator, "__init__", _initialize_first)
        ScriptHooks(_applies).install(module)
    elif name == "transformers.trainer":
        wrap(module.Trainer, "__init__", _create_trainer)
    elif name == "ultralytics.engine.trainer":
        wrap(module.BaseTrainer, "__init__", _create_yolo_trainer)
    elif name == "ultralytics.engine.model":
        wrap(module.Model, "tune", _refuse_yolo_tuning)
    elif name.endswith(".trainer.trainer"):
        package_name = name.removesuffix(".trainer.trainer")
        wrap(module.Trainer, "__init__", functools.partial(_create_lightning_trainer, package_name))


def _uses_dpwa_itself() -> bool:
    return any(name in sys.modules for name in OWN_USE)


@functools.cache
def _applies() -> bool:
    """Returns whether to make the program a worker, and tells the user if so.

    The first answer is kept, because an integration itself imports modules of ``OWN_USE``.
    """
    if _uses_dpwa_itself():
        return False
    if identity.rank_in_island() == 0:
        LOGGER.debug(
            "Dpwa was applied automatically: this program is a worker of the run. To turn that "
            "off, set DPWA_AUTO=0.",
        )
    return True


def _initialize_first(create: Callable[..., None], *args: Any, **kwargs: Any) -> None:
    if not (_uses_dpwa_itself() or nesting.is_nested()):
        launch.init()
    create(*args, **kwargs)


# Transformers.


def _create_trainer(
    initialize: Callable[..., None], trainer: Trainer, *args: Any, **kwargs: Any
) -> None:
    initialize(trainer, *args, **kwargs)
    if not nesting.is_nested() and _applies():
        from .transformers import prepare_unchanged_trainer

        prepare_unchanged_trainer(trainer)


# Ultralytics YOLO.


def _create_yolo_trainer(
    initialize: Callable[..., None], trainer: BaseTrainer, *args: Any, **kwargs: Any
) -> None:
    if not nesting.is_nested() and _applies():
        from . import ultralytics

        ultralytics.prepare_unchanged_trainer(trainer)
    initialize(trainer, *args, **kwargs)


def _refuse_yolo_tuning(tune: Callable[..., object], *args: Any, **kwargs: Any) -> NoReturn:
    sys.exit(
        "dpwa: error: YOLO's tune() is not supported, because each machine would draw other "
        "settings for a trial. Tune without dpwa run, on one machine or with use_ray=True, and "
        "then train with the best settings."
    )


# Lightning.


class _Hardware(NamedTuple):
    """The arguments with which a program tells Lightning where to train, and their defaults."""

    strategy: str | Strategy = "auto"
    accelerator: object = "auto"
    devices: int | str | list[int] = "auto"
    num_nodes: int = 1

    def count_ranks(self) -> int:
        """Returns the number of processes that the program asks for, or 0 for ``"auto"``."""
        devices = str(self.devices)
        if devices.isdecimal():
            return self.num_nodes * int(devices)
        indices = re.findall(r"\d+", devices)  # as in [0, 1] or "0,1"
        return self.num_nodes * len(indices)

    def names_ddp(self) -> bool:
        if isinstance(self.strategy, str):
            return self.strategy.startswith("ddp")
        return type(self.strategy) is lightning_package.module("strategies").DDPStrategy

    def uses_several_gpus(self) -> bool:
        """Returns whether ``dpwa run`` has given this worker several GPUs, and it may use them."""
        import torch

        if self.accelerator == "cpu" or self.devices in (1, "1"):
            return False
        return torch.cuda.device_count() > 1


def _create_lightning_trainer(
    package_name: str, initialize: Callable[..., None], trainer: object, **arguments: Any
) -> None:
    if nesting.is_nested():
        _confine_to_worker(arguments)
    elif _applies():
        lightning_package.choose(package_name)
        _replace_hardware(arguments)
    initialize(trainer, **arguments)


def _confine_to_worker(arguments: dict[str, Any]) -> None:
    """Keeps a nested Trainer from starting processes, each of which would run the whole script."""
    if identity.is_island():
        return  # its processes exist already
    strategy = arguments.get("strategy", "auto")
    # The class is recognized by its name, because it may be from the other package of Lightning.
    if str(strategy).startswith("ddp") or type(strategy).__name__ == "DDPStrategy":
        strategy = "auto"
    arguments.update(strategy=strategy, devices=1, num_nodes=1)


def _replace_hardware(arguments: dict[str, Any]) -> None:
    """Edits the arguments of a Trainer. DDP remains only between the devices of this worker."""
    from .lightning.strategy import DpwaStrategy

    wanted = _Hardware(**{name: arguments[name] for name in arguments.keys() & _Hardware._fields})
    _warn_of_max_steps(wanted.count_ranks(), arguments.get("max_steps", -1))

    if identity.is_island():
        base = _island_strategy(wanted.strategy)
        devices = wanted.devices
    elif wanted.uses_several_gpus():
        base = _island_strategy(wanted.strategy)
        devices = "auto"
    else:
        _prepare_single_process(wanted)
        base = None
        devices = 1

    strategy = DpwaStrategy(base)
    strategy.mark_unchanged_program()
    arguments.update(strategy=strategy, devices=devices, num_nodes=1)


def _warn_of_max_steps(ranks: int, max_steps: int) -> None:
    if ranks > 1 and max_steps > 0 and "ddp_ranks" not in with_environment():
        LOGGER.warning(
            "max_steps counts the steps of all workers together. If it was written for %d devices, "
            "set DPWA_DDP_RANKS=%d.",
            ranks,
            ranks,
        )


def _island_strategy(wanted: str | Strategy) -> Strategy:
    if not isinstance(wanted, str):
        return wanted
    name = "ddp" if wanted == "auto" else wanted
    return lightning_package.module("strategies").StrategyRegistry.get(name)


def _prepare_single_process(wanted: _Hardware) -> None:
    """Makes sure that the program can run in one process, without its own strategy."""
    if not (wanted.names_ddp() or wanted.strategy == "auto"):
        raise RuntimeError(
            "dpwa run replaces only Lightning's strategies 'auto' and 'ddp', but this Trainer has "
            f"{wanted.strategy!r}. Change it, or pass a DpwaStrategy yourself."
        )
    is_for_ddp = wanted.names_ddp() or wanted.count_ranks() > 1
    if is_for_ddp and not identity.has_process_group():
        _create_group_of_one(wanted)


def _create_group_of_one(wanted: _Hardware) -> None:
    """Trick: a script for DDP may call ``torch.distributed``, so it gets a group of one process."""
    from torch import distributed

    identity.choose_island(False)  # the group would otherwise make this worker an island
    backend = getattr(wanted.strategy, "process_group_backend", None)
    if not backend:
        needs_gloo = wanted.accelerator == "cpu" or not distributed.is_nccl_available()
        backend = "gloo" if needs_gloo else None
    distributed.init_process_group(backend, store=distributed.HashStore(), rank=0, world_size=1)
