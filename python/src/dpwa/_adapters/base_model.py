"""Samples frozen weights, so that the engine can refuse a worker with another base model."""

from __future__ import annotations

import ctypes
import sys
from collections.abc import Iterable, Iterator, Mapping
from typing import NamedTuple

import torch

from .._native import abi
from .changes import elements_of
from .shards import has_plain_memory, is_sharded

# The number of frozen matrices of a model that are sampled, and of consecutive elements in each.
MATRICES = 16
ELEMENTS = 64

# The relative error in these elements that a quantization may cause. NF4 has about 0.09, and FP4
# up to 0.25 beside an outlier. Unrelated weights differ by 1.4.
ERROR_OF_4_BITS = 0.3
ERROR_OF_8_BITS = 0.05


class _Values(NamedTuple):
    """A matrix as the model computes with it."""

    matrix: torch.Tensor
    error: float = 0.0


def fingerprints_of_base(
    net: torch.nn.Module,
    frozen: Mapping[str, torch.Tensor],
    trained: Iterable[torch.Tensor],
    prefix: str = "",
    count: int = MATRICES,
) -> Iterator[abi.Fingerprint]:
    """Yields a few values from the middle of some frozen matrices.

    Args:
        frozen: The tensors of ``net`` that should be equal in all workers, by their names.
        trained: The tensors that are averaged.
        prefix: The text before each name, for a model beside the trained one.
        count: The most matrices to sample.
    """
    # PEFT keeps the original of a head that it trains, which may be random and is never used.
    matrices = [
        (name, tensor)
        for name, tensor in frozen.items()
        if isinstance(tensor, torch.nn.Parameter) and tensor.dim() > 1
        if ".original_module." not in name
    ]
    if not matrices:
        return

    # A frozen copy of a trained matrix, such as a moving average, is no base model. Each worker
    # may have initialized it at random.
    copies = {_rounded_sample(one) for one in trained if one.dim() > 1} - {None}
    layers = {id(one): layer for layer in net.modules() for one in layer.parameters(recurse=False)}
    for index in _spread(len(matrices), count):
        name, weight = matrices[index]
        values = _read(layers.get(id(weight)), weight)
        if values is None or _rounded_sample(values.matrix) in copies:
            continue
        start = values.matrix.numel() // (2 * ELEMENTS) * ELEMENTS
        block = values.matrix.reshape(-1)[start : start + ELEMENTS].float().tolist()
        array = (ctypes.c_float * len(block))(*block)
        label = f"{prefix}{name}".encode()
        yield abi.Fingerprint(abi.FROZEN_WEIGHTS, len(block), label, array, values.error)


def _spread(matrices: int, count: int) -> Iterator[int]:
    """Yields an index in each part of a list, including the first and the last one.

    A fixed stride could meet the same kind of layer each time, or miss the top layers.
    """
    parts = min(matrices, count)
    for part in range(parts):
        start, end = part * matrices // parts, (part + 1) * matrices // parts
        yield end - 1 if part == parts - 1 else start + part * part % (end - start)


@torch.no_grad()
def _read(layer: object, weight: torch.Tensor) -> _Values | None:
    """Returns ``None`` for a matrix that is elsewhere, or whose quantization is unknown."""
    if weight.is_meta or is_sharded(weight):
        return None
    try:
        values = _dequantize(layer, weight)
    except (RuntimeError, NotImplementedError):  # not every device has every kernel
        return None
    if values is None or not has_plain_memory(values.matrix):
        return None

    # bitsandbytes transposes the weight of GPT-2's Conv1D.
    is_transposed = getattr(getattr(layer, "source_cls", None), "__name__", "") == "Conv1D"
    return values._replace(matrix=values.matrix.t()) if is_transposed else values


def _dequantize(layer: object, weight: torch.Tensor) -> _Values | None:
    state = getattr(weight, "quant_state", None)
    if state is not None:
        if getattr(state, "packing_format_for_cpu", False):
            return None
        dequantize = sys.modules["bitsandbytes"].functional.dequantize_4bit
        return _Values(dequantize(weight.data, state), ERROR_OF_4_BITS)

    if weight.dtype == torch.int8:
        # The first forward pass of bitsandbytes moves the scales of the rows to the layer.
        scales = getattr(weight, "SCB", None)
        if scales is None:
            scales = getattr(getattr(layer, "state", None), "SCB", None)
        if scales is None:
            return None
        return _Values(weight.data * (scales[:, None] / 127).half(), ERROR_OF_8_BITS)

    if type(weight.data) is not torch.Tensor:  # torchao and Quanto
        return _Values(weight.dequantize(), ERROR_OF_4_BITS)
    if not weight.is_floating_point():
        return None
    if weight.element_size() > 1:
        return _Values(weight.data)
    has_scale = any("scale" in member for member in dir(layer))
    return None if has_scale else _Values(weight.data, ERROR_OF_8_BITS * 2)


def _rounded_sample(tensor: torch.Tensor) -> str | None:
    elements = elements_of(tensor)
    return None if elements is None else str(elements.bfloat16().tolist())
