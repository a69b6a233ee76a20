""":func:`dpwa.load_weights`."""

from __future__ import annotations

import os
from collections.abc import Sequence

import torch

from ._adapters.model import describe_tensors
from ._adapters.names import as_module, named_tensors
from ._native import abi, engine, library

__all__ = ["load_weights"]


def load_weights(
    path: str | os.PathLike[str],
    model: torch.nn.Module | Sequence[torch.nn.Module],
    *,
    ema: bool = False,
    strict: bool = True,
) -> None:
    """Loads a model from a file that Dpwa has written.

    That can be the file of ``dpwa pull`` or of a relay, a rescue file, or a checkpoint from C#.

    Most of these files lack frozen parameters and the buffers that workers do not exchange, which
    keep their values. So create the model as the training did, with the same data types. Call this
    function before the model joins a run.

    Args:
        path: The safetensors file. Its checksum is verified.
        model: The model, or the list of models that the training had.
        ema: Whether to load the moving average of the weights instead of the weights.
        strict: Whether the file must have all trainable parameters and running statistics of the
            model.

    Raises:
        ValueError: If the file is missing, is damaged or does not fit the model. The model is
            unchanged then.

    Example::

        model = get_peft_model(base_model, lora_config)
        dpwa.load_weights("model.safetensors", model)
    """
    tensors = named_tensors(as_module(model), with_tied=True)
    # Memory that the engine does not fill, such as that for a frozen base model, is never touched.
    # Tied weights share theirs.
    hosts = {one: torch.empty(one.shape, dtype=one.dtype, device="cpu") for one in tensors.values()}
    memory = (abi.Memory * len(tensors))(
        *(abi.Memory(hosts[one].data_ptr(), 0) for one in tensors.values())
    )
    listed = library.describe(describe_tensors(tensors))
    engine.check(
        engine.load().dpwa_load_weights(os.fsencode(path), listed, len(listed), ema, strict, memory)
    )
    for tensor, filled in zip(tensors.values(), memory):
        if filled.bytes:
            tensor.detach().copy_(hosts[tensor])
