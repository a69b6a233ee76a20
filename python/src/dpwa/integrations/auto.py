"""Applies the integrations to a program that does not mention Dpwa. The ``sitecustomize`` module of ``dpwa run`` calls it.

It patches only the constructors of the frameworks' trainers. It does not stand in for ``torch.distributed`` or DDP: a script that
gathers tensors would compute something else without an error.
"""
from __future__ import annotations

import functools
import logging
import os
import sys
from importlib.machinery import ModuleSpec
from typing import Any, Callable

from .. import launch
from .._native.engine import ConfigurationError, tell
from .._process import identity

# A program that has imported one of these uses Dpwa itself, and is not patched.
OWN_USE = ("dpwa.transformers", "dpwa.lightning", "dpwa.adapters.pytorch", "dpwa.adapters.numpy")

SWITCHES = {"divide_data": "DPWA_DIVIDE_DATA", "scale_lr": "DPWA_SCALE_LR", "include_frozen": "DPWA_INCLUDE_FROZEN"}
PATTERNS = {"include": "DPWA_INCLUDE", "exclude": "DPWA_EXCLUDE"}

_searching: set[str] = set()


def find_spec(name: str, path: Any) -> ModuleSpec | None:
    """Returns the specification of a module that must be patched, with a loader that does so. Returns ``None`` for any other."""
    if name not in PATCHES or name in _searching:
        return None
    _searching.add(name)
    try:
        spec = next(filter(None, (finder.find_spec(name, path) for finder in sys.meta_path if hasattr(finder, "find_spec"))), None)
    finally:
        _searching.remove(name)
    if spec is not None:
        @_around(spec.loader, "exec_module")
        def _(execute: Callable[[Any], None], module: Any) -> None:
            execute(module)
            if module.__name__ == name:  # the modules of an archive share their loader
                PATCHES[name](module)
    return spec


def options() -> dict[str, Any]:
    """Returns the keyword arguments of the integrations that are set in environment variables."""
    found: dict[str, Any] = {name: [pattern.strip() for pattern in os.environ[variable].split(",")]
                             for name, variable in PATTERNS.items() if os.environ.get(variable)}
    for name, variable in SWITCHES.items():
        value = os.environ.get(variable, "").lower()
        if value not in ("", "0", "1", "false", "true"):
            raise ConfigurationError(f"{variable} must be 0 or 1, but is '{os.environ[variable]}'.")
        found.update({name: value in ("1", "true")} if value else {})
    return found


def _patch_training_arguments(module: Any) -> None:
    @_around(module.TrainingArguments, "__post_init__")
    def _(initialize: Callable[..., None], *arguments: Any, **keywords: Any) -> None:
        if not _uses_dpwa():
            launch.init()
        initialize(*arguments, **keywords)


def _patch_trainer(module: Any) -> None:
    @_around(module.Trainer, "__init__")
    def _(initialize: Callable[..., None], trainer: Any, *arguments: Any, **keywords: Any) -> None:
        initialize(trainer, *arguments, **keywords)
        if _applies():
            from .transformers import prepare_trainer

            prepare_trainer(trainer, **options())
            _announce(f"this {type(trainer).__name__} is a worker of the run")


def _patch_lightning(module: Any) -> None:
    package = module.__name__.removesuffix(".trainer.trainer")
    if "RANK" not in os.environ:  # a script can use rank_zero_only before it has a Trainer
        sys.modules[f"{package}.utilities.rank_zero"].rank_zero_only.rank = int(os.environ.get("DPWA_RANK", 0))

    @_around(module.Trainer, "__init__")
    def _(initialize: Callable[..., None], trainer: Any, *arguments: Any, **keywords: Any) -> None:
        if _applies():
            keywords.update(_lightning_arguments(package, keywords))
            _announce("this Lightning Trainer is a worker of the run, with DpwaStrategy as its strategy")
        initialize(trainer, *arguments, **keywords)


def _lightning_arguments(package: str, given: dict[str, Any]) -> dict[str, Any]:
    """Returns the Trainer's arguments that change. DDP stays only between the GPUs that ``dpwa run`` has given to this worker."""
    import torch

    from . import lightning

    lightning.use_package(package)
    strategy, strategies = given.get("strategy", "auto"), sys.modules[f"{package}.strategies"]
    is_ddp = strategy.startswith("ddp") if isinstance(strategy, str) else type(strategy) is strategies.DDPStrategy
    has_gpus = given.get("accelerator") != "cpu" and given.get("devices") not in (1, "1") and torch.cuda.device_count() > 1
    if not (identity.is_island() or has_gpus):
        if not (is_ddp or strategy == "auto"):
            raise RuntimeError(f"dpwa run replaces only Lightning's strategies 'auto' and 'ddp', but this Trainer has {strategy!r}. Change "
                               "it, or pass a DpwaStrategy yourself.")
        return {"strategy": lightning.DpwaStrategy(**options()), "devices": 1, "num_nodes": 1}
    if isinstance(strategy, str):
        strategy = strategies.StrategyRegistry.get("ddp" if strategy == "auto" else strategy)
    devices = given.get("devices", "auto") if identity.is_island() else "auto"
    return {"strategy": lightning.DpwaStrategy(strategy, **options()), "devices": devices, "num_nodes": 1}


def _uses_dpwa() -> bool:
    return any(name in sys.modules for name in OWN_USE)


@functools.cache
def _applies() -> bool:
    """Decides only once, because the integrations import the same modules."""
    return not _uses_dpwa()


@functools.cache
def _announce(what: str) -> None:
    if identity.rank_in_island() == 0:
        tell(logging.INFO, "Dpwa was applied automatically: %s. To turn that off, set DPWA_AUTO=0.", what)


def _around(owner: Any, name: str) -> Callable[[Callable[..., Any]], None]:
    """Replaces a method with a function that receives the original as its first argument."""
    def install(function: Callable[..., Any]) -> None:
        original = getattr(owner, name)
        setattr(owner, name, functools.wraps(original)(lambda *arguments, **keywords: function(original, *arguments, **keywords)))

    return install


PATCHES = {"transformers.training_args": _patch_training_arguments, "transformers.trainer": _patch_trainer,
           "lightning.pytorch.trainer.trainer": _patch_lightning, "pytorch_lightning.trainer.trainer": _patch_lightning}
