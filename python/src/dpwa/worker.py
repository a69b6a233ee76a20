"""The framework-independent base class of all adapters."""

from __future__ import annotations

import json
from collections.abc import Iterator
from typing import Any, SupportsFloat, TypeVar

from ._native.abi import COUNTED, DIVIDED, EPOCHS, STEPS
from ._native.library import create_plan
from ._process import program
from ._worker.core import WorkerCore
from .result import MergeResult, UpdateResult

__all__ = ["Worker"]

T = TypeVar("T", bound="Worker")


class Worker:
    """The base class of the adapters, which connects one model to the other workers of a run.

    Do not create it directly. Use :class:`~dpwa.adapters.pytorch.DpwaPyTorchAdapter` or
    :class:`~dpwa.adapters.numpy.DpwaNumpyAdapter`. A typical loop iterates over :meth:`batches`,
    calls :meth:`step` after each optimizer step, and ends with :meth:`final_merge`.

    A worker is not thread-safe. It disconnects when you call :meth:`close`, at the end of a
    ``with`` block, or when the process exits.
    """

    def __init__(self, core: WorkerCore) -> None:
        self._core = core

    @property
    def core(self) -> WorkerCore:
        """The interface for the rest of the package. It is not part of the public API.

        :meta private:
        """
        return self._core

    def update_send(self, loss: SupportsFloat | None = 0.0) -> None:
        """Starts an exchange with a random peer in the background.

        Call it before each batch, and call :meth:`update_wait` after the optimizer step. Most loops
        call :meth:`step` instead of both.

        Args:
            loss (Tensor | float): The loss of the previous batch, as a number or a scalar tensor.
        """
        self._core.update_send(loss)

    def update_wait(self, loss: SupportsFloat | None = None) -> UpdateResult:
        """Ends a step, and averages the model in place with the parameters received from a peer.

        Call it after ``optimizer.step()``.

        Args:
            loss (Tensor | float): The loss of the batch, as a number or a scalar tensor.

        Returns:
            The outcome of the exchange. A failed exchange is reported here and does not raise an
            exception.
        """
        return self._core.update_wait(self._core.read_loss(loss, ends_step=True))

    def step(self, loss: SupportsFloat | None = None) -> UpdateResult:
        """Averages the model with a peer and starts the next exchange.

        Call it after each ``optimizer.step()``.

        It is equivalent to :meth:`update_wait` followed by :meth:`update_send`.

        Args:
            loss (Tensor | float): The loss of the batch, as a number or a scalar tensor. It is
                shown by ``dpwa status`` and the dashboard, and is required only with
                ``interpolation: loss``.

        Returns:
            The outcome of the exchange. A failed exchange is reported here and does not raise an
            exception.
        """
        # Reading a tensor on a GPU waits for the device, so both calls share one reading.
        number = self._core.read_loss(loss, ends_step=True)
        result = self._core.update_wait(number)
        self.update_send(number)
        return result

    @property
    def rank(self) -> int:
        """The rank of this worker, from 0 to ``world_size - 1``."""
        return self._core.position().rank

    @property
    def world_size(self) -> int:
        """The number of workers in the run."""
        return self._core.position().world_size

    @property
    def progress(self) -> float | None:
        """The fraction of the run that is complete, from 0 to 1.

        Use it to compute the learning rate.

        It never decreases within a loop. It is ``None`` unless the loop uses :meth:`steps` or
        :meth:`batches`, which tell Dpwa the length of the run.
        """
        progress = self._core.position().progress
        return None if progress < 0 else progress

    @property
    def is_ending(self) -> bool:
        """``True`` if a worker has stopped the run or the others have completed it.

        It is reset by :meth:`final_merge`.
        """
        return bool(self._core.position().is_ending)

    def stop(self, reason: str | None = None) -> None:
        """Stops the run for all workers, for example for early stopping.

        Loops over :meth:`steps` or :meth:`batches` end within a few steps. Any other loop should
        check :attr:`is_ending`. Each worker then calls :meth:`final_merge` as usual.

        Args:
            reason: A reason to show in every worker's summary.
        """
        self._core.stop(reason)

    def steps(self, steps: int) -> Iterator[int]:
        """Iterates until the workers have taken ``steps`` steps on average, or the run is stopped.

        All workers finish at about the same time: a fast worker takes more steps than a slow one,
        and the remaining workers make up for one that fails.

        Args:
            steps: The average number of steps per worker, counted from the start of the run.

        Yields:
            The global step, which is ``progress * steps`` rounded down. Use it to compute the
            learning rate.
        """
        for _ in self._core.batches(create_plan(COUNTED, STEPS, min(steps, 2**53), 0, 1)):
            position = self._core.position()
            yield min(int(position.step + 1e-6), position.steps - 1)

    def batches(
        self,
        samples: int,
        batch_size: int,
        *,
        epochs: float | None = None,
        steps: int | None = None,
        seed: int = 0,
    ) -> Iterator[list[int]]:
        """Yields the sample indices for each step, until the workers have completed all epochs.

        The dataset is reshuffled in each epoch and sharded among the workers. Fast workers take
        over the samples of workers that are slow, start late or fail. If you have a ``DataLoader``,
        use :func:`dpwa.join` instead.

        Args:
            samples: The size of the whole dataset.
            batch_size: The batch size of this worker. Workers can use different batch sizes.
            epochs: The number of epochs. Pass either this or ``steps``.
            steps: The average number of steps per worker, at the first worker's batch size.
            seed: The seed for shuffling. All workers use the first worker's seed.

        Raises:
            ValueError: If you pass both ``epochs`` and ``steps``, or neither.
        """
        if epochs is not None and steps is None:
            plan = create_plan(DIVIDED, EPOCHS, epochs, samples, batch_size, seed)
        elif steps is not None and epochs is None:
            plan = create_plan(DIVIDED, STEPS, steps, samples, batch_size, seed)
        else:
            raise ValueError("Pass exactly one of epochs and steps.")
        return self._core.batches(plan)

    def weights_loaded(self) -> None:
        """Tells Dpwa that you have overwritten the weights, as in a rollback to a checkpoint.

        Without this call, the change is treated as a training step. The PyTorch adapter detects
        ``load_state_dict()`` automatically, so you need it there only if you modify the tensors
        directly.
        """
        self._core.weights_loaded()

    def final_merge(self, *, wait: float | None = None, leaving: bool = False) -> MergeResult:
        """Averages the workers' models into the final model.

        Call it in every worker after the last batch.

        With sparse gossip, only the worker that saves may get that model; see
        :attr:`dpwa.MergeResult.has_final_model`.

        It waits for workers that are still training and keeps averaging with them, so a worker that
        finishes early does not end the run. It does not wait for workers that have exited. For one
        that is silent, as in a network outage, it waits up to ``outage_timeout_ms``. Save the model
        before you close the worker.

        If the run has ended without this worker, the process exits with 0, so that the rest of the
        program does not save an untrained model.

        Args:
            wait: The maximum time to wait for other workers, in seconds. Default: ten minutes if
                the run is complete or was stopped, and no limit if it is incomplete. If the run has
                no planned length, the default is the time that one exchange may take.
            leaving: Pass ``True`` if this worker must shut down, for example on preemption. If
                other workers are still training, it then returns without the final model.

        Returns:
            The result of the merge. Call its :meth:`~dpwa.MergeResult.save` method to save the
            model.

        Raises:
            ValueError: If ``wait`` is negative or not finite.
            RuntimeError: If this worker has lost its only route to peers that may still be running.
                The message names the checkpoint with its model. It is also raised in place of the
                exit above, in a notebook, or in a thread without ``dpwa run``.
        """
        merge = self._core.final_merge(wait, leaving)
        state = merge.local.read()
        if state.has_missed_end:
            self._core.close()
            program.skip_rest()
        result = MergeResult(state.merged, state.missing)
        result.core = merge
        return result

    def status(self) -> dict[str, Any]:
        """Returns the status of this worker and its view of its peers, as JSON-compatible data."""
        return json.loads(self._core.status())

    def close(self) -> None:
        """Disconnects from the other workers and frees this worker's memory.

        The model keeps its parameters.

        The worker that has saved first waits until its peers have the result of the run.
        """
        self._core.close()

    def __enter__(self: T) -> T:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()
