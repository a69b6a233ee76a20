"""A training run that is driven by the steps of a PyTorch optimizer. The framework integrations are built on it."""

from __future__ import annotations

import atexit
import enum
import functools
import os
import sys
import weakref
from collections.abc import Sequence
from typing import Any

import torch

from . import launch
from ._frameworks import tell_of_untested_versions
from ._native.abi import FULL_SCALING, LIMITED_SCALING, MANUAL_SCALING, SCHEDULES, StepState
from ._native.engine import LOGGER
from ._native.signals import TerminationWatch
from ._process import common_seed, identity, machine
from ._process.options import warn_of_ignored_variables
from ._process.randomness import seed_all
from ._training.checks import Comparison
from ._training.resumption import Resumption
from ._training.steps import Steps
from ._training.weight_copies import enter_run
from .adapters.pytorch import DpwaPyTorchAdapter
from .data import Feed, workers_per_step
from .data._position import TOLERANCE, Position
from .islands._adapter import IslandAdapter
from .islands._group import current_island
from .metrics import Metrics
from .result import MergeResult, RunSummary
from .schedules._decay import RepeatedUpdate, update_method
from .schedules._factor import StepRates
from .schedules._schedules import Schedules

# The seconds for which an unlimited run waits in the final merge.
ENDLESS_WAIT = 10 * 24 * 3600

# A prefetching loader or an unfinished inner loop can explain up to this many steps after the merge.
USUAL_LATE_STEPS = 10

# Equally fast workers that count their own steps leave their loops after this fraction of the run.
NEARLY_DONE = 0.95

# In this many last steps of each worker, the role of the main process no longer moves.
LAST_STEPS = 4

# The open trainings of this process, by the name and the configuration of their worker.
_open: weakref.WeakValueDictionary[tuple[Any, ...], Training] = weakref.WeakValueDictionary()


class Stage(enum.Enum):
    """The life cycle of a training. It only moves down this list."""

    CREATED = enum.auto()  #: the script can still load a checkpoint
    TRAINING = enum.auto()
    MERGING = (
        enum.auto()
    )  #: if the final merge is interrupted, the next use of the training continues it
    MERGED = enum.auto()  #: optimizer steps have no effect
    RELEASED = enum.auto()  #: the hooks are removed, by finish(), or at any stage by close()


