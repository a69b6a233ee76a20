"""A training run that is driven by the steps of a PyTorch optimizer. The framework integrations are built on it."""
from __future__ import annotations

import atexit
import contextlib
import functools
import json
import math
import os
import sys
import weakref
from collections.abc import Iterable, Iterator, Mapping, Sequence
from typing import Any

import torch

from . import launch
from ._checks import Comparison
from ._native import abi
from ._native.engine import LOGGER
from ._native.signals import TerminationWatch
from ._position import Position
from ._process import common_seed, identity, machine, notebook
from ._process.randomness import seed_all
from ._resumption import Resumption
from .adapters.pytorch import DpwaPyTorchAdapter
from .data import Feed, divide, length_of
from .islands._adapter import IslandAdapter
from .islands._group import current_island
from .loop import Loader
from .methods import OneWayMethod
from .metrics import Metrics
from .result import MergeResult, RunSummary
from .schedules._factor import StepRates, outermost
from .schedules._follow import Pace, RunLength, Schedules
from .schedules._own import OwnSchedule

# The seconds for which an unlimited run waits in the final merge.
ENDLESS_WAIT = 10 * 24 * 3600

# A prefetching loader or an unfinished inner loop can explain up to this many steps after the merge.
USUAL_LATE_STEPS = 10

# No GAN takes this many optimizer steps in a single iteration, and hardly any loop on a single batch.
MANY_OPTIMIZER_STEPS = 200

# The open trainings of this process, by the name and the configuration of their worker.
_open: weakref.WeakValueDictionary[tuple[Any, ...], Training] = weakref.WeakValueDictionary()


