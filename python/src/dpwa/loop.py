""":func:`dpwa.join`, and the loader that it returns."""

from __future__ import annotations

import contextlib
import inspect
import logging
import math
from collections.abc import Generator, Iterable, Iterator, Sequence
from typing import Any

import torch
from torch.utils.data import DataLoader

from . import launch
from ._data import Feed, divide, length_of, steps_per_epoch
from ._data.position import TOLERANCE
from ._native.log import LOGGER
from ._patches.members import replaced
from ._process import common_seed, identity
from ._process.options import with_environment
from ._schedules.factor import StepRates
from ._training.batch_counts import BatchCounts
from ._training.core import Stage
from ._training.unmarked_steps import UnmarkedSteps
from .result import MergeResult
from .training import Training

__all__ = ["Loader", "join"]


def join(
    model: torch.nn.Module | Sequence[torch.nn.Module],
    optimizer: object,
    loader: Iterable[Any],
    epochs: int | None = None,
    *,
    steps: float | None = None,
    accumulation: int = 1,
    divide_data: bool | None = None,
    seed: int = 0,
    **options: Any,
) -> Loader:
    """Turns a PyTorch training loop into a worker, and returns the loader to iterate over.

    Replace your ``DataLoader`` with the returned loader, and call its
    :meth:`~dpwa.loop.Loader.finish` method after the loop. The rest of the loop stays the same:
    Dpwa shards the data, and each ``optimizer.step()`` averages the model with a peer in the
    background. Do not wrap the model in ``DistributedDataParallel``, except in an island.

    By default, Dpwa adapts the learning rate to the number of workers. To choose the factor
    yourself, use ``dpwa run --lr-factor``. To keep your own rate, pass ``scale_lr=False``.

    Args:
        model: The model, or a list of models.
        optimizer (Optimizer | list[Optimizer]): The optimizer, or a list of optimizers. For one
            that is not PyTorch's, see :meth:`dpwa.Training.step`.
        loader (DataLoader): A ``DataLoader`` over the whole dataset, with this worker's batch size.
            It needs no ``DistributedSampler``.
        epochs: The number of epochs that your loop runs. Pass either this or ``steps``.
        steps: The average number of optimizer steps per worker. With ``steps``, iterate over the
            loader only once.
        accumulation: The number of batches per optimizer step, for gradient accumulation.
        divide_data: Whether to shard the data among the workers. Pass ``False`` if each worker has
            its own dataset; the sizes can differ. Default: ``True``, unless the sampler already
            shards the data, as a ``DistributedSampler`` does.
        seed: The seed for shuffling the data. All workers use the first worker's seed.
        **options: The keyword arguments of :class:`dpwa.Training`: ``algorithm``, ``scheduler``,
            ``scheduler_interval``, ``steps_done``, ``ddp_ranks``, ``scale_lr``, ``ema``,
            ``include``, ``exclude``, ``include_frozen``, ``method``, ``name`` and ``config_file``.
            ``dpwa run --help`` lists the names of the methods.

    Returns:
        This worker's loader. Its ``training`` attribute is the :class:`dpwa.Training`.

    Raises:
        TypeError: If the length of the run is missing or given twice, or the loader is not
            supported.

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
    launch.require_no_group_of_workers(options.get("name"), options.get("config_file"))
    common_seed.end()
    chosen = with_environment(divide_data=divide_data, ddp_ranks=options.get("ddp_ranks"))
    divide_data = chosen["divide_data"]

    # A notebook cell that runs again passes the loader that it got the first time.
    whole = loader.training.core.feed.whole if isinstance(loader, Loader) else loader
    info = identity.worker_info(options.get("name"), options.get("config_file"))
    divided = divide(whole, info, divide_data=divide_data, seed=seed, ddp_ranks=chosen["ddp_ranks"])
    per_epoch = steps_per_epoch(divided, accumulation)
    feed = Feed(
        divided,
        epochs=epochs,
        accumulation=accumulation,
        is_own=divide_data is False,
        # accelerate's loaders force a step after their last batch.
        steps_after_pass=hasattr(whole, "base_dataloader"),
        steps_per_epoch=per_epoch,
        whole=whole,
    )
    if epochs is not None:
        if per_epoch is None and not feed.is_common_stream:
            raise TypeError(
                "Cannot compute the steps per epoch because the loader has no length. Pass steps "
                "instead of epochs."
            )
        steps = epochs * (math.inf if per_epoch is None else per_epoch)
    return Loader(Training(model, optimizer, steps or 0, _feed=feed, **options))


class Loader:
    """Iterates over this worker's batches. It is returned by :func:`dpwa.join`.

    Use it in place of your ``DataLoader``, to which it forwards attributes such as ``dataset`` and
    ``batch_size``. An epoch ends when the workers together have read the dataset. ``len(loader)``
    is the number of batches per epoch if all workers are equally fast; a faster worker gets more
    batches, and a slower one fewer.

    Attributes:
        training (Training): The training that this loader belongs to.
    """

    def __init__(self, training: Training) -> None:
        self.training = training
        self._core = training.core
        self._feed = training.core.feed
        self._position = training.core.position
        self._schedules = training.core.schedules
        self._batch_counts = BatchCounts(self._feed)
        self._batches: Generator[Any, None, None] | None = None
        self._reader: object = None  #: identifies the loop that took the last batch
        self._has_fallen_behind = False
        self._is_initialized = True

    def __getattr__(self, name: str) -> Any:  # noqa: ANN401
        if name == "_feed":  # while it is unpickled
            raise AttributeError(name)
        return getattr(self._feed.loader, name)

    def __setattr__(self, name: str, value: object) -> None:
        own = vars(self)
        if name in own or "_is_initialized" not in own:
            own[name] = value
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
        next_epoch = position.loop_epoch + 1
        steps_before = training.steps_taken
        was_in_loop = position.is_in_loop
        position.is_in_loop = True
        try:
            has_trained = yield from self._train_until(
                next_epoch if self._feed.epochs else math.inf, self._batch_counts
            )
            if has_trained:
                self._end_epoch(next_epoch)
        except GeneratorExit:
            # The script has left the epoch with a break. The next one starts here, or else it would
            # consist only of the rest of this one.
            if training.steps_taken > steps_before:
                self._end_epoch(self._fractional_epoch())
            raise
        finally:
            position.is_in_loop = was_in_loop

    def epoch_of_run(self, epoch: int) -> Iterator[Any]:
        """Yields batches until the run has completed an epoch, and those of at least one step.

        It is for an integration that counts the script's epochs, also in a run of ``steps``. The
        integration checks the accumulation itself, because the script cannot pass that.

        :meta private:
        """
        if self.training.done:
            yield from self._after_merge()
            return
        has_trained = yield from self._train_until(epoch + 1)
        if has_trained:
            self._end_epoch(epoch + 1)

    def finish(self) -> MergeResult:
        """Completes the run with the final merge. See :meth:`dpwa.Training.finish`."""
        return self.training.finish()

    def stop(self, reason: str | None = None) -> None:
        """Stops the run for all workers. See :meth:`dpwa.Training.stop`."""
        self.training.stop(reason)

    def reset(self) -> None:
        """Starts the loader's processes again, so that they see a change of the dataset.

        They otherwise keep running from one epoch to the next. Call it between two epochs. The
        batches that they have prefetched are drawn again.
        """
        if self._batches is not None:
            self._batches.close()

    def as_dataloader(self) -> DataLoader:
        """Returns a ``DataLoader`` with the same batches, for a trainer that accepts no other type.

        If the trainer reads at most ``len()`` batches per epoch, as Keras does, pass
        ``ddp_ranks=1`` to :func:`dpwa.join`. The length is then that of the whole dataset, so that
        it does not limit a fast worker.
        """
        return _DataLoaderView(self)

    def _fractional_epoch(self) -> float:
        if self._feed.steps_per_epoch:
            return math.ceil(self._position.clock) / self._feed.steps_per_epoch
        return self._position.metrics.epoch

    def _end_epoch(self, next_epoch: float) -> None:
        if not self._feed.epochs:
            return
        self._position.loop_epoch = next_epoch
        scheduled_epoch = self._schedules.epoch + 1
        if self.training.done:
            scheduled_epoch = max(scheduled_epoch, self._position.epoch)
        self._schedules.move_epoch(scheduled_epoch)

    def _has_reached(self, epoch: float) -> bool:
        """Returns whether less than one global step is left before an epoch begins."""
        if epoch >= (self._feed.epochs or math.inf):
            return False  # the last epoch ends only with the run
        if self._feed.steps_per_epoch:
            first_step = epoch * self._feed.steps_per_epoch
            return first_step + TOLERANCE < min(self._position.clock + 1, self._position.steps)
        return self._position.metrics.epoch >= epoch - 1e-9

    def _catch_up(self) -> None:
        """Skips to the run's current epoch, if this worker is late or slow.

        Catching up with epochs of a single batch could trigger the script's early stopping.
        """
        training = self.training
        counted = self._position.loop_epoch
        if training.epoch < counted + 1:
            return
        if training.steps_taken == 0:
            LOGGER.warning(
                "This worker is joining the run in epoch %d, so the last epochs of its loop will "
                "have no effect. If your schedule or your checkpoints depend on the epoch, start "
                "the loop at training.epoch.",
                training.epoch,
            )
        elif not self._has_fallen_behind:
            self._has_fallen_behind = True
            takes_epoch = any(
                schedule.needs_arguments and not schedule.needs_metric
                for schedule in self._schedules.all
            )
            level = logging.WARNING if takes_epoch else logging.INFO
            LOGGER.log(
                level,
                "This worker has fallen behind and skips to epoch %d of the run, so your loop's "
                "epoch counter is now too low. If you pass the epoch to a scheduler or compute "
                "the learning rate from it, use training.epoch instead.",
                training.epoch,
            )

    def _train_until(
        self, epoch: float, counts: BatchCounts | None = None
    ) -> Generator[Any, None, bool]:
        """Yields batches until the run reaches an epoch, and at least one.

        Returns:
            ``False`` if the script has read a whole pass without a step, as an evaluation does.
        """
        training = self.training
        accumulation = self._feed.accumulation
        batches_per_pass = length_of(self._feed.loader) or training.steps * accumulation
        reader = object()
        has_stepped = False
        batches = 0  # since the last step
        first_batches = 0  # of the first step
        unmarked_steps = UnmarkedSteps(self._core)
        skips = self._core.skips
        while True:
            steps_before = training.steps_taken
            skips_before = skips.by_scaler
            yield self._next(reader)
            batches += 1
            if batches >= accumulation:
                self._core.boundaries.end_iteration()

            if training.steps_taken > steps_before:
                if counts and has_stepped:
                    counts.check_step(batches)
                elif counts:
                    counts.check_first_step(batches)
                first_batches = first_batches or batches
                has_stepped = True
                batches = 0
            elif skips.by_scaler > skips_before:
                self._feed.skip(min(batches, accumulation))
                batches = 0
            elif has_stepped:
                skips.count_batch(usual=first_batches)
            else:
                unmarked_steps.check()

            if training.done or self._position.is_complete:
                break
            if has_stepped and self._has_reached(epoch):
                break
            if not has_stepped and self._is_whole_pass(batches, batches_per_pass):
                return False

        yield from self._held_batches()
        return True

    def _is_whole_pass(self, batches: int, batches_per_pass: int) -> bool:
        if batches < self._feed.accumulation:
            return False  # the first step may still come
        if batches >= batches_per_pass:
            return True
        return self._feed.steps_per_epoch is None and self._feed.has_run_out()

    def _held_batches(self) -> Iterator[Any]:
        """Yields the short batches that :meth:`_next` has kept for the end of the epoch."""
        while self._feed.held and not self.training.done:
            yield from self._feed.release()
            self._core.boundaries.end_iteration()
        # The last step ends the run, but the script may have skipped it because its batch is short.
        if self._position.is_complete:
            self._core.merge()

    def _after_merge(self) -> Iterator[Any]:
        """Serves a loop that begins after the end of the run.

        An evaluation gets all data. A training loop that has epochs left gets one step without
        effect, and not none, because loops divide by their number of batches.
        """
        with self._frozen() as rates:
            steps = rates.frozen_steps
            for batch in self._feed.over_all_data():
                yield batch
                if rates.frozen_steps > steps:
                    return

    @contextlib.contextmanager
    def _frozen(self) -> Iterator[StepRates]:
        """Makes optimizer steps no-ops within a block, even after :meth:`finish`.

        Before :meth:`finish`, it also undoes the EMA updates that follow such steps, because
        workers have different numbers of epochs left. Afterwards, the script may have freed or
        changed its EMA.
        """
        core = self._core
        if core.stage is Stage.RELEASED:
            rates = StepRates(core.recipe.optimizers, is_scaled=False)
            rates.freeze(core.recipe.models)
            try:
                with replaced(core, "rates", rates):  # for the steps that the script marks
                    yield rates
            finally:
                rates.remove()
            return

        steps_before = core.rates.frozen_steps
        averages = [one.to("cpu", copy=True) for one in core.engine.local_averages()]
        try:
            yield core.rates
        finally:
            if core.rates.frozen_steps > steps_before and core.stage is Stage.MERGED:
                for average, values in zip(core.engine.local_averages(), averages):
                    average.copy_(values)

    def _next(self, reader: object) -> object:
        """Returns the next batch for the loop that ``reader`` identifies."""
        batches = self._open_batches(reader)
        # Scripts rely on no batch following the short one at the end of an epoch, but a worker can
        # draw that one at any point of its pass. So it is held back.
        holds_last_batch = self._feed.epochs and self._core.has_peers
        while True:
            batch = next(batches)
            is_last = self._feed.consume()
            if not (is_last and holds_last_batch):
                break
            self._feed.skip(is_held=True)
            self._feed.held.append(batch)
        self._core.observe_batch(batch)
        return batch

    def _open_batches(self, reader: object) -> Iterator[Any]:
        """Returns the running iteration over the loader, or starts a new one."""
        # If another loop took batches without a step, it only inspected or evaluated them. They
        # have to be drawn again, as after an interrupt, which closes the generator.
        is_new = reader is not self._reader
        is_abandoned = is_new and self._feed.engine_chooses and self._feed.has_consumed
        self._reader = reader
        if is_new:
            self._feed.begin_loop()
        if self._batches is None:
            self._batches = self._passes()
        elif is_abandoned or inspect.getgeneratorstate(self._batches) == inspect.GEN_CLOSED:
            self._batches.close()
            self._feed.forget()
            self._batches = self._passes()
        return self._batches

    def _passes(self) -> Generator[Any, None, None]:
        """Yields batches from endless passes over the loader, whatever the script's epoch."""
        while True:
            self._feed.begin_pass()
            is_empty = True
            for batch in self._feed.loader:
                is_empty = False
                yield batch
            if is_empty:
                raise RuntimeError(
                    "The loader yielded no batches for this worker. Make sure that it is not "
                    "empty and can be iterated over more than once."
                )


class _DataLoaderView(DataLoader):
    """The result of :meth:`Loader.as_dataloader`."""

    def __init__(self, loader: Loader) -> None:
        super().__init__(loader.dataset, loader.batch_size)
        self._loader = loader

    def __iter__(self) -> Iterator[Any]:  # type: ignore[override]
        return iter(self._loader)

    def __len__(self) -> int:
        return len(self._loader)
