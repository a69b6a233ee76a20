"""The internal interface of the PyTorch adapter."""

from __future__ import annotations

import torch

from .._worker.core import WorkerCore
from ._averages import MovingAverages


class TorchCore(WorkerCore):
    """Adds access to the model's tensors."""

    @property
    def net(self) -> torch.nn.Module:
        """The model, or a container of all models."""
        return self._worker._net

    @property
    def averages(self) -> MovingAverages:
        """The declared moving averages of the weights."""
        return self._worker._averages

    @property
    def exchanged(self) -> dict[str, torch.Tensor]:
        """The tensors that are averaged with the peers."""
        return self._worker._exchanged

    def tensors(self) -> dict[str, torch.Tensor]:
        """Returns all current tensors of the model and its moving averages."""
        return self._worker._tensors()

    def unaveraged(self) -> dict[str, torch.Tensor]:
        """Returns the frozen parameters and floating-point buffers that are not averaged."""
        return self._worker._unaveraged()

    def local_averages(self) -> list[torch.Tensor]:
        """Returns this rank's part of each tensor of the moving averages."""
        return self._worker._local_averages()
