"""Samples of what defines an experiment: its optimizer, frozen weights, batch and Dpwa's options.

A machine with an old copy of the script would silently spoil the model, and a changed script would
continue the old experiment. So the engine compares these samples with those of every peer, and of
the run that the worker continues.
"""

from __future__ import annotations

import ctypes
import weakref
from collections.abc import Iterable, Iterator, Mapping, Sequence

import torch

from .._adapters.base_model import fingerprints_of_base
from .._adapters.names import named_parameters
from .._data import Feed
from .._native import abi
from .._process.options import as_list
from .recipe import Recipe
from .resumption import KEY

# The number of matrices that are sampled of each frozen model. A run has only 64 fingerprints.
MATRICES_OF_OTHERS = 5

# The other settings, such as eps, fused and the class of an Adam, often depend on the device.
SETTINGS = {
    "lr": (abi.LEARNING_RATE, "learning rate"),
    "weight_decay": (abi.WEIGHT_DECAY, "weight decay"),
    "betas": (abi.SETTING, "betas"),
    "momentum": (abi.SETTING, "momentum"),
}

# The optimizers that have stepped in a training of this process. Plain SGD has no state to show it.
stepped_optimizers: weakref.WeakSet[torch.optim.Optimizer] = weakref.WeakSet()


def of_optimizers(
    optimizers: Sequence[torch.optim.Optimizer], is_resumed: bool
) -> Iterator[abi.Fingerprint]:
    """Yields the initial settings of the optimizers.

    A checkpoint restores the parameter groups as the schedules have left them, so they are sampled
    only in a fresh optimizer.
    """
    groups = [group for one in optimizers for group in one.param_groups]
    is_trained = any(map(has_trained, optimizers))
    for key, (kind, name) in SETTINGS.items():
        defaults = [getattr(one, "defaults", {}).get(key) for one in optimizers]
        by_group = [group.get(f"initial_{key}", group.get(key)) for group in groups]
        if _are_initial_settings(key, defaults, by_group):
            yield _create(kind, name, _distinct_numbers(defaults))
        if not (is_trained or is_resumed):
            yield _create(kind, f"{name} by group", _distinct_numbers(by_group))


def of_foreign_optimizer(recipe: Recipe) -> Iterator[abi.Fingerprint]:
    """Yields the learning rates of an optimizer that is not PyTorch's, unless it is resumed."""
    optimizer = recipe.foreign_optimizer
    if optimizer is not None and not recipe.steps_done:
        rates = _distinct_numbers(optimizer.initial_rates)
        yield _create(abi.LEARNING_RATE, "initial learning rate", rates)


def of_options(recipe: Recipe, feed: Feed) -> Iterator[abi.Fingerprint]:
    """Yields those of Dpwa's options that change the training. The engine adds ``lr_factor``."""
    scales = recipe.scaling_mode(feed) != abi.MANUAL_SCALING
    yield _create(abi.SETTING, "scale_lr", [scales])
    yield _create(abi.SETTING, "ddp_ranks", as_list(feed.given_ddp_ranks))
    if feed.divides_accumulation is not None:
        yield _create(abi.SETTING, "divide_accumulation", [feed.divides_accumulation])


def of_frozen_models(
    models: Mapping[str, torch.nn.Module], trained: torch.nn.Module
) -> Iterator[abi.Fingerprint]:
    """Yields samples of the models beside the trained one, such as a text encoder."""
    weights = [one for one in trained.parameters() if one.requires_grad]
    seen = set(map(id, trained.parameters()))
    for name, model in models.items():
        frozen = {key: one for key, one in named_parameters(model) if id(one) not in seen}
        seen.update(map(id, frozen.values()))
        yield from fingerprints_of_base(model, frozen, weights, f"{name}.", MATRICES_OF_OTHERS)


def of_lora(net: torch.nn.Module) -> Iterator[abi.Fingerprint]:
    """Yields the scales of PEFT's LoRA layers, which change what their weights mean.

    A layer derives its scaling from ``lora_alpha``, but differently with ``use_rslora``. The second
    name begins with the first, so that the engine leaves it out if both differ.
    """
    layers = [vars(module) for module in net.modules() if "lora_alpha" in vars(module)]
    for key, name in (("lora_alpha", "lora_alpha"), ("scaling", "lora_alpha scaling")):
        by_adapter = [layer[key] for layer in layers if isinstance(layer.get(key), dict)]
        values = [list(one.values()) for one in by_adapter]
        yield _create(abi.SETTING, name, _distinct_numbers(values))


def of_batch(feed: Feed) -> abi.Fingerprint:
    """Returns the samples and the batches in one step of the recipe."""
    accumulation = feed.accumulation * feed.split
    batch_size = sum(one.batch_size() for one in feed.parts or [feed])
    return _create(abi.BATCH, "batch", [batch_size * accumulation, accumulation])


def has_trained(optimizer: torch.optim.Optimizer) -> bool:
    if optimizer in stepped_optimizers or optimizer.param_groups[0].get(KEY):
        return True
    # Adagrad creates its state in advance, with a step count of 0.
    return any(
        not isinstance(state, dict) or state.get("step") != 0 for state in optimizer.state.values()
    )


def _are_initial_settings(key: str, defaults: list[object], by_group: list[object]) -> bool:
    """Returns whether the optimizers' defaults are the values that the user has chosen."""
    if any(isinstance(value, torch.Tensor) for value in defaults):
        return False  # a scheduler changes a tensor in place
    # Trainers give each group its own weight decay. The default is then the library's, and it
    # differs between PyTorch's AdamW and the 8-bit ones, for example.
    return key != "weight_decay" or all(value in defaults for value in by_group)


def _distinct_numbers(settings: Iterable[object]) -> list[float]:
    """Returns the nonzero numbers in some settings, in order. A setting may be a tuple."""
    numbers = []
    for setting in settings:
        for value in as_list(setting):
            if isinstance(value, (int, float, torch.Tensor)) and value:
                numbers.append(float(value))
    return list(dict.fromkeys(numbers))


def _create(kind: int, name: str, values: Sequence[float]) -> abi.Fingerprint:
    return abi.Fingerprint(
        kind, len(values), name.encode(), (ctypes.c_float * len(values))(*values)
    )
