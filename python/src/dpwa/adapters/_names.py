"""Strips wrapper prefixes from tensor names, so that workers can wrap, compile and shard the same model differently."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from typing import Any

import torch

WRAPPERS = (torch.nn.DataParallel, torch.nn.parallel.DistributedDataParallel)

# The attributes in which torch.compile and activation checkpointing keep the wrapped module.
WRAPPED = ("_orig_mod", "_checkpoint_wrapped_module")


def unwrap(net: Any) -> torch.nn.Module:
    """Returns the model inside all wrappers."""
    if not isinstance(net, torch.nn.Module):
        raise TypeError(
            f"Expected the model to be a torch.nn.Module, but got {type(net).__name__}."
        )
    while key := _wrapped_key(net):
        net = net._modules[key]
    return net


def named_parameters(net: torch.nn.Module) -> Iterator[tuple[str, torch.nn.Parameter]]:
    return ((plain_name(net, name), parameter) for name, parameter in net.named_parameters())


def as_module(net: Any) -> torch.nn.Module:
    """Returns a model, or a list of models, as one module without wrappers."""
    return torch.nn.ModuleList(map(unwrap, net)) if isinstance(net, (list, tuple)) else unwrap(net)


def named_tensors(net: torch.nn.Module, with_tied: bool = False) -> dict[str, torch.Tensor]:
    """Returns the parameters and the persistent buffers. A tied parameter has only its first name, unless ``with_tied`` is set."""
    tensors: dict[str, torch.Tensor] = dict(named_parameters(net))
    for prefix, module in net.named_modules():
        for name, tensor in (
            {**module._parameters, **module._buffers} if with_tied else module._buffers
        ).items():
            if tensor is not None and name not in module._non_persistent_buffers_set:
                tensors[plain_name(net, f"{prefix}.{name}" if prefix else name)] = tensor
    return tensors


def plain_name(net: Any, name: str) -> str:
    """Returns the name of a tensor or a module without the parts that wrappers have added."""
    if "_mod" not in name and "module" not in name:
        return name
    kept = []
    for part in name.split("."):
        if net is None or part != _wrapped_key(net):
            kept.append(part)
        net = net._modules[part] if net is not None and part in net._modules else None
    return ".".join(kept)


def find(module: Any, path: Sequence[str]) -> torch.Tensor | None:
    """Returns the parameter or buffer at a path of plain names, if there is one. It is much faster than ``get_parameter``."""
    try:
        for name in path[:-1]:
            module = (module if name in module._modules else unwrap(module))._modules[name]
        if path[-1] not in module._parameters:
            module = unwrap(module)
        return (module._parameters if path[-1] in module._parameters else module._buffers)[path[-1]]
    except (KeyError, AttributeError, TypeError):
        return None


def _wrapped_key(module: torch.nn.Module) -> str | None:
    return (
        "module"
        if isinstance(module, WRAPPERS)
        else next((key for key in WRAPPED if key in module._modules), None)
    )
