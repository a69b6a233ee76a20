""":func:`dpwa.join`, and the loader that it returns."""

from __future__ import annotations

import contextlib
import itertools
import logging
import math
from collections.abc import Generator, Iterator, Sequence
from typing import Any

import torch

from . import launch
from ._native.engine import LOGGER, tell
from ._process import common_seed, identity
from .data import Feed, divide, length_of, steps_per_epoch
from .result import MergeResult
from .schedules._factor import StepRates
from .training import Stage, Training

# Before a loop's first step, a prefetching wrapper or a GradScaler that searches for its scale takes the batches of up to this many steps.
USUAL_EARLY_STEPS = 8

# Too many batches in a step count as undeclared accumulation only after this many steps in a row, because a GradScaler skips steps.
STEADY_STEPS = 8


def join(
    model: torch.nn.Module | Sequence[torch.nn.Module],
    optimizer: Any,
    loader: Any,
    epochs: int | None = None,
    *,
    steps: float | None = None,
    accumulation: int = 1,
    divide_data: bool | None = None,
    seed: int = 0,
    **options: Any,
) -> Loader:
    """Turns an existing PyTorch training loop into a worker, and returns the loader to iterate over.

    Replace your ``DataLoader`` with the returned loader, and call its :meth:`~dpwa.loop.Loader.finish` method after the
    loop. The rest of the loop stays the same: Dpwa shards the data, and each ``optimizer.step()`` averages the model
    with a peer in the background. Do not wrap the model in ``DistributedDataParallel``, except in an island.

    Args:
        model: The model, or a list of models.
        optimizer (Optimizer | list[Optimizer]): The optimizer, or a list of optimizers.
        loader (DataLoader): A ``DataLoader`` over the whole dataset, with this worker's batch size. It needs no
            ``DistributedSampler``.
        epochs: The number of epochs that your loop runs. Pass either this or ``steps``.
        steps: The average number of optimizer steps per worker. With ``steps``, iterate over the loader only once.
        accumulation: The number of batches per optimizer step, for gradient accumulation.
        divide_data: Whether to shard the data among the workers. Pass ``False`` if each worker has its own dataset; the
            sizes can differ. Default: ``True``, unless the sampler already shards the data, as a ``DistributedSampler``
            does.
        seed: The seed for shuffling the data. All workers use the first worker's seed.
        **options: The keyword arguments of :class:`dpwa.Training`: ``scheduler``, ``scheduler_interval``, ``steps_done``, ``ddp_ranks``,
            ``scale_lr``, ``ema``, ``include``, ``exclude``, ``include_frozen``, ``method``, ``name`` and ``config_file``.

    Returns:
        This worker's loader. Its ``training`` attribute is the :class:`dpwa.Training`.

    Raises:
        TypeError: If the length of the run is missing or given twice, or the loader is not supported.

    Example::

        loader = dpwa.join(model, optimizer, loader, epochs=10)
        for epoch in range(loader.training.epoch, 10):
            for inputs, targets in loader:
                optimizer.zero_grad()
                loss = loader.training.loss = criterion(model(inputs), targets)
                loss.backward()
                optimizer.step()
        loader.finish().save("model.pt", lambda path: torch.save(model.state_dict(), path))
    """
    if (steps is None) == (epochs is None):
        raise TypeError("Specify the length of the run: pass either steps or epochs.")
    launch.require_no_group_of_workers()
    common_seed.end()
    whole = loader._feed.whole if isinstance(loader, Loader) else loader
    info = identity.worker_info(options.get("name"), options.get("config_file"))
    divided = divide(
        whole, info, divide_data=divide_data, seed=seed, ddp_ranks=options.get("ddp_ranks")
    )
    per_epoch = steps_per_epoch(divided, accumulation)
    feed = Feed(
        divided,
        epochs=epochs,
        accumulation=accumulation,
        is_own=divide_data is False,
        steps_after_pass=hasattr(whole, "base_dataloader"),
        steps_per_epoch=per_epoch,
        whole=whole,
    )
    if epochs is not None:
        if per_epoch is None and not feed.is_common_stream:
            raise TypeError(
                "Cannot compute the steps per epoch because the loader has no length. Pass steps instead of epochs."
            )
        steps = epochs * (math.inf if per_epoch is None else per_epoch)
    return Loader(Training(model, optimizer, steps or 0, _feed=feed, **options))