class Training:
    """Trains one model together with the other workers, by hooking into your optimizer.

    Each ``optimizer.step()`` averages the model with a peer in the background. The last step of the run performs the
    final merge, which gives the saver the final model. As with DDP, all workers start from the weights of rank 0.
    Dpwa then reseeds each worker, so that dropout and data augmentation differ between them.

    If you pass a ``loader``, iterate over :attr:`dpwa.Training.loader`. Otherwise, pass ``steps``, shard the data
    yourself with :attr:`rank` and :attr:`world_size`, and loop until :attr:`done` is ``True``. To resume, load your
    checkpoint before you read any other attribute, because reading the progress starts the run.

    In an island (see :func:`dpwa.init`), all ranks must create the ``Training``, read batches, step and finish
    together. Once the run has started, any rank can read the attributes and call :meth:`state_dict` on its own.

    Args:
        model: The model, or a list of models.
        optimizer (Optimizer | list[Optimizer]): The optimizer, or a list of optimizers. With several, a step ends when
            all of them have stepped, or else at the end of your loop's iteration: at the loader's next batch or,
            without a loader, when you read :attr:`done`. This ensures that the model is never averaged between a
            forward and a backward pass.
        steps: The average number of optimizer steps per worker, which is the number that you would use with DDP. Pass
            ``math.inf`` for no limit.
        loader (DataLoader): A ``DataLoader`` over the whole dataset, with this worker's batch size. Framework
            integrations pass a :class:`dpwa.data.Feed`.
        epochs: The number of epochs. Pass either ``steps``, or ``loader`` and ``epochs``.
        scheduler (LRScheduler | Callable | None): A learning rate scheduler, created as for single-process training, or
            a list of them. You can also pass a function that maps the progress (0 to 1) to a multiplier of the initial
            learning rate. See :meth:`follow`.
        scheduler_interval (str | list[str] | None): When your loop calls the scheduler's ``step()``: after each optimizer
            ``"step"``, each ``"batch"`` or each ``"epoch"``. With several schedulers, you can pass a list. Default: taken
            from a declared length that fits the run, such as ``T_max``, or from Accelerate. A scheduler whose ``step()``
            takes a metric or an epoch needs none.
        accumulation: The number of batches per optimizer step, for gradient accumulation.
        steps_done: The number of steps per worker already taken, if you resume from a checkpoint that was written
            without Dpwa.
        divide_data: Whether to shard the data among the workers. Pass ``False`` if each worker has its own dataset; the
            sizes can differ. Default: ``True``, unless the sampler already shards the data, as a ``DistributedSampler``
            does.
        seed: The seed for shuffling the data. All workers use the first worker's seed.
        scale_lr: Whether to multiply the learning rate of Adam and AdamW by up to √N for N live workers, which
            compensates for not averaging the gradients. The factor rises from 1 to √N between 10% and 30% of the run,
            and is at most √8. Schedulers and logs still see your original value. Default: ``True``, unless you pass
            ``divide_data=False``.
        ema (list | None): Moving averages of the weights, which the final merge averages together with the model. Each
            is a module or an object with a ``shadow_params`` list. Pass the same ones in all workers. An average that
            you do not pass stays local, so only one worker needs to keep it.
        include: Patterns for the names of the tensors to average, such as ``"encoder.*"``. Default: all.
        exclude: Patterns for the names of tensors that are not averaged.
        include_frozen: Whether to also average parameters that currently have ``requires_grad=False``.
        method: The gossip method: the name of a built-in one, such as ``"sparse"``, or an instance of your own
            :class:`dpwa.OneWayMethod`. Default: the ``method`` of the configuration, which is ``"auto"``.
        name: The name of this worker in the configuration. Default: taken from the launcher's environment variables.
        config_file: The path of the configuration file. Default: ``$DPWA_CONFIG``, or else ``dpwa.yaml``. Without a
            file and without a launcher, the worker trains alone.

    Attributes:
        rank: The rank of this worker, from 0 to ``world_size - 1``.
        world_size: The number of workers in the run.
        steps: The length of the run, as the average number of steps per worker. It is 2^53 if the run is unlimited, or lasts
            for epochs of a stream that has no length.
        steps_taken (int): The number of steps that this worker has taken since the ``Training`` was created.
        loss (Tensor | float): Assign the loss to this attribute before ``optimizer.step()`` to include it in
            :attr:`metrics`, and to show it in ``dpwa run``, ``dpwa status`` and the dashboard.
        tokens (int): Add the number of tokens in each batch to this attribute to include them in :attr:`metrics`.
        worker: The underlying adapter, for methods such as :meth:`~dpwa.Worker.status`. In an island, only rank 0 can
            use it.
        feed: The link between the loader and the engine, for framework integrations.

    Raises:
        TypeError: If the length of the run is missing or given twice, a scheduler's interval is unclear, or a loader,
            scheduler or moving average is not supported.
        RuntimeError: If a process group exists that is not an island, or PyTorch is older than 2.1.
        ConfigurationError: If the configuration or a pattern is invalid.

    Example::

        with dpwa.Training(model, optimizer, loader=loader, epochs=10) as training:
            for epoch in range(training.epoch, 10):
                for inputs, targets in training.loader:
                    optimizer.zero_grad()
                    criterion(model(inputs), targets).backward()
                    optimizer.step()
            training.finish().save("model.pt", lambda path: torch.save(model.state_dict(), path))
    """

    def __init__(self, model: torch.nn.Module | Sequence[torch.nn.Module], optimizer: Any, steps: float | None = None, *,
                 loader: Any = None, epochs: int | None = None, scheduler: Any = None, scheduler_interval: Any = None,
                 accumulation: int = 1, steps_done: int = 0, divide_data: bool | None = None, seed: int = 0, scale_lr: bool | None = None,
                 ema: Any = None, include: Iterable[str] = (), exclude: Iterable[str] = (), include_frozen: bool = False,
                 method: str | OneWayMethod | None = None, name: str | None = None,
                 config_file: str | os.PathLike[str] | None = None) -> None:
        launch.require_no_group_of_workers()
        common_seed.end()
        self._island = current_island()
        self._models = _listed(model)
        self._optimizers = [_unwrap(one) for one in _listed(optimizer)]
        self._optimizer = self._optimizers[-1]
        if not hasattr(self._optimizer, "register_state_dict_post_hook"):
            raise RuntimeError("dpwa.Training and dpwa.join require PyTorch 2.1 or later. With an older version, use "
                               "DpwaPyTorchAdapter.")
        if (steps is None) == (epochs is None) or (epochs is not None and loader is None):
            raise TypeError("Specify the length of the run: pass either steps, or both loader and epochs.")
        info = identity.worker_info(name, config_file)
        self.rank: int = info.rank
        self.world_size: int = info.world_size
        self.steps_taken = self.tokens = 0
        self.loss: Any = None
        steps_before = float(steps_done)

        self._is_declared = False  #: the engine has the plan
        self._has_begun = False  #: this worker has joined, and its first step is open
        self._is_merging = False  #: without a result, the final merge was interrupted and is retried
        self._result: MergeResult | None = None  #: set by the final merge
        self._is_released = False  #: the hooks are removed, which is possible at any stage

        whole = None  # the script's loader over the whole dataset
        if loader is None or isinstance(loader, Feed):
            self.feed: Feed = loader or Feed()
        else:
            whole = loader.whole if isinstance(loader, Loader) else loader
            divided = divide(whole, info, divide_data=divide_data, seed=seed)
            self.feed = Feed(divided, epochs=epochs, accumulation=accumulation, is_own=divide_data is False,
                             steps_after_pass=hasattr(whole, "base_dataloader"), steps_per_epoch=_steps_per_epoch(divided, accumulation))
        self._position = Position(self.feed, steps, epochs)
        self.steps: int = self._position.steps
        self._loader = None if whole is None else Loader(self, whole)

        # When a notebook cell is run again, the previous Training still holds the port and the hooks.
        for key, earlier in list(_open.items()):
            if earlier._is_done or key == (name, config_file):
                earlier.close()
        self._schedules, self._own_schedule = Schedules(self._optimizers), OwnSchedule()
        adapter = functools.partial(IslandAdapter, self._island) if self._island.world else DpwaPyTorchAdapter
        try:
            self._follow_all(_listed(scheduler), scheduler_interval, whole)
            self.worker: DpwaPyTorchAdapter = adapter(model, name, config_file, include=include, exclude=exclude, same_start=True,
                                                      include_frozen=include_frozen, optimizer=self._optimizers, ema=_listed(ema),
                                                      method=method)
        except BaseException:
            self._schedules.release()
            raise

        self._resumption = Resumption(self.worker, self.feed, self._position, self._schedules, self.world_size, steps_before)
        self._steps_before_iteration = self._steps_without_batch = self._epoch_of_schedules = 0
        self._stepped: list[torch.optim.Optimizer] = []  #: the optimizers that have stepped in the current step
        self._has_batches = loader is not None
        self._is_main = self._is_first = self.rank == 0
        self._seed, self._process = torch.initial_seed(), os.getpid()
        self._termination: TerminationWatch | None = None
        self._comparison = Comparison(self.worker, self.feed, self._models if self.world_size > 1 else [])

        # The order matters: the rates are changed last before a step, and restored first after it.
        scales = (divide_data is not False) if scale_lr is None else scale_lr
        self._hooks = [one.register_step_pre_hook(outermost(self._before_step)) for one in self._optimizers]
        self._rates = StepRates(self._optimizers, is_scaled=scales and self.world_size > 1)
        self._hooks += [one.register_step_post_hook(outermost(self._after_step)) for one in self._optimizers]
        self._hooks.append(self._optimizer.register_state_dict_post_hook(self._add_state))
        _open[name, config_file] = self

    def __enter__(self) -> Training:
        return self

    def __exit__(self, _: object, exception: BaseException | None, __: object) -> None:
        """Calls :meth:`finish`, or :meth:`close` after an exception."""
        if exception is None:
            self.finish()
        else:
            self.close()

    @property
    def loader(self) -> Loader:
        """This worker's batches. Iterate over it once per epoch, or only once if you passed ``steps``.

        An epoch ends when the workers together have read the dataset, so a fast worker gets more batches than a slow
        one.
        """
        if self._loader is None:
            raise AttributeError("This Training has no loader. Pass loader= when you create it.")
        return self._loader

    @property
    def clock(self) -> float:
        """The global step of the run, from 0 to :attr:`steps`. In an unlimited run, it is the workers' mean step count."""
        self.begin()
        self._own_schedule.is_possible = False
        return self._position.clock

    @property
    def progress(self) -> float:
        """The fraction of the run that the workers have completed together, from 0 to 1.

        With epochs of a stream that has no length, it stays 0 until a worker has reached the end of the stream.
        """
        self.begin()
        self._own_schedule.is_possible = False
        return self._position.progress

    @property
    def epoch(self) -> int:
        """The current epoch of the run, starting at 0.

        Write ``range(training.epoch, epochs)``, so that your loop starts at the right epoch when the worker resumes or
        joins late.
        """
        self.begin()
        epoch = self._position.epoch if self.feed.epochs else 0
        return epoch if self._loader is None else self._loader._reach(epoch)

    @property
    def metrics(self) -> Metrics:
        """The global step and epoch, and the loss, samples and tokens of all workers, as of this worker's last step."""
        self.begin()
        return self._position.metrics

    def every(self, steps: int) -> int:
        """Returns the multiple of ``steps`` that the run has passed in this worker's last step, or 0 if it has passed none.

        Use it where a DDP script tests ``step % steps == 0``. A fast worker takes several steps for each global step,
        and a slow one may pass several multiples at once, of which it gets the last.

        Example::

            if (step := training.every(100)) and training.is_main:
                writer.add_scalar("loss", training.metrics.loss_since(logged), step)
                logged = training.metrics
        """
        return self._position.passed_multiple(steps)

    @property
    def done(self) -> bool:
        """``True`` once the run has ended and the model is the merged one. Further optimizer steps have no effect until :meth:`finish`.

        If you have several optimizers and no loader, read it only between iterations of your loop, because reading it
        ends a step in which some optimizers did not step. In an island, all ranks must then read it.
        """
        if len(self._optimizers) > 1 and not self._has_batches:
            self._end_iteration()
        return self._is_done

    @property
    def _is_done(self) -> bool:
        return self._result is not None

    @property
    def is_main(self) -> bool:
        """``True`` in the worker that should write checkpoints, which is the lowest rank whose steps advance.

        After the final merge, it is ``True`` in the worker that saves the model. In an island, it is ``True`` only in
        the island's rank 0.
        """
        return self._is_main and self._island.rank == 0 if self._result is None else self._result._merge.read()["saves"]

    @property
    def is_main_worker(self) -> bool:
        """Like :attr:`is_main`, but ``True`` in all ranks of the main island. Use it to write sharded checkpoints."""
        return self._is_main if self._result is None else self._result._collective.read()["saves"]

    @property
    def is_terminated(self) -> bool:
        """``True`` if this process has received SIGTERM, for example on preemption.

        This requires a SIGTERM handler that was installed before the run started. In an island, it is ``True`` if any
        rank had received the signal by the last step.
        """
        if isinstance(self.worker, IslandAdapter):
            return self.worker.is_terminated
        return self._termination is not None and self._termination.has_come

    @property
    def summary(self) -> RunSummary | None:
        """The outcome of the run, the samples read and the work of each worker. It is ``None`` until the run has ended."""
        return None if self._result is None else self._result.summary

    def follow(self, scheduler: Any, interval: str | None = None) -> None:
        """Makes a learning rate scheduler follow the progress of the run instead of this worker's step count.

        Workers take different numbers of steps, so a schedule that counts local steps would end too early or too late.
        Keep calling ``scheduler.step()`` as usual. Unlike the ``scheduler`` argument of the constructor, this method
        expects a scheduler that was created for :attr:`steps` steps.

        Args:
            scheduler (LRScheduler | Callable): Any object with a ``step()`` method, or a function that maps the
                progress (0 to 1) to a multiplier of the initial learning rate.
            interval: ``"step"``, ``"batch"`` or ``"epoch"``; see ``scheduler_interval`` in :class:`dpwa.Training`.

        Raises:
            TypeError: If ``scheduler`` is neither a scheduler nor a function, or its interval is unclear.
        """
        self._follow(scheduler, interval)

    def observe(self, batch: Any) -> None:
        """Shows Dpwa a batch, so that it can warn if several workers train on the same data.

        You need this only if your batches pass through neither :attr:`loader` nor the model's ``forward()``.

        Args:
            batch: A tensor, or a nested list, tuple or dictionary of tensors.
        """
        if self.world_size > 1:
            self._comparison.batches.observe(batch)

    def state_dict(self) -> dict[str, str]:
        """Returns the state of the run: the samples that the model has trained on, and the lengths of the schedules.

        You usually do not need to save it, because Dpwa adds a copy to ``optimizer.state_dict()``. Save it explicitly
        if your checkpoint format drops that copy, as ``torch.distributed.checkpoint`` does. You can resume from any
        worker's checkpoint, with any number of workers.
        """
        if not self._has_begun:
            return {"run": json.dumps(self._resumption.loaded)}
        if not self._is_released and not self._is_done:
            self._resumption.read_worker()
        is_finished = self._result is not None and self._result.summary.outcome in ("completed", "finished", "stopped")
        return {"run": self._resumption.write(None if self._loader is None else self._loader._epochs, is_finished)}

    def load_state_dict(self, state: Mapping[str, str]) -> None:
        """Resumes the run from a checkpoint.

        Args:
            state: A dictionary returned by :meth:`state_dict`.

        Raises:
            RuntimeError: If the run has already started.
        """
        if self._has_begun:
            raise RuntimeError("Cannot load the state because the run has already started. Call load_state_dict() before the first "
                               "step, and before you read progress, epoch or clock.")
        self._resumption.loaded = json.loads(state["run"])

    def begin(self) -> None:
        """Joins the run, and copies the model from a peer if the run is already well under way.

        You rarely need to call it: the first batch, the first optimizer step or the first read of the progress does so.
        """
        self._begin(will_train=True)

    def stop(self, reason: str | None = None) -> MergeResult:
        """Stops the run for all workers and merges their models, for example for early stopping.

        If this worker has received SIGTERM, it only leaves the run, and the other workers continue.

        Args:
            reason: A reason to show in every worker's summary.

        Returns:
            The result of the final merge.
        """
        if not self._has_begun:
            self._begin(will_train=False)
        if not self.done and isinstance(self.worker, IslandAdapter):
            self.worker.agree("stop the run")
        if not self.done and not self.is_terminated:
            self.worker.end_training(reason)
        return self.merge()

    def merge(self) -> MergeResult:
        """Ends this worker's training and performs the final merge. The last step of the run calls it automatically.

        If the run is not complete yet, this worker waits while the others complete it. After SIGTERM, it leaves without
        waiting. Most scripts call :meth:`finish` instead.

        Returns:
            The result of the final merge. Further calls return the same result.
        """
        self._begin(will_train=False)
        if self._result is None:
            self._is_merging = True
            self._result = self.worker.final_merge(wait=None if self._position.has_plan else ENDLESS_WAIT, leaving=self.is_terminated)
            summary = self._result.summary
            if self._position.has_plan:
                self._position.move_to_end(summary, self.worker._metrics())
                self._move_schedules()
            self._resumption.read_worker()
            self._leave_training()
            self._rates.freeze(torch.nn.ModuleList(self._models))
            self.worker._linger()
            notebook.report(is_complete=summary.outcome != "left")
        return self._result

    def finish(self) -> MergeResult:
        """Completes the run with :meth:`merge`, and removes Dpwa's hooks from the optimizers and schedulers.

        Call it after your loop and before you save the model. A ``with`` block calls it on exit. The worker stays
        connected until the process exits or starts another run, so that it can save the model if another worker fails
        to.

        Returns:
            The result of the final merge. Call its :meth:`~dpwa.MergeResult.save` method to save the model.
        """
        result = self.merge()
        self._release()
        return result

    def close(self) -> None:
        """Disconnects from the other workers without a final merge.

        If the run is not complete, the other workers continue without this one. If it was to save the final model and
        has not, the next worker does.
        """
        if self._has_begun and not self._is_done and not self._is_released:
            with contextlib.suppress(RuntimeError):  # in a signal handler, or after the adapter was closed
                self._resumption.read_worker()
            self._leave_training()
        self._release()
        self.worker.close()

    def _follow_all(self, schedulers: list[Any], intervals: Any, whole: Any) -> None:
        intervals = intervals if isinstance(intervals, (list, tuple)) else [intervals] * len(schedulers)
        if len(intervals) != len(schedulers):
            raise ValueError(f"There are {len(schedulers)} schedulers, but scheduler_interval has {len(intervals)} entries.")
        alone = None if whole is None or self.feed.epochs is None else _steps_per_epoch(whole, self.feed.accumulation)
        stretch = alone / self.feed.steps_per_epoch if alone and self.feed.steps_per_epoch else 1
        if whole is not None and self.feed.epochs and not self._position.known_steps:
            stretch = self.world_size
        for scheduler, interval in zip(schedulers, intervals):
            self._follow(scheduler, interval, stretch)

    def _follow(self, scheduler: Any, interval: str | None, stretch: float = 1, pace: Pace | None = None) -> None:
        if type(scheduler).__name__ == "AcceleratedScheduler":
            if scheduler.step_with_optimizer:
                # Under DDP, it steps the scheduler once for each process.
                workers = stretch if self.feed.epochs else self.world_size
                interval, stretch = interval or "step", workers * (1 if scheduler.split_batches else self._island.size)
            scheduler = scheduler.scheduler
        steps, per_epoch = self._position.known_steps or 0, self.feed.steps_per_epoch
        length = RunLength(steps, self.feed.epochs or (steps / per_epoch if per_epoch else 0), stretch, self.feed.accumulation)
        if interval == "epoch" and not length.epochs and not self.feed.is_common_stream:
            raise TypeError("A scheduler that is stepped once per epoch needs a loader, so that Dpwa knows the run's epochs. Pass a "
                            "loader, or a function of the progress in place of the scheduler.")
        self._own_schedule.is_possible = False
        schedule = self._schedules.add(scheduler, interval, length, pace)
        if schedule and schedule.needs_metric and self.world_size > 1:
            LOGGER.warning("The scheduler %s depends on a metric that each worker computes separately, so the workers' learning rates "
                           "may diverge.", type(scheduler).__name__)
        if schedule and self._has_begun:
            schedule.require_pace()
            schedule.begin(self._position.clock, self._scheduled_epoch())

    def _scheduled_epoch(self) -> float:
        """Returns the epoch for schedulers. The loop of :attr:`loader` ends its epochs itself, within a step of the run's."""
        return self._loader._ended if self._loader is not None and self.feed.epochs else self._position.epoch

    def _begin(self, will_train: bool) -> None:
        """Starts the run. This happens as late as possible, because scripts load their checkpoints in any order."""
        if self._is_merging and not self._is_done and not self._is_released:
            self._is_merging = False
            self.merge()  # it was interrupted
        if self._has_begun or self._is_released:
            return
        if not self._is_declared:  # a retry after an interrupted state transfer must not declare it again
            # The loaders of sharded checkpoints may give the state to rank 0 only.
            text = self._optimizer.param_groups[0].pop("dpwa", None)
            saved = self._island.lead(self._terms_of_ranks(), lambda: self._resumption.choose(text, self._optimizer, will_train))
            epochs = self._resumption.declare_plan(saved)
            if self._loader is not None:
                self._loader._epochs = epochs
            self._is_declared = True
        self._termination = self._termination or TerminationWatch()
        if isinstance(self.worker, IslandAdapter):
            self.worker.termination = self._termination
        identity.set_training(self)
        notebook.report(is_complete=False)
        machine.end_preparation()
        self._own_schedule.is_possible &= self.world_size > 1 and self._position.has_plan
        if self.world_size > 1 or self.feed.draws:
            self._comparison.begin()
        self._publish_schedules()
        step = self.worker._step(None, 0, 0, 0)
        self._apply_step_state(step)
        self._has_begun, self._position.clock_before = True, self._position.clock
        self._schedules.copy(self.worker._take_schedules() if step.has_schedules else "", catch_up=self._begin_schedules)
        self._publish_schedules()

        # Reseed: a checkpoint gives all workers the same RNG state, and a restarted worker must not repeat its numbers.
        # Ranks of an island differ only if the script seeded them differently, because LayerDrop needs them equal.
        if self.world_size > 1:
            seed_all(self._seed + 10_007 * self.rank + 1_000_003 * int(self._position.clock))
        if not step.continues:
            self.merge()

    def _begin_schedules(self) -> None:
        if self._loader is not None and self.feed.epochs:
            self._loader._begin(self._position.epoch)
        for schedule in self._schedules.all:
            schedule.begin(self._position.clock, self._scheduled_epoch())

    def _terms_of_ranks(self) -> str:
        """Describes the settings that must be equal in all ranks of an island."""
        data = self.feed._describe() if self._island.size > 1 else ""
        return f"train {self.steps} steps as worker {self.rank} of {self.world_size}{data}"

    def _before_step(self, optimizer: torch.optim.Optimizer, *_: Any) -> None:
        if torch.cuda.is_initialized() and torch.cuda.is_current_stream_capturing():
            raise RuntimeError("optimizer.step() is being captured in a CUDA graph, but replaying the graph would bypass Dpwa. Capture "
                               "only the forward and backward passes, and call optimizer.step() after each replay.")
        self.begin()
        if self._is_done:
            return
        if optimizer is self._optimizer:
            self._own_schedule.before_step(optimizer)
        if self._stepped:
            return
        if self.feed.draws and not self.feed.has_begun_pass:
            raise RuntimeError("optimizer.step() was called, but no batch has come from Dpwa's loader, so every worker would train on "
                               "the whole dataset. Iterate over the loader that dpwa.join() returns, or over training.loader. Do not "
                               "wrap it in skip_first_batches(): it already continues where a checkpoint ended.")

    def _after_step(self, optimizer: torch.optim.Optimizer, *_: Any) -> None:
        if self._is_done:
            if optimizer is self._optimizer and self._rates.frozen_steps == USUAL_LATE_STEPS:
                LOGGER.warning("optimizer.step() is still being called after the final merge, and these steps have no effect. Exit "
                               "your loop when training.done is True. To continue training on this worker alone, call "
                               "training.finish() first.")
            return
        self._stepped.append(optimizer)
        if all(one in self._stepped for one in self._optimizers):
            self._end_step()
        elif len(self._stepped) == MANY_OPTIMIZER_STEPS:
            LOGGER.warning("The model has not been averaged for %d optimizer steps, because Dpwa is waiting for one of the other "
                           "optimizers to step. Iterate over Dpwa's loader, or read training.done after each iteration.",
                           MANY_OPTIMIZER_STEPS)

    def _end_iteration(self) -> None:
        """Ends the step even if some optimizers were idle. This is safe between iterations, where no backward pass is pending."""
        if self._stepped and self.steps_taken == self._steps_before_iteration and not (self._is_done or self._is_released):
            self._end_step()
        self._stepped, self._steps_before_iteration = [], self.steps_taken

    def _end_step(self) -> None:
        self._stepped = []
        self.steps_taken += 1
        self._steps_without_batch = self._steps_without_batch + 1 if self.feed.draws and not self.feed.has_consumed else 0
        if self._steps_without_batch == MANY_OPTIMIZER_STEPS:
            LOGGER.warning("No batch has come from Dpwa's loader for %d optimizer steps, so these steps do not advance the run. Iterate "
                           "over the loader that dpwa.join() returns, or over training.loader.", MANY_OPTIMIZER_STEPS)
        self._comparison.stepped()
        self._publish_schedules()
        self._position.clock_before = self._position.clock
        tokens, self.tokens = self.tokens, 0
        step = self.worker._step(self.loss, *self.feed._end_step(), int(tokens))
        self._apply_step_state(step)
        if step.has_schedules:
            self._schedules.copy(self.worker._take_schedules())
        if not step.continues:
            self.merge()

    def _apply_step_state(self, step: abi.StepState) -> None:
        """Updates the progress after the engine has ended a step and started the next."""
        self._is_main, self._is_first = bool(step.is_main), bool(step.is_first)
        self._rates.scale(step.adam_factor, step.relative_size)
        self._position.move_to_step(step)
        self._move_schedules()

    def _move_schedules(self) -> None:
        self._schedules.move(self._position.clock, self._position.progress, ends_step=self._has_begun and not self._is_merging)
        if (self._loader is None or not self.feed.epochs) and self._position.epoch > self._epoch_of_schedules:
            self._epoch_of_schedules = self._position.epoch
            self._schedules.move_epoch(self._epoch_of_schedules)

    def _publish_schedules(self) -> None:
        if self.world_size > 1 and (state := self._schedules.changed_state()):
            self.worker._publish_schedules(state)

    def _add_state(self, _: Any, saved: dict[str, Any]) -> None:
        # An extra key in a parameter group survives load_state_dict(), even if that runs before this object exists.
        if self._has_begun:
            saved["param_groups"][0]["dpwa"] = self.state_dict()["run"]

    def _leave_training(self) -> None:
        self.feed._end()
        self._comparison.end()
        if self._termination:
            self._termination.remove()
        # Seed all workers alike again, because the next run may split its dataset at random.
        if self.world_size > 1 or self._island.size > 1:
            seed_all(self._seed + self.world_size)

    def _release(self) -> None:
        if self._is_released:
            return
        self._is_released = True
        self._rates.remove()
        for hook in self._hooks:
            hook.remove()
        self._schedules.release()
        self._comparison.end()

    @contextlib.contextmanager
    def _frozen(self) -> Iterator[StepRates]:
        """Makes optimizer steps no-ops within a block, even after :meth:`finish`.

        Before :meth:`finish`, it also undoes the EMA updates that follow such steps, because workers have different
        numbers of epochs left. Afterwards, the script may have freed or changed its EMA.
        """
        if not self._is_released:
            steps, averages = self._rates.frozen_steps, [one.to("cpu", copy=True) for one in self.worker._local_averages()]
            try:
                yield self._rates
            finally:
                if self._rates.frozen_steps > steps and not self._is_released:
                    for average, values in zip(self.worker._local_averages(), averages):
                        average.copy_(values)
            return
        rates = StepRates(self._optimizers, is_scaled=False)
        rates.freeze(torch.nn.ModuleList(self._models))
        try:
            yield rates
        finally:
            rates.remove()


