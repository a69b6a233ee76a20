"""The adapter for PyTorch models."""

from __future__ import annotations

import os
from collections.abc import Iterable, Sequence

import torch

from .._adapters.core import TorchCore
from .._adapters.model import ModelParts
from .._process.options import with_environment
from .._worker.handle import WorkerOptions
from ..methods import OneWayMethod
from ..worker import Worker

__all__ = ["DpwaPyTorchAdapter"]


class DpwaPyTorchAdapter(Worker):
    """Averages a PyTorch model with other workers, in a loop that calls :meth:`~dpwa.Worker.step`.

    This is the low-level API. :func:`dpwa.join` and :class:`dpwa.Training` are built on it, and
    also take care of the ``DataLoader``, the scheduler and the final merge. See
    :class:`dpwa.Worker` for the inherited methods.

    The adapter averages the parameters and the ``running_mean`` and ``running_var`` buffers in
    place, and never replaces a tensor. Other buffers stay local to each worker. For a model on a
    GPU, it copies the ranges that each step needs to the host and back; with CUDA, these copies run
    in the background.

    The adapter leaves these tasks to you:

    - Use the same seed on all workers, or pass ``same_start=True``. For dropout, reseed with
      :attr:`~dpwa.Worker.rank` afterwards.
    - Scale the learning rate, and compute your schedule from :attr:`~dpwa.Worker.progress`.
    - Under ``torchrun``, ``mpirun`` or ``srun``, call :func:`dpwa.init` first to select the GPU.
    - Save :meth:`state_dict` with the model and the optimizer, in one file per worker. After
      SIGTERM, save and call ``final_merge(leaving=True)``.

    Args:
        net: The model, or a list of models such as the generator and discriminator of a GAN. Its
            parameters must already have their final shapes.
        name: The name of this worker in the configuration. Default: taken from the launcher's
            environment variables.
        config_file: The path of the configuration file. Default: ``$DPWA_CONFIG``, or else
            ``dpwa.yaml``. Without a file and without a launcher, the worker trains alone.
        include: Patterns for the names of the tensors to average, such as ``"encoder.*"``. A
            pattern that does not end with ``*`` also selects buffers, as in
            ``["*", "*.codebook"]``. Default: ``$DPWA_INCLUDE``, or else all.
        exclude: Patterns for the names of tensors that are not averaged. Default:
            ``$DPWA_EXCLUDE``, or else none.
        include_frozen: Whether to also average parameters that currently have
            ``requires_grad=False``. Default: ``$DPWA_INCLUDE_FROZEN``, or else ``False``.
        same_start: If ``True``, all workers start from the weights of rank 0, as with DDP (this
            sets ``bootstrap: first``). If ``False``, different initial weights are averaged, with a
            warning.
        ema: Moving averages of the weights, which the final merge averages together with the model.
            Each is a module or an object with a ``shadow_params`` list. Pass the same ones in all
            workers.
        optimizer: The model's optimizer, or a list of optimizers. Dpwa repairs its state after a
            NaN. The state is never sent to peers, so workers can use different optimizers.
        method: The gossip method: the name of a built-in one, such as ``"sparse"``, or an instance
            of your own :class:`dpwa.OneWayMethod`. Default: the ``method`` of the configuration,
            which is ``"auto"``.

    Raises:
        ConfigurationError: If the configuration or a pattern is invalid.
        ValueError: If a selected tensor cannot be averaged, for example because it is sparse or
            sharded.
        OSError: If the worker cannot listen on its address.

    Example::

        from dpwa.adapters.pytorch import DpwaPyTorchAdapter

        with DpwaPyTorchAdapter(model, optimizer=optimizer) as worker:
            for indices in worker.batches(len(inputs), 32, epochs=2):
                loss = criterion(model(inputs[indices]), targets[indices])
                optimizer.zero_grad()
                loss.backward()
                optimizer.step()
                worker.step(loss)
            worker.final_merge().save("model.pt", lambda path: torch.save(model.state_dict(), path))
    """

    _core: TorchCore

    def __init__(
        self,
        net: torch.nn.Module | Sequence[torch.nn.Module],
        name: str | None = None,
        config_file: str | os.PathLike[str] | None = None,
        *,
        include: Iterable[str] | None = None,
        exclude: Iterable[str] | None = None,
        include_frozen: bool | None = None,
        same_start: bool = False,
        ema: Sequence[object] = (),
        optimizer: torch.optim.Optimizer | Sequence[torch.optim.Optimizer] | None = None,
        method: str | OneWayMethod | None = None,
    ) -> None:
        chosen = with_environment(include=include, exclude=exclude, include_frozen=include_frozen)
        options = WorkerOptions(
            name,
            config_file,
            chosen["include"] or (),
            chosen["exclude"] or (),
            bool(chosen["include_frozen"]),
            same_start,
            method,
        )
        super().__init__(self._create_core(ModelParts(net, ema, optimizer), options))

    @property
    def core(self) -> TorchCore:
        """The interface for the rest of the package. It is not part of the public API.

        :meta private:
        """
        return self._core

    def state_dict(self) -> dict[str, str]:
        """Returns the state of this worker.

        Save it in the same checkpoint as the model and the optimizer.

        This method does not read or modify the model.
        """
        return {"worker": self._core.save_state()}

    def load_state_dict(self, state: dict[str, str]) -> None:
        """Restores the state of this worker from a checkpoint.

        Call it before the first step. If you call it later, for example to roll back, the worker
        keeps its current clock.

        Args:
            state: A dictionary returned by :meth:`state_dict`.
        """
        self._core.load_state(state["worker"])

    def _create_core(self, parts: ModelParts, options: WorkerOptions) -> TorchCore:
        return TorchCore(parts, options)