class Loader:
    """Iterates over this worker's batches. It is returned by :func:`dpwa.join`.

    Use it in place of your ``DataLoader``, to which it forwards attributes such as ``dataset`` and ``batch_size``. An
    epoch ends when the workers together have read the dataset. ``len(loader)`` is the number of batches per epoch if
    all workers are equally fast; a faster worker gets more batches, and a slower one fewer.

    Attributes:
        training (Training): The training that this loader belongs to.
    """

    def __init__(self, training: Training) -> None:
        self.training = training
        self._feed, self._position, self._schedules = (
            training._feed,
            training._position,
            training._schedules,
        )
        self._lookahead: int | None = (
            None  #: the batches that the loop took before its very first step
        )
        self._batches: Generator[Any, None, None] | None = None
        self._reader: object = None  #: identifies the loop that took the last batch
        self._excess: list[
            int
        ] = []  #: batch counts of the latest steps, while each exceeds the accumulation
        self._has_fallen_behind = False
        self._has_warned = False

    def __getattr__(self, name: str) -> Any:
        if name == "_feed":  # while it is unpickled
            raise AttributeError(name)
        return getattr(self._feed.loader, name)

    def __setattr__(self, name: str, value: Any) -> None:
        is_own = "_has_warned" not in vars(self) or name in vars(
            self
        )  # the constructor sets this attribute last
        if is_own:
            vars(self)[name] = value
        else:
            setattr(self._feed.loader, name, value)

    def __len__(self) -> int:
        """Returns the number of batches per epoch if all workers are equally fast."""
        return len(self._feed.loader)

    def __iter__(self) -> Iterator[Any]:
        training = self.training
        training.begin()
        if training.done:
            yield from self._after_merge()
            return
        self._catch_up()
        position = self._position
        epochs, steps, was_in_loop = position.loop_epoch, training.steps_taken, position.is_in_loop
        position.is_in_loop = True
        try:
            if (yield from self._train_until(epochs + 1)):
                self._end_epoch(epochs + 1)
        except GeneratorExit:
            # After a break, start the next epoch here. Otherwise, it would consist only of the rest of this one.
            if training.steps_taken > steps:
                per_epoch = self._feed.steps_per_epoch
                self._end_epoch(
                    math.ceil(position.clock) / per_epoch if per_epoch else position.metrics.epoch
                )
            raise
        finally:
            position.is_in_loop = was_in_loop

    def finish(self) -> MergeResult:
        """Completes the run and returns the result of the final merge. See :meth:`dpwa.Training.finish`."""
        return self.training.finish()

    def stop(self, reason: str | None = None) -> None:
        """Stops the run for all workers. See :meth:`dpwa.Training.stop`."""
        self.training.stop(reason)

    def _end_epoch(self, position: float) -> None:
        if self._feed.epochs:
            self._position.loop_epoch = position
            self._schedules.move_epoch(
                max(self._schedules.epoch + 1, self._position.epoch if self.training.done else 0)
            )

    def _has_reached(self, epoch: float) -> bool:
        """Returns whether an epoch other than the last is over, which it is when less than one global step of it is left."""
        epochs, per_epoch = self._feed.epochs, self._feed.steps_per_epoch
        if not epochs or epoch >= epochs:
            return False
        position = self._position
        return (
            position.clock + 1 > epoch * per_epoch + 1e-6
            if per_epoch
            else position.metrics.epoch >= epoch - 1e-9
        )

    def _catch_up(self) -> None:
        """Skips to the run's current epoch. Catching up with single-batch epochs could trigger the script's early stopping."""
        training, counted = self.training, self._position.loop_epoch
        if training.epoch < counted + 1:
            return
        if training.steps_taken == 0:
            LOGGER.warning(
                "This worker is joining the run in epoch %d, so the last epochs of its loop will have no effect. If your "
                "schedule or your checkpoints depend on the epoch, start the loop at training.epoch.",
                training.epoch,
            )
        elif not self._has_fallen_behind:
            self._has_fallen_behind = True
            takes_epoch = any(
                schedule.needs_arguments and not schedule.needs_metric
                for schedule in self._schedules.all
            )
            level = logging.WARNING if takes_epoch else logging.INFO
            tell(
                level,
                "This worker has fallen behind and skips to epoch %d of the run, so your loop's epoch counter is now too low. If "
                "you pass the epoch to a scheduler or compute the learning rate from it, use training.epoch instead.",
                training.epoch,
            )

    def _train_until(self, end: float) -> Generator[Any, None, bool]:
        """Yields at least one batch. Returns False after a pass without steps, such as an evaluation."""
        training, steps, reader = self.training, self.training.steps_taken, object()
        accumulation, stepped_at = self._feed.accumulation, 0
        per_epoch = length_of(self._feed.loader) or training.steps * accumulation
        for count in itertools.count(1):
            before = training.steps_taken
            yield self._next(reader)
            if count - stepped_at >= accumulation:
                training._steps.end_iteration()
            if training.steps_taken > before:
                if stepped_at or not self._is_usual_start(count):
                    self._check_batches(count - stepped_at)
                stepped_at = count
            if (
                training.done
                or self._position.is_complete
                or (training.steps_taken > steps and self._has_reached(end))
            ):
                break
            has_no_steps = training.steps_taken == steps and count >= accumulation
            if has_no_steps and (
                count >= per_epoch
                or (self._feed.steps_per_epoch is None and self._feed.has_run_out())
            ):
                return False
        while self._feed.held and not training.done:
            yield from self._feed.release()
            training._steps.end_iteration()
        if self._position.is_complete:
            training._merge()  # the script may have skipped the held batch, whose step would have ended the run
        return True

    def _is_usual_start(self, batches: int) -> bool:
        """Returns whether prefetching explains the batches before an epoch's first step. It takes as many in each epoch."""
        accumulation = self._feed.accumulation
        if self._lookahead is None:
            self._lookahead = batches
            return batches <= accumulation * (1 + USUAL_EARLY_STEPS)
        return batches <= max(self._lookahead, accumulation) + accumulation

    def _check_batches(self, batches: int) -> None:
        """Reports steps that use too many batches."""
        self._excess = (
            [*self._excess[1 - STEADY_STEPS :], batches]
            if batches > self._feed.accumulation
            else []
        )
        if self._excess == [batches] * STEADY_STEPS and self._feed.epochs is not None:
            raise ValueError(
                f"Each optimizer step uses {batches} batches, but accumulation is {self._feed.accumulation}, so epochs and "
                f"schedules would have the wrong length. Pass accumulation={batches}."
            )
        if not self._excess or self._has_warned:
            return
        self._has_warned = True
        LOGGER.warning(
            "This worker fetched %d batches for one optimizer step, but `accumulation=%d`. If you use gradient "
            "accumulation, pass the number of batches per step as `accumulation=`. If your loop or a GradScaler skipped a "
            "step, the skipped batches count as unread. Do not skip batches after a "
            "resume: the loader already continues where the checkpoint ended. Do not compute a position from "
            "len(loader): a fast worker gets more batches than that.",
            batches,
            self._feed.accumulation,
        )

    def _after_merge(self) -> Iterator[Any]:
        """Yields all data to an evaluation loop. A training loop gets one no-op step, because loops divide by their batch count."""
        with self._frozen() as rates:
            steps = rates.frozen_steps
            for batch in self._feed.over_all_data():
                yield batch
                if rates.frozen_steps > steps:
                    return

    @contextlib.contextmanager
    def _frozen(self) -> Iterator[StepRates]:
        """Makes optimizer steps no-ops within a block, even after :meth:`finish`.

        Before :meth:`finish`, it also undoes the EMA updates that follow such steps, because workers have different
        numbers of epochs left. Afterwards, the script may have freed or changed its EMA.
        """
        training = self.training
        if training._stage is Stage.RELEASED:
            rates = StepRates(training._optimizers, is_scaled=False)
            rates.freeze(training._models)
            try:
                yield rates
            finally:
                rates.remove()
            return
        rates, worker = training._rates, training.worker
        steps, averages = (
            rates.frozen_steps,
            [one.to("cpu", copy=True) for one in worker.core.local_averages()],
        )
        try:
            yield rates
        finally:
            if rates.frozen_steps > steps and training._stage is Stage.MERGED:
                for average, values in zip(worker.core.local_averages(), averages):
                    average.copy_(values)

    def _next(self, reader: object) -> Any:
        # Batches that another loop took without a step were only inspected or evaluated. An interrupt closes the
        # generator.
        is_abandoned = reader is not self._reader and self._feed.draws and self._feed.has_consumed
        if (
            self._batches is None
            or is_abandoned
            or getattr(self._batches, "gi_frame", None) is None
        ):
            if self._batches is not None:
                self._batches.close()
                self._feed.forget()
            self._batches = self._passes()
        self._reader, batch = reader, next(self._batches)
        # Scripts rely on no batch following the short one at the end of an epoch, but a worker can draw that at any point of its pass.
        while self._feed.consume() and self._feed.epochs and self.training.world_size > 1:
            self._feed.skip(is_held=True)
            self._feed.held.append(batch)
            batch = next(self._batches)
        self.training._comparison.batches.observe(batch)
        return batch

    def _passes(self) -> Generator[Any, None, None]:
        """Yields batches from repeated passes over the loader. The script's epochs do not line up with these passes."""
        while True:
            self._feed.begin_pass()
            is_empty = True
            for batch in self._feed.loader:
                is_empty = False
                yield batch
            if is_empty:
                raise RuntimeError(
                    "The loader yielded no batches for this worker. Make sure that it is not empty and can be iterated "
                    "over more than once."
                )