class Training:
    """Trains one model together with the other workers, by hooking into your optimizer.

    Each ``optimizer.step()`` averages the model with a peer in the background. The last step of the run performs the
    final merge, which gives the saver the final model. As with DDP, all workers start from the weights of rank 0.
    Dpwa then reseeds each worker, so that dropout and data augmentation differ between them.

    :func:`dpwa.join` creates it for a ``DataLoader``. Create it yourself only if you draw your own batches: shard the data
    with :attr:`rank` and :attr:`world_size`, and loop until :attr:`done` is ``True``.

    The state of the run is part of ``optimizer.state_dict()``. To resume, load your checkpoint before you read the
    progress, because that starts the run.

    In an island (see :func:`dpwa.init`), all ranks must create the ``Training``, read batches, step and finish
    together. Once the run has started, any rank can read the attributes on its own.

    Args:
        model: The model, or a list of models.
        optimizer (Optimizer | list[Optimizer]): The optimizer, or a list of optimizers. With several, a step ends when
            all of them have stepped, or else at the end of your loop's iteration: at the loader's next batch or,
            without a loader, when you read :attr:`done`. This ensures that the model is never averaged between a
            forward and a backward pass.
        steps: The average number of optimizer steps per worker, which is the number that you would use with DDP. Pass
            ``math.inf`` for no limit.
        scheduler (LRScheduler | Callable | None): A learning rate scheduler, created as for single-process training, or
            a list of them. You can also pass a function that maps the progress (0 to 1) to a multiplier of the initial
            learning rate. Keep calling a scheduler's ``step()``, which then moves it to the position of the whole run.
        scheduler_interval (str | list[str] | None): When your loop calls the scheduler's ``step()``: after each optimizer
            ``"step"``, each ``"batch"`` or each ``"epoch"``. With several schedulers, you can pass a list. Default: taken
            from a declared length that fits the run, such as ``T_max``, or from Accelerate. A scheduler whose ``step()``
            takes a metric or an epoch needs none.
        steps_done: The number of steps per worker already taken, if you resume from a checkpoint that was written
            without Dpwa.
        ddp_ranks: The number of DDP ranks for which the script's step counts were written. That many steps of any workers count
            as one in ``steps``, ``steps_done``, :attr:`clock`, :meth:`every` and the length of the loader. Pass 1 for the counts
            of a single process. Default: the number of ranks in the run.
        scale_lr: Whether to adapt the learning rate, Adam's betas and the weight decay to the number of workers. The factor of
            the learning rate depends on the live workers, unless ``dpwa run --lr-factor`` sets it; see docs/concepts/recipes.md.
            Schedulers, logs and checkpoints still see your values. Default: ``True``, unless you pass ``divide_data=False``.
        ema (list | None): Moving averages of the weights, which the final merge averages together with the model. Each
            is a module or an object with a ``shadow_params`` list. Pass the same ones in all workers. An average that
            you do not pass is never changed, and so is stale in a worker that joins late. Dpwa repeats a call of ``update()``,
            ``update_parameters()`` or ``step()`` for each step of the recipe that has passed.
        name: The name of this worker in the configuration. Default: taken from the launcher's environment variables.
        config_file: The path of the configuration file. Default: ``$DPWA_CONFIG``, or else ``dpwa.yaml``. Without a
            file and without a launcher, the worker trains alone.
        **options: ``include``, ``exclude`` and ``include_frozen`` select the tensors to average, and ``method`` the gossip
            method. See :class:`~dpwa.adapters.pytorch.DpwaPyTorchAdapter`.

    Attributes:
        rank: The rank of this worker, from 0 to ``world_size - 1``.
        world_size: The number of workers in the run.
        steps: The length of the run, as the average number of steps per worker. It is 2^53 if the run is unlimited, or lasts
            for epochs of a stream that has no length.
        loss (Tensor | float): Optionally, assign the loss to this attribute before ``optimizer.step()`` to show it in
            :attr:`metrics`, ``dpwa run``, ``dpwa status`` and the dashboard.
        tokens (int): Add the number of tokens in each batch to this attribute to include them in :attr:`metrics`.
        worker: The underlying adapter, for methods such as :meth:`~dpwa.Worker.status`. In an island, only rank 0 can
            use it.

    Raises:
        TypeError: If a scheduler's interval is unclear, or a scheduler or moving average is not supported.
        RuntimeError: If a process group exists that is not an island, or PyTorch is too old.
        ConfigurationError: If the configuration or a pattern is invalid.

    Example::

        with dpwa.Training(model, optimizer, steps=1000) as training:
            while not training.done:
                inputs, targets = get_batch(training.rank, training.world_size)
                optimizer.zero_grad()
                training.loss = criterion(model(inputs), targets)
                training.loss.backward()
                optimizer.step()
            training.finish().save("model.pt", lambda path: torch.save(model.state_dict(), path))
    """

    def __init__(
        self,
        model: torch.nn.Module | Sequence[torch.nn.Module],
        optimizer: Any,
        steps: float,
        *,
        scheduler: Any = None,
        scheduler_interval: Any = None,
        steps_done: int = 0,
        ddp_ranks: int | None = None,
        scale_lr: bool | None = None,
        ema: Any = None,
        name: str | None = None,
        config_file: str | os.PathLike[str] | None = None,
        _feed: Feed | None = None,
        _is_automatic: bool = False,
        **options: Any,
    ) -> None:
        launch.require_no_group_of_workers()
        if not _is_automatic:
            warn_of_ignored_variables()
        common_seed.end()
        self._models = _listed(model)
        self._optimizers = optimizers = [_unwrap(one) for one in _listed(optimizer)]
        if not hasattr(getattr(torch, "compiler", None), "is_compiling"):
            raise RuntimeError(
                f"PyTorch {torch.__version__} is too old for dpwa.Training and dpwa.join. Install 2.6 or later, or use "
                "DpwaPyTorchAdapter."
            )
        tell_of_untested_versions()
        self.rank, self.world_size, _ = info = identity.worker_info(name, config_file)
        self.loss: Any = None
        self.tokens = 0
        self._stage = Stage.CREATED
        self._result: MergeResult | None = None
        self._has_entered = False  #: whether a worker with peers has the weights of the run
        self._on_next: Any = (
            None  #: set by _standby, and called when the script creates another Training
        )
        self._is_main = identity.starts_run(info)
        self._island, self._seed, self._process = (
            current_island(),
            torch.initial_seed(),
            os.getpid(),
        )
        self._feed = feed = (
            _feed or Feed()
        )  # dpwa.join and the integrations pass the link to their loader
        feed.workers_per_step = 0 if ddp_ranks is None else workers_per_step(ddp_ranks) * feed.split
        self._has_loader = _feed is not None
        self._position = Position(feed, steps)
        self.steps: int = self._position.steps

        # When a notebook cell is run again, the previous Training still holds the port and the hooks.
        for key, earlier in list(_open.items()):
            if earlier._on_next:
                earlier._on_next()
            if earlier._result or key == (name, config_file):
                earlier.close()
        self._schedules = Schedules(optimizers, feed, self._position, self.world_size, _listed(ema))
        adapter = (
            functools.partial(IslandAdapter, self._island)
            if self._island.world
            else DpwaPyTorchAdapter
        )
        try:
            self._schedules.add_all(_listed(scheduler), scheduler_interval)
            self.worker: DpwaPyTorchAdapter = adapter(
                model,
                name,
                config_file,
                same_start=True,
                optimizer=optimizers,
                ema=_listed(ema),
                **options,
            )
        except BaseException:
            self._schedules.release()
            raise
        self._resumption = Resumption(
            self.worker,
            optimizers[-1],
            feed,
            self._position,
            self._schedules,
            self.world_size,
            steps_done,
        )
        self._comparison = Comparison(
            self.worker, feed, self._models if self.world_size > 1 else []
        )
        self._callbacks: Sequence[
            object
        ] = ()  #: those of a framework, which may hold copies of the weights
        self._steps = Steps(optimizers, feed, self._end_step)
        self._is_scaled = not feed.is_own if scale_lr is None else scale_lr
        self._rates = StepRates(
            optimizers, scale_lr is None or scale_lr, self._before_step, self._after_step
        )
        self.worker.core.step_state.optimizer = self._rates.kind
        self.worker.core.step_state.scaling_mode = self._scaling_mode()
        self._updates = [
            RepeatedUpdate(one, method, self._count_steps, minimum=int(feed.workers_per_step <= 1))
            for one in _listed(ema)
            if self.world_size * feed.split > 1 and (method := update_method(one))
        ]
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
    def steps_taken(self) -> int:
        """The number of steps that this worker has taken since the ``Training`` was created."""
        return self._steps.taken

    @property
    def clock(self) -> float:
        """The global step of the run, from 0 to :attr:`steps`. In an unlimited run, it is the workers' mean step count."""
        self.begin()
        self._schedules.may_be_local = False
        return self._position.clock

    @property
    def progress(self) -> float:
        """The fraction of the run that the workers have completed together, from 0 to 1.

        With epochs of a stream that has no length, it stays 0 until a worker has reached the end of the stream.
        """
        self.begin()
        self._schedules.may_be_local = False
        return self._position.progress

    @property
    def epoch(self) -> int:
        """The current epoch of the run, starting at 0.

        Write ``range(training.epoch, epochs)``, so that your loop starts at the right epoch when the worker resumes or
        joins late.
        """
        self.begin()
        position = self._position
        epoch = position.epoch if self._feed.epochs else 0
        if self._feed.whole is None:
            return epoch
        if epoch > position.loop_epoch and not position.is_in_loop:
            position.loop_epoch = epoch
            self._schedules.move_epoch(max(epoch, self._schedules.epoch), was_skipped=True)
        return int(position.loop_epoch + 1e-6)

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
        """``True`` once the final merge has ended the run. Further optimizer steps have no effect until :meth:`finish`.

        If you have several optimizers and no loader, read it only between iterations of your loop, because reading it
        ends a step in which some optimizers did not step. In an island, all ranks must then read it.
        """
        if len(self._optimizers) > 1 and not self._has_loader:
            self._steps.end_iteration()
        return self._result is not None

    @property
    def is_main(self) -> bool:
        """``True`` in the worker that should write checkpoints, which is the lowest rank whose steps advance.

        After the final merge, it is ``True`` in the worker that saves the model. In an island, it is ``True`` only in
        the island's rank 0.
        """
        return (
            self._is_main and self._island.rank == 0
            if self._result is None
            else self._result.core.local.read().saves
        )

    @property
    def is_main_worker(self) -> bool:
        """Like :attr:`is_main`, but ``True`` in all ranks of the main island. Use it to write sharded checkpoints."""
        return self._is_main if self._result is None else self._result.core.collective.read().saves

    @property
    def is_terminated(self) -> bool:
        """``True`` if this process has received SIGTERM, for example on preemption.

        This requires a SIGTERM handler that was installed before the run started. In an island, it is ``True`` if any
        rank had received the signal by the last step.
        """
        return self.worker.core.is_terminated

    @property
    def summary(self) -> RunSummary | None:
        """The outcome of the run, the samples read and the work of each worker. It is ``None`` until the run has ended."""
        return None if self._result is None else self._result.summary

    def begin(self) -> None:
        """Joins the run, and copies the model from a peer if the run is already well under way.

        You rarely need to call it: the first batch, the first optimizer step or the first read of the progress does so.
        """
        self._begin(will_train=True)

    def stop(self, reason: str | None = None) -> None:
        """Stops the run for all workers, for example for early stopping. :attr:`done` is then ``True``; call :meth:`finish` as usual.

        If this worker has received SIGTERM, it only leaves the run, and the other workers continue.

        Args:
            reason: A reason to show in every worker's summary.
        """
        if self._stage is Stage.CREATED:
            self._begin(will_train=False)
        if not self.done:
            self.worker.stop(reason)
        self._merge()

    def finish(self) -> MergeResult:
        """Ends this worker's training with the final merge, and removes Dpwa's hooks from the optimizers and schedulers.

        Call it after your loop and before you save the model. A ``with`` block calls it on exit. If the run is not complete
        yet, this worker waits while the others complete it. After SIGTERM, it leaves without waiting.

        The worker stays connected until the process exits or starts another run, so that it can save the model if another
        worker fails to.

        Returns:
            The result of the final merge, which is the same in further calls. Call its :meth:`~dpwa.MergeResult.save` method
                to save the model.
        """
        progress = self._position.progress if self._position.has_plan else 0
        if (
            self._stage is Stage.TRAINING
            and self.world_size > 1
            and 0 < progress < NEARLY_DONE
            and not self.is_terminated
        ):
            LOGGER.warning(
                "This worker has left its loop at %.0f%% of the run, and is idle while the others go on. If the loop has its "
                "own step counter, remove its break: a fast worker must take more steps. To stop all workers, call stop().",
                100 * progress,
            )
        result = self._merge()
        self._release()
        return result

    def close(self) -> None:
        """Disconnects from the other workers without a final merge.

        If the run is not complete, the other workers continue without this one. If it was to save the final model and
        has not, the next worker does. After SIGTERM, a worker with sparse gossip first passes its unsent updates on, which
        takes a few seconds.
        """
        if self._stage is Stage.TRAINING and self.is_terminated:
            self._hand_over()
        if self._stage in (Stage.TRAINING, Stage.MERGING):
            self._leave("left")
        self._release()
        # Workers that stand by must learn how the script goes on. The next worker or the exit then closes this one.
        if not self._on_next:
            self.worker.close()

    # The rest of the class is the life of a run, in order.

    def _scaling_mode(self) -> int:
        if not self._is_scaled:
            return MANUAL_SCALING
        if len(self._optimizers) > 1 or self._feed.is_on_policy:
            return LIMITED_SCALING
        return FULL_SCALING

    def _enter_if_under_way(self) -> bool:
        """Copies the run's model before a framework's start hooks, unless those still have to make this model fit the run."""
        if not self._has_entered:
            self._comparison.describe(self._optimizers)
            if self.worker.core.find_run():
                self._enter(will_train=True, is_described=True)
        return self._has_entered

    def _enter(self, will_train: bool, is_described: bool = False) -> None:
        """Continues from the checkpoint, or from a peer or the relay if that is ahead. Further calls do nothing."""
        # All ranks of an island must agree on this text.
        data = self._feed.describe() if self._island.size > 1 else ""
        self._resumption.resume(
            f"train {self.steps} steps as worker {self.rank} of {self.world_size}{data}", will_train
        )
        if self._has_entered or self.world_size == 1:
            return
        if not is_described:
            self._comparison.describe(self._optimizers)
        enter_run(self.worker, self._optimizers, self._callbacks)
        self._has_entered = True

    def _begin(self, will_train: bool) -> None:
        """Starts the run. This happens as late as possible, because scripts load their checkpoints in any order."""
        if self._stage is Stage.MERGING:
            self._merge()
        if self._stage is not Stage.CREATED:
            return
        self.worker.core.termination = self.worker.core.termination or TerminationWatch()
        identity.set_training(self)
        machine.end_preparation()
        self._enter(will_train)
        if self.world_size > 1 or self._feed.draws:
            self._comparison.begin()

        step = self._step(None, 0, 0, 0)
        self._stage = Stage.TRAINING
        self._position.clock_before = self._position.clock
        self._resumption.begin()
        self._schedules.copy(
            self.worker.core.take_state(SCHEDULES) if step.has_schedules else "",
            catch_up=self._schedules.begin,
        )
        self._publish_schedules()

        # Reseed: a checkpoint gives all workers the same RNG state, and a restarted worker must not repeat its numbers.
        # Ranks of an island differ only if the script seeded them differently, because LayerDrop needs them equal.
        if self.world_size > 1:
            seed_all(self._seed + 10_007 * self.rank + 1_000_003 * int(self._position.clock))
        if not step.continues:
            self._merge()

    def _before_step(self, optimizer: torch.optim.Optimizer) -> None:
        if torch.cuda.is_initialized() and torch.cuda.is_current_stream_capturing():
            raise RuntimeError(
                "optimizer.step() is being captured in a CUDA graph, but replaying the graph would bypass Dpwa. Capture "
                "only the forward and backward passes, and call optimizer.step() after each replay."
            )
        self.begin()
        if self._stage is Stage.TRAINING:
            self._resumption.check_load()  # the load_state_dict() of bitsandbytes runs no hooks
            self._steps.require_batch()
            if optimizer is self._optimizers[-1]:
                self._schedules.warn_if_local()

    def _after_step(self, optimizer: torch.optim.Optimizer) -> None:
        if self._stage is Stage.TRAINING:
            self._steps.stepped(optimizer)
        elif optimizer is self._optimizers[-1] and self._rates.frozen_steps == USUAL_LATE_STEPS:
            LOGGER.warning(
                "optimizer.step() is still being called after the final merge, and these steps have no effect. Exit your "
                "loop when training.done is True. To continue training on this worker alone, call training.finish() first."
            )

    def _end_step(self) -> None:
        self._comparison.stepped()
        self._position.clock_before = self._position.clock
        tokens, self.tokens = self.tokens, 0
        step = self._step(self.loss, *self._feed.end_step(), int(tokens))
        if step.has_schedules:
            self._schedules.copy(self.worker.core.take_state(SCHEDULES))
        if not step.continues:
            self._merge()

    def _step(self, loss: Any, consumed: int, counted: int, tokens: int) -> StepState:
        """Lets the engine end a step and start the next, and moves all parts to the new position of the run."""
        self._publish_schedules()
        step = self.worker.core.step(loss, consumed, counted, tokens)
        self._rates.scale(step.scale, step.relative_size if self._is_scaled else 1)
        self._position.move_to_step(step)
        # The main process may reach the end a moment earlier. Another one would start its loggers for nothing.
        steps_left = (self.steps - self._position.clock) * (
            self._feed.workers_per_step / self.world_size or 1
        )
        self._is_main = bool(step.is_main) and (
            self._is_main or self._stage is Stage.CREATED or steps_left > LAST_STEPS
        )
        self._schedules.move(ends_step=self._stage is Stage.TRAINING)
        return step

    def _count_steps(self) -> tuple[int, int] | None:
        """After the merge, the moving averages of all workers must stay equal, unless one is stale."""
        is_stale = self._result is not None and self._result.core.local.read().has_stale_averages
        is_counted = self._position.has_plan and (self._stage is Stage.TRAINING or is_stale)
        return (
            (self.steps_taken, int(self._position.clock * self._schedules.stretch() + TOLERANCE))
            if is_counted
            else None
        )

    def _publish_schedules(self) -> None:
        if self.world_size > 1 and (state := self._schedules.changed_state()):
            self.worker.core.publish_state(SCHEDULES, state.encode())

    def _merge(self, leaving: bool = False) -> MergeResult:
        """Performs the final merge, once. The last step of the run calls it. A ``leaving`` worker lets the others train on."""
        if self._stage is Stage.CREATED:
            self._begin(will_train=False)
        if self._result:
            return self._result
        if self._stage is Stage.TRAINING:
            self._stage = Stage.MERGING
        result = self.worker.final_merge(
            wait=None if self._position.has_plan else ENDLESS_WAIT, leaving=leaving
        )
        if self._result:
            return self._result  # a signal handler has finished the training meanwhile
        self._result, self._stage = result, Stage.MERGED
        summary = self._result.summary
        if self._position.has_plan:
            self._position.move_to_end(
                summary, self._island.lead("read the totals of the run", self.worker.core.position)
            )
            self._schedules.move(ends_step=False)
        self._leave(summary.outcome)
        self._rates.freeze(self._models)
        self.worker.core.linger()
        return self._result

    def _hand_over(self) -> None:
        """Leaves through the final merge, which sends the residual to the peers, or to the relay if all workers leave."""
        # The ranks of an island may not all get here, and a loop without a plan would look finished.
        if self.world_size == 1 or self._island.size > 1 or not self._position.has_plan:
            return
        try:
            if self.steps_taken and self.worker.status()["decisions"]["method"] == "sparse":
                self._merge(leaving=True)
        except Exception as error:  # a signal handler may have interrupted another call
            LOGGER.warning(
                "This worker could not pass its last updates on before leaving: %s", error
            )

    def _leave(self, outcome: str) -> None:
        self._resumption.end(outcome)
        self._steps.discard()
        self._feed.end()
        self._comparison.end()
        if self.worker.core.termination:
            self.worker.core.termination.remove()
        # Seed all workers alike again, because the next run may split its dataset at random.
        if self.world_size > 1 or self._island.size > 1:
            seed_all(self._seed + self.world_size)

    def _release(self) -> None:
        if self._stage is Stage.RELEASED:
            return
        self._stage = Stage.RELEASED
        self._rates.remove()
        for update in self._updates:
            update.remove()
        self._schedules.release()
        self._resumption.release()
        self._comparison.end()


