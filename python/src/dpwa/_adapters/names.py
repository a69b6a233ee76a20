"""Names the tensors of a model without the prefixes of its wrappers.

DDP turns ``fc.weight`` into ``module.fc.weight``, and ``torch.compile`` adds another prefix. With
plain names, workers can wrap, compile and shard the same model differently.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence

import torch

from .._frameworks.torch_internals import (
    WRAPPED_MODULE_KEYS,
    non_persistent_buffer_names,
    own_buffers,
    own_modules,
    own_parameters,
)

WRAPPERS = (torch.nn.DataParallel, torch.nn.parallel.DistributedDataParallel)


def unwrap(net: object) -> torch.nn.Module:
    """Returns the model inside all wrappers."""
    if not isinstance(net, torch.nn.Module):
        raise TypeError(
            f"Expected the model to be a torch.nn.Module, but got {type(net).__name__}."
        )
    key = _wrapped_key(net)
    if key is None:
        return net
    return unwrap(own_modules(net)[key])


def named_parameters(net: torch.nn.Module) -> Iterator[tuple[str, torch.nn.Parameter]]:
    return ((plain_name(net, name), parameter) for name, parameter in net.named_parameters())


def as_module(net: torch.nn.Module | Sequence[torch.nn.Module]) -> torch.nn.Module:
    """Returns a model, or a list of models, as one module without wrappers."""
    if isinstance(net, (list, tuple)):
        return torch.nn.ModuleList(map(unwrap, net))
    return unwrap(net)


def named_tensors(net: torch.nn.Module, with_tied: bool = False) -> dict[str, torch.Tensor]:
    """Returns the parameters and the persistent buffers.

    A tied parameter has only its first name, unless ``with_tied`` is set.
    """
    tensors: dict[str, torch.Tensor] = dict(named_parameters(net))
    for prefix, module in net.named_modules():
        members = own_buffers(module)
        if with_tied:
            members = {**own_parameters(module), **members}
        for name, tensor in members.items():
            if tensor is not None and name not in non_persistent_buffer_names(module):
                full_name = f"{prefix}.{name}" if prefix else name
                tensors[plain_name(net, full_name)] = tensor
    return tensors


def plain_name(net: torch.nn.Module, name: str) -> str:
    """Returns the name of a tensor or a module without the parts that wrappers have added."""
    # Most names have no wrapper. The key of every wrapper contains one of these texts.
    if "_mod" not in name and "module" not in name:
        return name
    kept = []
    module: torch.nn.Module | None = net
    for part in name.split("."):
        if module is None:
            kept.append(part)
            continue
        if part != _wrapped_key(module):
            kept.append(part)
        children = own_modules(module)  # in TorchScript, this is no dict, and has no get()
        module = children[part] if part in children else None
    return ".".join(kept)


def find(module: torch.nn.Module, path: Sequence[str]) -> torch.Tensor | None:
    """Returns the parameter or buffer at a path of plain names, if there is one.

    It is much faster than ``get_parameter``.
    """
    try:
        for name in path[:-1]:
            children = own_modules(module)
            if name not in children:
                children = own_modules(unwrap(module))
            module = children[name]

        name = path[-1]
        parameters = own_parameters(module)
        if name not in parameters:
            module = unwrap(module)
            parameters = own_parameters(module)
        if name in parameters:
            return parameters[name]
        return own_buffers(module)[name]
    except (KeyError, AttributeError, TypeError):
        return None


def _wrapped_key(module: torch.nn.Module) -> str | None:
    """Returns the name of the module inside a wrapper, or ``None`` if this is not a wrapper."""
    if isinstance(module, WRAPPERS):
        return "module"
    return next((key for key in WRAPPED_MODULE_KEYS if key in own_modules(module)), None)


def named_buffers(net: torch.nn.Module) -> list[tuple[str, torch.Tensor]]:
    """Returns the buffers of a model, with the names that they have without its wrappers."""
    return [(plain_name(net, name), buffer) for name, buffer in net.named_buffers()]
