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
from ._place import init
from .adapters.pytorch import DpwaPyTorchAdapter
from .worker import ENDLESS, MergeResult

# The rule for Adam has been measured up to this number of workers, and has done no harm up to this resulting rate: see docs/results.md.
MOST_SCALED_WORKERS = 8
HIGHEST_SCALED_RATE = 3e-3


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
                 **options: Any) -> None:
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
        self._clock: float | None = None
        self._result: MergeResult | None = None
        self._state: dict[str, Any] = {"epochs": 0}
        self._is_open, self._seed = True, torch.initial_seed()

        # The training ends inside a hook, where hooks cannot be removed. So they stay, and do nothing from then on.
        self._optimizer.register_step_pre_hook(lambda *_: self._begin())
        self._scalings = [_RateScaling(one, self.worker.shard.workers) for one in optimizers if scale_lr]
        self._optimizer.register_step_post_hook(self._step)
        self._optimizer.register_state_dict_post_hook(self._save)

    @property
    def clock(self) -> float:
        """The number of steps that the workers have taken, on average."""
        self._begin()
        return self._clock or 0.0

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

    def finish(self) -> MergeResult:
        """Returns the result of the final merge. If the training is not done, it first ends it for all workers, and merges."""
        if self._result is None:
            self.worker.end_training()
            self._result = self.worker.final_merge()
            self.close()
        return self._result

    def close(self) -> None:
        """Leaves the cluster without a merge. The other workers train on."""
        if self._is_open:
            self._is_open = False
            for part in (*self._schedules, *self._scalings):
                part.release()
            # The next training may split its data at random, which all workers must do alike.
            if (workers := self.worker.shard.workers) > 1:
                _seed(self._seed + workers)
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

    def _begin(self) -> None:
        """Begins the first step, as late as possible, because programs load their checkpoints in any order."""
        if self._clock is not None or not self._is_open:
            return
        saved = self._optimizer.param_groups[0].pop("dpwa", None)
        if saved:
            self._state = saved
            self.worker.load_state_dict(saved["worker"])
        elif self.worker.shard.workers > 1:
            _seed(self._seed + self.worker.shard.worker)
        self.worker._continues(ENDLESS)
        with warnings.catch_warnings():
            warnings.filterwarnings("ignore", "Detected call of `lr_scheduler.step")
            self._begin_step()

    def _begin_step(self) -> None:
        self._clock = min(self.worker.clock, self.steps - 1)
        for schedule in self._schedules:
            schedule.advance(self._clock)
        self._state["worker"] = self.worker.state_dict()  # before the clock counts the next step
        self.worker.update_send(self.loss)

    def _step(self, *_: Any) -> None:
        if not self._is_open:
            return
        self.worker.update_wait(self.loss)
        self.steps_taken += 1
        if self.worker._continues(self.steps):
            self._begin_step()
        else:
            self._clock, self._state["worker"] = self.worker.clock, self.worker.state_dict()
            self.finish()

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

    def advance(self, clock: float) -> None:
        if self.taken is None:
            self.taken = getattr(self.scheduler, "last_epoch", 0)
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