@atexit.register
def _warn_of_unfinished() -> None:
    for training in list(_open.values()):
        is_left_open = (
            training.steps_taken
            and training._stage in (Stage.TRAINING, Stage.MERGING)
            and not training.is_terminated
        )
        if (
            is_left_open
            and training.world_size > 1
            and training._process == os.getpid()
            and not hasattr(sys, "last_value")
        ):
            LOGGER.warning(
                "The script exited at %.0f%% of the run without calling finish(), so this worker's model was not merged "
                "with the others. Call finish() after your loop and before you save the model.",
                100 * training._position.progress,
            )


def _listed(value: Any) -> list[Any]:
    return [] if value is None else list(value) if isinstance(value, (list, tuple)) else [value]


def _unwrap(optimizer: Any) -> Any:
    """Returns the optimizer inside the wrappers of accelerate and Lightning, which have no hooks of their own."""
    inner = getattr(optimizer, "optimizer", None)
    if isinstance(inner, torch.optim.Optimizer):
        return _unwrap(inner)
    if any(kind.__name__ == "CPUOffloadOptimizer" for kind in type(optimizer).__mro__):
        raise TypeError(
            "Dpwa cannot use torchao's CPUOffloadOptimizer, because each of its steps overwrites the model with a copy on the "
            "CPU, which would discard the other workers' updates. To save GPU memory, use torchao's AdamW8bit or AdamW4bit, "
            "or a paged optimizer of bitsandbytes."
        )
    return optimizer