def join(model: torch.nn.Module | Sequence[torch.nn.Module], optimizer: Any, loader: Any, epochs: int | None = None, *,
         steps: int | None = None, scheduler: Any = None, scheduler_interval: Any = None, accumulation: int = 1, steps_done: int = 0,
         divide_data: bool | None = None, seed: int = 0, scale_lr: bool | None = None, ema: Any = None,
         include: Iterable[str] = (), exclude: Iterable[str] = (), include_frozen: bool = False, method: str | OneWayMethod | None = None,
         name: str | None = None, config_file: str | os.PathLike[str] | None = None) -> Loader:
    """Turns an existing PyTorch training loop into a worker, and returns the loader to iterate over.

    Replace your ``DataLoader`` with the returned loader, and call its :meth:`~dpwa.loop.Loader.finish` method after the
    loop. The rest of the loop stays the same: Dpwa shards the data, and each ``optimizer.step()`` averages the model
    with a peer in the background. Do not wrap the model in ``DistributedDataParallel``, except in an island.

    This is a shortcut for ``dpwa.Training(...).loader``. See :class:`dpwa.Training` for the other keyword arguments.

    Args:
        model: The model, or a list of models.
        optimizer (Optimizer | list[Optimizer]): The optimizer, or a list of optimizers.
        loader (DataLoader): A ``DataLoader`` over the whole dataset, with this worker's batch size. It needs no
            ``DistributedSampler``.
        epochs: The number of epochs that your loop runs. Pass either this or ``steps``.
        steps: The average number of optimizer steps per worker. With ``steps``, iterate over the loader only once.
        scheduler (LRScheduler | Callable | None): A learning rate scheduler, created as for single-process training.
            Keep calling its ``step()``.
        scheduler_interval (str | list[str] | None): When you call it: after each optimizer ``"step"``, each ``"batch"``
            or each ``"epoch"``. You can omit it if the scheduler declares a length that fits the run, such as ``T_max``.
        accumulation: The number of batches per optimizer step, for gradient accumulation.

    Returns:
        This worker's loader. Its ``training`` attribute is the :class:`dpwa.Training`.

    Example::

        loader = dpwa.join(model, optimizer, loader, epochs=10)
        for epoch in range(10):
            for inputs, targets in loader:
                optimizer.zero_grad()
                criterion(model(inputs), targets).backward()
                optimizer.step()
        loader.finish().save("model.pt", lambda path: torch.save(model.state_dict(), path))
    """
    return Training(model, optimizer, steps, loader=loader, epochs=epochs, scheduler=scheduler, scheduler_interval=scheduler_interval,
                    accumulation=accumulation, steps_done=steps_done, divide_data=divide_data, seed=seed, scale_lr=scale_lr, ema=ema,
                    include=include, exclude=exclude, include_frozen=include_frozen, method=method, name=name,
                    config_file=config_file).loader


@atexit.register
def _warn_of_unfinished() -> None:
    for training in list(_open.values()):
        is_left_open = training.steps_taken and not (training._is_done or training._is_released or training.is_terminated)
        if is_left_open and training.world_size > 1 and training._process == os.getpid() and not hasattr(sys, "last_value"):
            LOGGER.warning("The script exited at %.0f%% of the run without calling finish(), so this worker's model was not merged "
                           "with the others. Call finish() after your loop and before you save the model.",
                           100 * training._position.progress)


def _listed(value: Any) -> list[Any]:
    return [] if value is None else list(value) if isinstance(value, (list, tuple)) else [value]


def _unwrap(optimizer: Any) -> Any:
    """Returns the optimizer inside the wrappers of accelerate and Lightning, which have no hooks of their own."""
    inner = getattr(optimizer, "optimizer", None)
    return _unwrap(inner) if isinstance(inner, torch.optim.Optimizer) else optimizer


def _steps_per_epoch(loader: Any, accumulation: int) -> int | None:
    return None if (length := length_of(loader)) is None else math.ceil(length / accumulation)
