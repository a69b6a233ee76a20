"""One training of all workers, driven by the steps of a PyTorch optimizer. The integrations of the frameworks are built on it."""
from __future__ import annotations

import contextlib
import inspect
import math
import random
import sys
import warnings
from dataclasses import dataclass
from typing import Any, Iterator, Sequence

import torch

from ._engine import LOGGER
from ._feed import Feed
from ._place import init
from ._signal import TerminationWatch
from .adapters.pytorch import DpwaPyTorchAdapter
from .result import MergeResult

# The rule for Adam has been measured up to this number of workers, and has done no harm up to this resulting rate: see docs/results.md.
MOST_SCALED_WORKERS = 8
HIGHEST_SCALED_RATE = 3e-3

# The number of steps of a training without a limit, and the seconds for which it waits for workers that still train.
ENDLESS = 2 ** 53
ENDLESS_WAIT = 10 * 24 * 3600


class Training:
    """Averages in ``optimizer.step()``, until the workers have taken so many steps on average. The last step merges their models.

    Use it in a loop without a ``DataLoader``: take the learning rate from :attr:`clock`, and leave the loop when :attr:`done` is true.
    Its state travels in ``optimizer.state_dict()``, so every checkpoint has it. Load one before the first step.

    All workers start from the weights of worker 0. From then until the end, each draws other random numbers.

    :param model: the model, or several
    :param optimizer: its optimizer; or several, of which the last one ends a step
    :param steps: the number of optimizer steps of each worker on average, as with DistributedDataParallel; ``math.inf`` for no limit
    :param scale_lr: whether each step of Adam or AdamW uses √N times a modest learning rate, which makes up for the all-reduce
    :param options: passed to :class:`dpwa.adapters.pytorch.DpwaPyTorchAdapter`, such as ``exclude``
    :raises RuntimeError: there is a process group, or PyTorch is older than 2.1
    """

    def __init__(self, model: torch.nn.Module | Sequence[torch.nn.Module], optimizer: Any, steps: float, *, scale_lr: bool = True,
                 _feed: Feed | None = None, **options: Any) -> None:
        require_no_process_group()
        optimizers = [_unwrap(one) for one in (optimizer if isinstance(optimizer, (list, tuple)) else [optimizer])]
        if not hasattr(optimizers[-1], "register_state_dict_post_hook"):
            raise RuntimeError("This needs the optimizer hooks of PyTorch 2.1 or newer. With an older one, use DpwaPyTorchAdapter.")
        if not steps >= 1:
            raise ValueError(f"steps must be at least 1, but is {steps}")
        self.steps = math.ceil(min(steps, ENDLESS))
        self.steps_taken = 0  #: by this worker, since it has started
        self.loss: Any = None  #: set it before a step, so that ``dpwa status`` and the dashboard show it
        self.worker = DpwaPyTorchAdapter(model, optimizer=optimizers, same_start=True, **options)
        self._optimizers, self._optimizer, self._schedules = optimizers, optimizers[-1], []
        self._feed = _feed or Feed()
        self._clock: float | None = None
        self._termination: TerminationWatch | None = None
        self._drops_step, self._steps_after_end = False, 0
        self._result: MergeResult | None = None
        self._state: dict[str, Any] = {"epochs": 0}
        self._is_open, self._seed, self._workers = True, torch.initial_seed(), self.worker.shard.workers

        # The training ends inside a hook, where hooks cannot be removed. So they stay, and do nothing from then on.
        self._optimizer.register_step_pre_hook(self._before_step)
        self._scalings = [_RateScaling(one, self._workers) for one in optimizers if scale_lr]
        self._optimizer.register_step_post_hook(self._step)
        self._optimizer.register_state_dict_post_hook(self._save)

    @property
    def clock(self) -> float:
        """The position of the schedule, from 0 to :attr:`steps`. Without a limit, it is the mean of the workers' steps."""
        self._begin()
        return self._clock or 0.0

    @property
    def progress(self) -> float:
        """The part of the training that all workers together have done, from 0 to 1."""
        return self.clock / self.steps

    @property
    def done(self) -> bool:
        """Whether the training has ended, and the model is the merged one."""
        return self._result is not None

    def follow(self, scheduler: Any, steps_per_step: float = 1.0) -> None:
        """Lets the common clock step a learning-rate scheduler. Your own calls of its ``step`` do nothing until the end.

        One that needs a metric, such as ``ReduceLROnPlateau``, stays as it is.

        :param steps_per_step: the number of its steps in one step of the clock, such as 1/100 for epochs of 100 steps
        """
        scheduler = getattr(scheduler, "scheduler", scheduler)  # accelerate's wrapper
        if isinstance(scheduler, torch.optim.lr_scheduler.LRScheduler) and "metrics" not in inspect.signature(scheduler.step).parameters:
            self._schedules.append(_Schedule(scheduler, steps_per_step))

    def stop(self, reason: str | None = None) -> MergeResult:
        """Stops the run for all workers, for example to stop early, and returns the result of the final merge.

        :param reason: the reason, for the summary of every worker
        """
        self._begin()
        if not self.done:
            self.worker.end_training(reason)
        return self.finish()

    def finish(self) -> MergeResult:
        """Returns the result of the final merge. The worker stays in the cluster until the model is saved.

        If the training is not done, the other workers complete it, and this one waits for them; see :meth:`stop`. After SIGTERM, it
        leaves instead of waiting.
        """
        self._begin()
        if self._result is None:
            has_plan = self.steps < ENDLESS
            self._result = self.worker.final_merge(wait=None if has_plan else ENDLESS_WAIT, leaving=self._is_terminated)
            summary = self._result.summary
            if has_plan and summary.planned_samples:
                self._move_clock(max(self._clock, self.steps * summary.samples_read / summary.planned_samples))
            self._state["worker"] = self.worker.state_dict()
            self._release()
            self.worker._linger()
        return self._result

    def close(self) -> None:
        """Leaves the cluster. Before the end, the other workers train on; after it, they learn that the model is saved."""
        self._drops_step = False
        self._release()
        self.worker.close()

    @contextlib.contextmanager
    def without_updates(self) -> Iterator[None]:
        """Lets steps change no parameter, because their gradients are dropped first."""
        hooks = [one.register_step_pre_hook(lambda optimizer, *_: optimizer.zero_grad(set_to_none=True)) for one in self._optimizers]
        try:
            yield
        finally:
            for hook in hooks:
                hook.remove()

    @property
    def _is_terminated(self) -> bool:
        return self._termination is not None and self._termination.has_come

    def _end_early(self, reason: str) -> None:
        """Ends a training that a framework has stopped. If that is because of SIGTERM, only this worker leaves."""
        if self._is_terminated:
            self.finish()
        else:
            self.stop(reason)

    def _release(self) -> None:
        """Gives the optimizers, schedulers and loaders back to the program."""
        if not self._is_open:
            return
        self._is_open = False
        self._feed.end()
        for part in (*self._schedules, *self._scalings):
            part.release()
        if self._termination:
            self._termination.remove()
        # The next training may split its data at random, which all workers must do alike.
        if self._workers > 1:
            _seed(self._seed + self._workers)

    def _begin(self) -> None:
        """Begins the first step, as late as possible, because programs load their checkpoints in any order."""
        if self._clock is not None or not self._is_open:
            return
        saved = self._optimizer.param_groups[0].pop("dpwa", None)
        if not saved and self._workers > 1:
            _seed(self._seed + self.worker.shard.worker)
        self._declare_plan(saved)
        self._termination = self._termination or TerminationWatch()
        continues = self.worker._continues()
        self._advance(continues)
        # A checkpoint or a peer's model may be complete. The step that the program may have begun must not change it.
        self._drops_step = not continues

    def _declare_plan(self, saved: dict[str, Any] | None) -> None:
        feed, saved = self._feed, saved or {}
        plan = feed.plan(self.steps, self._workers, saved.get("data")) if self.steps < ENDLESS else None
        terms = {"data": plan and plan.data, "length": plan and plan.length}
        is_same_length = saved.get("length") == terms["length"]
        if saved.get("data") and plan and saved["data"] != plan.data:
            # The ledger of a worker that has trained alone only counts samples. The new plan begins equally far in.
            feed.steps_done = saved["progress"] * (self.steps if is_same_length else saved["steps"] / self._workers)
        elif saved:
            self.worker.load_state_dict(saved["worker"])
        if is_same_length:
            for schedule, length in zip(self._schedules, saved.get("schedules", ())):
                schedule.resume(length / self.steps)
        lengths = [schedule.steps_per_step * self.steps for schedule in self._schedules]
        self._state = {**self._state, **saved, **terms, "steps": self.steps, "schedules": lengths}
        if plan:
            feed.begin(self.worker, plan)

    def _before_step(self, *_: Any) -> None:
        self._begin()
        if self._drops_step:
            self._drops_step = False
            self._optimizer.zero_grad(set_to_none=True)

    def _step(self, *_: Any) -> None:
        if not self._is_open:
            self._steps_after_end += 1
            return
        self._feed.end_step()
        self.worker.update_wait(self.loss)
        self.steps_taken += 1
        self._advance(self.worker._continues())

    def _advance(self, continues: bool) -> None:
        """Follows the progress of all workers, and begins the next step or the final merge."""
        position = self.worker._position()
        # The engine's steps are those of the plan's founder. This worker's schedule has its own number, as its batch size may differ.
        clock = position.clock if position.progress < 0 else position.progress * self.steps
        clock = round(clock) if abs(clock - round(clock)) < 1e-6 else clock
        self._move_clock(float(min(clock, self.steps - 1) if continues else clock))
        self._state["worker"] = self.worker.state_dict()  # before the clock counts the next step
        if continues:
            self.worker.update_send(self.loss)
        else:
            self.finish()

    def _move_clock(self, clock: float) -> None:
        with contextlib.ExitStack() as stack:
            if self.steps_taken == 0:
                stack.enter_context(warnings.catch_warnings())
                warnings.filterwarnings("ignore", "Detected call of `lr_scheduler.step")
            # The program's own call of scheduler.step() after the last step completes the schedule.
            for schedule in self._schedules:
                schedule.advance(min(clock, self.steps - 1))
        self._clock, self._state["progress"] = clock, clock / self.steps

    def _save(self, _: Any, saved: dict[str, Any]) -> None:
        # An unknown key of a group survives load_state_dict, also one that runs before this object exists.
        if self._clock is not None:
            saved["param_groups"][0]["dpwa"] = dict(self._state)


def require_no_process_group() -> None:
    """Hides the launcher, or explains that it is too late for that."""
    if torch.distributed.is_available() and torch.distributed.is_initialized() and torch.distributed.get_world_size() > 1:
        raise RuntimeError("There is a process group, so the workers would wait for each other in every step. Call dpwa.init() before "
                           "TrainingArguments() or Accelerator(), and do not call init_process_group().")
    init()


@dataclass
class _Schedule:
    """A scheduler that follows the clock."""

    scheduler: Any
    steps_per_step: float
    taken: int | None = None

    def __post_init__(self) -> None:
        # An attribute of the object would get into its state_dict().
        self.kind = type(self.scheduler)
        methods = {"step": lambda *_, **__: None, "__reduce_ex__": self._reduce}
        self.scheduler.__class__ = type(self.kind.__name__, (self.kind,), methods)

    def _reduce(self, _: int) -> tuple[Any, ...]:
        """A copy or a pickle is an ordinary scheduler."""
        return object.__new__, (self.kind,), vars(self.scheduler)

    @property
    def _is_function(self) -> bool:
        """Whether the schedule is a function of the step that the program creates anew, and not a part of the checkpoint."""
        return issubclass(self.kind, torch.optim.lr_scheduler.LambdaLR)

    def resume(self, steps_per_step: float) -> None:
        """Continues from a checkpoint, which may be of another world size, and has restored the length that the schedule had then."""
        if not self._is_function and getattr(self.scheduler, "last_epoch", 0) > 0:
            self.steps_per_step = steps_per_step

    def advance(self, clock: float) -> None:
        if self.taken is None:
            self.taken = getattr(self.scheduler, "last_epoch", 0)
            # With more workers than in the checkpoint, the same progress is an earlier step.
            if self._is_function and clock > 0 and self.taken > clock * self.steps_per_step + 1:
                self.taken = self.scheduler.last_epoch = int(clock * self.steps_per_step) - 1
        while self.taken + 1 <= clock * self.steps_per_step + 1e-6:
            self.kind.step(self.scheduler)
            self.taken += 1

    def release(self) -> None:
        self.scheduler.__class__ = self.kind


class _RateScaling:
    """Raises Adam's learning rate during each step only, so that schedulers and checkpoints see the user's.

    Adam divides by the noise of its gradients. That is √N times smaller after an all-reduce, so N workers alone move √N times less.
    """

    def __init__(self, optimizer: torch.optim.Optimizer, workers: int) -> None:
        groups = [optimizer.defaults, *optimizer.param_groups]
        peak = max(float(group.get(key) or 0) for group in groups for key in ("lr", "initial_lr", "max_lr"))
        self._factor = min(math.sqrt(min(workers, MOST_SCALED_WORKERS)), HIGHEST_SCALED_RATE / peak if peak else 1)
        self._rates: list[Any] = []
        if self._factor > 1 and isinstance(optimizer, (torch.optim.Adam, torch.optim.AdamW)):
            # A warning, because many programs show nothing less.
            LOGGER.warning("multiplies Adam's learning rate by %.2f, so that %d workers learn about as much as with an all-reduce "
                           "(pass scale_lr=False to prepare_trainer, DpwaStrategy or join to prevent it)", self._factor, workers)
            optimizer.register_step_pre_hook(self._raise)
            optimizer.register_step_post_hook(self._restore)

    def release(self) -> None:
        self._factor = 1

    def _raise(self, optimizer: torch.optim.Optimizer, *_: Any) -> None:
        self._restore(optimizer)  # after a step that has raised an exception
        for group in optimizer.param_groups:
            self._rates.append(group["lr"])
            group["lr"] = group["lr"] * self._factor

    def _restore(self, optimizer: torch.optim.Optimizer, *_: Any) -> None:
        for group, rate in zip(optimizer.param_groups, self._rates):
            group["lr"] = rate
        self._rates.clear()


def _unwrap(optimizer: Any) -> torch.optim.Optimizer:
    """The wrappers of accelerate and Lightning have no hooks of their own."""
    inner = getattr(optimizer, "optimizer", None)
    return _unwrap(inner) if isinstance(inner, torch.optim.Optimizer) else optimizer


def _seed(seed: int) -> None:
    seed %= 2 ** 32
    torch.manual_seed(seed)
    random.seed(seed)
    if "numpy" in sys.modules:
        sys.modules["numpy"].random.seed(seed)
