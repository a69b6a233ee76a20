"""One training of all workers, driven by the steps of a PyTorch optimizer. The integrations of the frameworks are built on it."""
from __future__ import annotations

import atexit
import base64
import contextlib
import functools
import json
import logging
import math
import os
import sys
import weakref
from collections.abc import Iterable, Iterator, Mapping, Sequence
from typing import Any

import torch

from . import _island, _notebook, launch
from ._checks import FirstBatches, OwnSchedule
from ._native.engine import LOGGER, tell
from ._native.signals import TerminationWatch
from ._randomness import seed_all
from ._rates import StepRates, outermost
from ._schedules import FunctionSchedule, Position, Schedule, warn_of_metric
from .adapters._averages import find_averages
from .adapters._island import IslandAdapter
from .adapters.pytorch import DpwaPyTorchAdapter
from .data import Feed, divide, length_of
from .loop import Loader
from .result import MergeResult, RunSummary
from .worker import is_failure

# The number of steps of a training without a limit, and the seconds for which it waits for workers that still train.
ENDLESS = 2 ** 53
ENDLESS_WAIT = 10 * 24 * 3600

# The progress up to which the initial learning rate is about right.
EARLY = 0.01

# The number of steps after the merge that a prefetching loader or the rest of a round explains.
USUAL_LATE_STEPS = 10

# The number of optimizer steps within one step of the training that no GAN explains.
MANY_OPTIMIZER_STEPS = 200

# The open trainings of this process, by the name and the configuration of their worker.
_open: weakref.WeakValueDictionary[tuple[Any, ...], Training] = weakref.WeakValueDictionary()


class Training:
    """Trains one model with all workers. Each ``optimizer.step()`` averages in the background, and the last one merges the models.

    ::

        with dpwa.Training(model, optimizer, loader=loader, epochs=10, scheduler=scheduler) as training:
            for epoch in range(training.epoch, 10):
                for batch in training.loader:
                    ...

    Without a loader, pass ``steps``, divide your data by :attr:`rank` and :attr:`world_size`, and loop until :attr:`done`. All workers
    start from the weights of rank 0, and then draw different random numbers. Load a checkpoint before you read any attribute but those two.

    In an island (see :func:`dpwa.init`), all ranks create the training, read their batches, step and finish together. Once it has begun,
    any rank can read its attributes and its state alone.

    :param model: the model, or several
    :param optimizer: its optimizer; or several. A step then ends when all have stepped, or else with the iteration of your loop: at the
        loader's next batch, or without a loader when you read :attr:`done`. So no backward pass meets a model that has been averaged.
    :param steps: the number of optimizer steps of each worker on average, as with DistributedDataParallel; ``math.inf`` for no limit
    :param loader: a ``DataLoader`` of all data, with the batch size of this worker; or a :class:`dpwa.data.Feed`
    :param epochs: the number of epochs, instead of ``steps``
    :param scheduler: a learning-rate scheduler as you would create it for one worker alone, a list of them, or a function from the
        progress to a factor of the initial rate; see :meth:`follow`
    :param accumulation: the number of batches in each optimizer step
    :param steps_done: the steps per worker in a checkpoint that was written without Dpwa
    :param divide_data: False if each worker has its own data, of any size. By default, the data are divided unless their sampler does
        that already, as a ``DistributedSampler`` does.
    :param seed: the seed of the order of the data. That of the first worker applies.
    :param scale_lr: whether each step of Adam or AdamW uses √N times a modest learning rate, which makes up for the all-reduce; by
        default, unless ``divide_data`` is False
    :param ema: moving averages of the weights, to be averaged and merged with them: modules, or objects with ``shadow_params``. By
        default, those of PyTorch, Lightning, timm, diffusers and ema-pytorch are found. Pass ``()`` for none.
    :param include: patterns for the names of the tensors to average, such as ``"encoder.*"``; by default, all
    :param exclude: patterns for tensors to leave out
    :param include_frozen: also averages parameters that are frozen now
    :param name: the worker's name in the configuration; by default, found in the environment
    :param config_file: the configuration; by default ``dpwa.yaml``. Without one and without a launcher, the worker trains alone.
    :raises TypeError: a loader, a scheduler or a moving average cannot be used
    :raises RuntimeError: there is a process group that is no island, or PyTorch is older than 2.1
    """

    def __init__(self, model: torch.nn.Module | Sequence[torch.nn.Module], optimizer: Any, steps: float | None = None, *,
                 loader: Any = None, epochs: int | None = None, scheduler: Any = None, accumulation: int = 1, steps_done: int = 0,
                 divide_data: bool | None = None, seed: int = 0, scale_lr: bool | None = None, ema: Any = None,
                 include: Iterable[str] = (), exclude: Iterable[str] = (), include_frozen: bool = False, name: str | None = None,
                 config_file: str | os.PathLike[str] | None = None) -> None:
        launch.require_no_group_of_workers()
        self._island = _island.current()
        self._models = _listed(model)
        self._optimizers = [_unwrap(one) for one in _listed(optimizer)]
        self._optimizer = self._optimizers[-1]
        if not hasattr(self._optimizer, "register_state_dict_post_hook"):
            raise RuntimeError("This needs the optimizer hooks of PyTorch 2.1 or newer. With an older one, use DpwaPyTorchAdapter.")
        if (steps is None) == (epochs is None) or (epochs is not None and loader is None):
            raise TypeError("Pass either steps, or a loader and epochs.")
        schedulers = [_checked(one) for one in _listed(scheduler)]
        info = launch.worker_info(name, config_file)
        self.rank: int = info.rank  #: the position of this worker, from 0
        self.world_size: int = info.world_size  #: the number of workers
        self.steps_taken = 0  #: by this worker, since it has started
        self.loss: Any = None  #: set it before a step, so that ``dpwa status`` and the dashboard show it

        whole = loader.whole if isinstance(loader, Loader) else loader
        self.feed: Feed = loader if isinstance(loader, Feed) else Feed()  #: for integrations
        self._loader: Loader | None = None
        stretch = 1.0
        if whole is not None and not isinstance(whole, Feed):
            self.feed = Feed(divide(whole, info, divide_data=divide_data, seed=seed), epochs=epochs, accumulation=accumulation,
                             is_own=divide_data is False, steps_after_pass=hasattr(whole, "base_dataloader"))
            if epochs is not None:
                steps = epochs * _steps_per_epoch(self.feed.loader, accumulation)
                stretch = epochs * _steps_per_epoch(whole, accumulation) / max(1, steps)
        if steps is None or not steps >= 1:
            raise ValueError(f"The training must have at least one step, but has {steps}.")
        self.steps: int = math.ceil(min(steps, ENDLESS))  #: the length of the training, in steps of each worker on average
        if whole is not None and not isinstance(whole, Feed):
            self._loader = Loader(self, whole, self.steps // (epochs or 1))

        # A cell of a notebook that runs again finds the last training still open, with the port and the optimizer.
        for key, earlier in list(_open.items()):
            if earlier._is_done or key == (name, config_file):
                earlier.close()
        averages = find_averages(self._models) if ema is None and self.world_size > 1 else _listed(ema)
        adapter = functools.partial(IslandAdapter, self._island) if self._island.world else DpwaPyTorchAdapter
        #: the adapter, for :meth:`~dpwa.Worker.status` and the like; in an island, only rank 0 can use it
        self.worker: DpwaPyTorchAdapter = adapter(model, name, config_file, include=include, exclude=exclude, same_start=True,
                                                  include_frozen=include_frozen, optimizer=self._optimizers, ema=averages)
        _open[name, config_file] = self

        self._clock, self._epochs, self._steps_done = 0.0, 0.0, float(steps_done)
        self._skipped_epochs = self._steps_before_iteration = 0
        self._stepped: list[torch.optim.Optimizer] = []  #: in the present step
        self._has_batches = loader is not None
        self._awaits_pace = self._is_declared = self._has_begun = self._is_merging = self._is_released = False
        self._is_main, self._seed, self._process = self.rank == 0, torch.initial_seed(), os.getpid()
        self._saved: dict[str, Any] | None = None
        self._terms: dict[str, Any] = {}
        self._result: MergeResult | None = None
        self._termination: TerminationWatch | None = None
        self._schedules: list[Schedule] = []
        self._functions: list[FunctionSchedule] = []
        self._own_schedule = OwnSchedule()
        self._first_batches: FirstBatches | None = None
        for one in schedulers:
            self._follow(one, None, stretch)

        # The order matters: the rates are changed last before a step, and restored first after it.
        scales = divide_data is not False if scale_lr is None else scale_lr
        self._hooks = [one.register_step_pre_hook(outermost(self._before_step)) for one in self._optimizers]
        self._rates = StepRates(self._optimizers, self.world_size if scales else 1)
        self._hooks += [one.register_step_post_hook(outermost(self._after_step)) for one in self._optimizers]
        self._hooks.append(self._optimizer.register_state_dict_post_hook(self._add_state))
        if self.world_size > 1:
            self._first_batches = FirstBatches(self._models, self._report_batches)

    def __enter__(self) -> Training:
        return self

    def __exit__(self, _: object, exception: BaseException | None, __: object) -> None:
        """Calls :meth:`finish`, or :meth:`close` after an exception."""
        if exception is None:
            self.finish()
        else:
            self.close(has_failed=is_failure(exception))

    @property
    def loader(self) -> Loader:
        """The batches of this worker. Loop over it once for each epoch, or only once if the training has ``steps``.

        An epoch ends when the workers together have read all data, so a fast worker gets more batches than a slow one.
        """
        if self._loader is None:
            raise AttributeError("This training has no loader. Pass one to dpwa.Training.")
        return self._loader

    @property
    def clock(self) -> float:
        """The position of the run, from 0 to :attr:`steps`. Without a limit, it is the mean of the workers' steps."""
        self.begin()
        self._own_schedule.is_possible = False
        return self._clock

    @property
    def progress(self) -> float:
        """The part of the training that all workers together have done, from 0 to 1."""
        return self.clock / self.steps

    @property
    def epoch(self) -> int:
        """The epoch that the run is in, from 0. Begin your loop with it, so that it is right after a resume or a late start."""
        self.begin()
        epoch = int(self._clock / self.steps * (self.feed.epochs or 0) + 1e-6)
        if self._loader is None:
            return epoch
        if not self._loader.is_active and epoch > self._epochs:
            self._skipped_epochs, self._epochs = self._skipped_epochs + int(epoch - self._epochs), epoch
        return int(self._epochs + 1e-6)

    @property
    def done(self) -> bool:
        """Whether the run has ended, and the model is the merged one. Until :meth:`finish`, further steps change nothing.

        With several optimizers and without a loader, read it only between the iterations of your loop, because it ends a step in which
        some of them have rested. In an island, all ranks must then read it.
        """
        if len(self._optimizers) > 1 and not self._has_batches:
            self._end_iteration()
        return self._is_done

    @property
    def _is_done(self) -> bool:
        return self._result is not None

    @property
    def is_main(self) -> bool:
        """Whether this worker should write checkpoints: it has the lowest rank of those that train. At the end, it is the saver.

        In an island, it is true only in rank 0.
        """
        return self._is_main and self._island.rank == 0 if self._result is None else self._result.saves

    @property
    def is_main_worker(self) -> bool:
        """The same as :attr:`is_main`, but true in all ranks of that island, which write a sharded checkpoint together."""
        return self._is_main if self._result is None else self._result._collective.read()["saves"]

    @property
    def is_terminated(self) -> bool:
        """Whether this process has got SIGTERM, and the program has a handler for it. In an island: any rank, as of the last step."""
        if isinstance(self.worker, IslandAdapter):
            return self.worker.is_terminated
        return self._termination is not None and self._termination.has_come

    @property
    def summary(self) -> RunSummary | None:
        """What really happened: the samples that were read, and each worker's part. None until the run has ended."""
        return None if self._result is None else self._result.summary

    def follow(self, scheduler: Any, steps_per_step: float | None = None) -> None:
        """Lets a scheduler that was created for :attr:`steps` steps follow the common clock. Keep calling its ``step()``.

        Any object with that method will do. A function gets the progress from 0 to 1, and returns a factor of the initial rate.

        :param steps_per_step: its steps in one step of the clock. By default, Dpwa observes whether you step it after each batch, each
            step of the optimizer, or each epoch.
        :raises TypeError: it is neither a scheduler nor a function
        """
        self._follow(_checked(scheduler), steps_per_step, stretch=1)

    def observe(self, batch: Any) -> None:
        """Lets the workers compare their first batches. It is only needed if neither the loader nor the model's ``forward`` sees them."""
        if self._first_batches:
            self._first_batches.observe(batch)

    def state_dict(self) -> dict[str, str]:
        """Returns the state of the run that belongs to the present model: the samples that it contains, and the schedules' lengths.

        The optimizer's ``state_dict()`` has a copy, so that existing checkpoints are complete. Save this one where that does not arrive,
        as with ``torch.distributed.checkpoint``. Any number of workers can resume from the checkpoint of any one.
        """
        if not self._has_begun:
            return {"run": json.dumps(self._saved)}
        if not self._is_released and not self._is_done:
            self._keep_worker_state()
        return {"run": json.dumps({
            **self._terms, "steps": self.steps, "world_size": self.world_size, "progress": self._clock / self.steps, "epochs": self._epochs,
            "schedules": [schedule.state(self.steps) for schedule in self._schedules],
            "is_finished": self._result is not None and self._result.summary.outcome in ("completed", "finished", "stopped")})}

    def load_state_dict(self, state: Mapping[str, str]) -> None:
        """Continues the run of a checkpoint.

        :raises RuntimeError: the training has already begun
        """
        if self._has_begun:
            raise RuntimeError("The training has already begun. Load its state before the first step, and before you read its progress.")
        self._saved = json.loads(state["run"])

    def begin(self) -> None:
        """Joins the run, and copies the model of a peer that is far ahead. The first step, batch or look at the progress calls it."""
        self._begin(will_train=True)

    def stop(self, reason: str | None = None) -> MergeResult:
        """Stops the run for all workers, for example to stop early, and merges their models.

        A worker that has got SIGTERM only leaves, and the others train on.

        :param reason: the reason, for the summary of every worker
        """
        if not self._has_begun:
            self._begin(will_train=False)
        if not self.done and isinstance(self.worker, IslandAdapter):
            self.worker.agree("stop the run")
        if not self.done and not self.is_terminated:
            self.worker.end_training(reason)
        return self.merge()

    def merge(self) -> MergeResult:
        """Ends this worker's steps, and returns the result of the final merge. The last step calls it.

        If the run is not complete, the other workers complete it, and this one waits for them. After SIGTERM, it leaves instead.
        """
        self._begin(will_train=False)
        if self._result is None:
            self._is_merging, has_plan = True, self.steps < ENDLESS
            self._result = self.worker.final_merge(wait=None if has_plan else ENDLESS_WAIT, leaving=self.is_terminated)
            summary = self._result.summary
            if has_plan and summary.planned_samples:
                self._move_clock(max(self._clock, self.steps * summary.samples_read / summary.planned_samples))
            self._keep_worker_state()
            self._end_steps()
            self._rates.freeze(torch.nn.ModuleList(self._models))
            self.worker._linger()
            _notebook.report(is_complete=summary.outcome != "left")
        return self._result

    def finish(self) -> MergeResult:
        """Calls :meth:`merge`, and gives the optimizers and schedulers back to the program.

        The worker stays in the cluster until the program exits or begins another training, so that it can save if another one fails to.
        """
        result = self.merge()
        self._release()
        return result

    def close(self, *, has_failed: bool = False) -> None:
        """Leaves the cluster. Before the end, the other workers train on; after it, they learn that the model is saved.

        :param has_failed: True if this worker has not saved the model, so that the next one must
        """
        if has_failed:
            self.worker._give_up_saving()
        if self._has_begun and not self._is_done and not self._is_released:
            with contextlib.suppress(RuntimeError):  # in a signal handler, or after the adapter was closed
                self._keep_worker_state()
            self._end_steps()
        self._release()
        self.worker.close()

    def _follow(self, scheduler: Any, pace: float | None, stretch: float) -> None:
        self._own_schedule.is_possible = False
        if not hasattr(scheduler, "step"):
            self._functions.append(FunctionSchedule(scheduler, self._optimizers))
            return
        self._schedules.append(Schedule(scheduler, pace, stretch, self._position))
        if self._schedules[-1].needs_metric and self.world_size > 1:
            warn_of_metric(scheduler)

    def _position(self) -> Position:
        is_between_epochs = self._loader is not None and self.feed.epochs is not None and not self._loader.is_active
        own_steps = self.steps_taken + bool(self._stepped)  # a scheduler is called after its own optimizer
        return Position(self.steps, self._clock, own_steps, self._skipped_epochs, is_between_epochs, self._is_done)

    def _begin(self, will_train: bool) -> None:
        """Begins the first step as late as possible, because programs load their checkpoints in any order."""
        if self._is_merging and not self._is_done and not self._is_released:
            self._is_merging = False
            self.merge()  # it was interrupted
        if self._has_begun or self._is_released:
            return
        if not self._is_declared:  # the copy of a peer's model may be interrupted
            # The loaders of sharded checkpoints may give the state to rank 0 only.
            text = self._optimizer.param_groups[0].pop("dpwa", None)
            self._declare_plan(self._island.lead(self._terms_of_ranks(), lambda: self._state_to_resume(text, will_train)))
            self._is_declared = True
        self._termination = self._termination or TerminationWatch()
        if isinstance(self.worker, IslandAdapter):
            self.worker.termination = self._termination
        launch.set_training(self)
        _notebook.report(is_complete=False)
        self._own_schedule.is_possible &= self.world_size > 1 and self.steps < ENDLESS
        if self.world_size > 1:
            self.worker._describe_data(0, self.feed._order_hash())
        continues = self._call_engine(consumed=0, counted=0)
        self._has_begun = True

        # A checkpoint has restored the generators of one worker in all, and a restarted worker must not repeat its numbers.
        # The ranks of an island differ only if the program has seeded them differently: LayerDrop, for example, needs them alike.
        if self.world_size > 1:
            seed_all(self._seed + 10_007 * self.rank + 1_000_003 * int(self._clock))
        self._awaits_pace = self._clock > EARLY * self.steps and not all(schedule.is_restored for schedule in self._schedules)
        if not continues:
            self.merge()

    def _terms_of_ranks(self) -> str:
        """Describes what must be equal in all ranks of an island."""
        data = self.feed._describe() if self._island.size > 1 else ""
        return f"train {self.steps} steps as worker {self.rank} of {self.world_size}{data}"

    def _state_to_resume(self, text: object, will_train: bool) -> dict[str, Any]:
        saved = self._saved or (json.loads(text) if isinstance(text, str) else None)
        if saved is None:
            steps = max([_steps_of(self._optimizer), *(one.scheduler.last_epoch for one in self._schedules if one.is_restored)])
            if steps and not self._steps_done:
                LOGGER.warning("The optimizer or its scheduler has already taken %d steps, but there is no state of a Dpwa run, so the run "
                               "begins at step 0. To resume from a checkpoint, load training.state_dict() too, or pass steps_done.", steps)
            return {}
        is_resume = self._saved or self._steps_done or not will_train or any(schedule.is_restored for schedule in self._schedules)
        if saved["is_finished"] and not is_resume:
            tell(logging.INFO, "The optimizer's checkpoint is that of a finished run, so a new run begins.")
            return {}
        tell(logging.INFO, "This worker resumes the run of its checkpoint at %.0f %%.", 100 * saved["progress"])
        return saved

    def _declare_plan(self, saved: dict[str, Any]) -> None:
        plan = self.feed._create_plan(self.steps, self.world_size, saved.get("data")) if self.steps < ENDLESS else None
        self._terms = {"data": plan and plan.data, "length": plan and plan.length}
        is_same_length, steps_done = saved.get("length") == self._terms["length"], self._steps_done
        if saved.get("data") and plan and saved["data"] != plan.data:
            # The ledger of a worker that has trained alone only counts samples. The new plan begins equally far in.
            steps_done = saved["progress"] * (self.steps if is_same_length else saved["steps"] / self.world_size)
        elif saved:
            self.worker._load_state(base64.b64decode(saved["worker"]))
            if saved["world_size"] != self.world_size and self.feed.epochs is None and plan:
                LOGGER.warning("The checkpoint is of a run with a world size of %d, and keeps its number of samples. So with %d, each "
                               "worker takes %.2g times as many of the remaining steps.",
                               saved["world_size"], self.world_size, saved["world_size"] / self.world_size)
        for schedule, state in zip(self._schedules, saved.get("schedules", ()) if is_same_length else ()):
            schedule.resume(state, self.steps)
        self._epochs = saved.get("epochs", steps_done * (self.feed.epochs or 0) // self.steps)
        if plan:
            plan.steps_done = steps_done
            self.feed._begin(self.worker, plan)

    def _before_step(self, optimizer: torch.optim.Optimizer, *_: Any) -> None:
        if torch.cuda.is_initialized() and torch.cuda.is_current_stream_capturing():
            raise RuntimeError("optimizer.step() is being captured in a CUDA graph, whose replays would neither average nor count steps. "
                               "Capture only the forward and the backward pass, and call optimizer.step() after each replay.")
        self.begin()
        if self._is_done:
            return
        if optimizer is self._optimizer:
            self._own_schedule.before_step(optimizer)
        if self._stepped:
            return
        if self.feed.draws and not self.feed.has_begun_pass:
            raise RuntimeError("The optimizer steps, but no batch has come from Dpwa's loader, so each worker would read all data. Loop "
                               "over the loader that dpwa.join returns, or over training.loader.")
        for schedule in self._schedules:
            schedule.before_step(self._position())

        # A worker that joins late must not step at the initial rate.
        self._awaits_pace = self._rates.is_frozen = self._awaits_pace and any(schedule.is_guessing for schedule in self._schedules)

    def _after_step(self, optimizer: torch.optim.Optimizer, *_: Any) -> None:
        if self._is_done:
            if optimizer is self._optimizer and self._rates.frozen_steps == USUAL_LATE_STEPS:
                LOGGER.warning("The optimizer still steps after the merge. These steps change nothing: leave your loops when training.done "
                               "is true. To train on alone, call training.finish() first.")
            return
        self._stepped.append(optimizer)
        if all(one in self._stepped for one in self._optimizers):
            self._end_step()
        elif len(self._stepped) == MANY_OPTIMIZER_STEPS:
            LOGGER.warning("Nothing has been averaged during %d optimizer steps, because one of the optimizers has not stepped. Loop over "
                           "Dpwa's loader, or read training.done after each iteration.", MANY_OPTIMIZER_STEPS)

    def _end_iteration(self) -> None:
        """Between iterations, no forward pass awaits its backward pass. So the step need not wait for an optimizer that rests."""
        if self._stepped and self.steps_taken == self._steps_before_iteration and not (self._is_done or self._is_released):
            self._end_step()
        self._stepped, self._steps_before_iteration = [], self.steps_taken

    def _end_step(self) -> None:
        self._stepped = []
        self.steps_taken += 1
        if self._first_batches:
            self._first_batches.stepped()
        if not self._call_engine(*self.feed._end_step()):
            self.merge()

    def _call_engine(self, consumed: int, counted: int) -> bool:
        """Ends a step, follows the progress of all workers, and begins the next step. Returns False if there is none."""
        step = self.worker._step(self.loss, consumed, counted)
        # The engine's steps are those of the plan's founder. This worker's schedule has its own number, as its batch size may differ.
        clock = step.clock if step.progress < 0 else step.progress * self.steps
        clock = round(clock) if abs(clock - round(clock)) < 1e-6 else clock
        self._is_main = bool(step.is_main)
        self._rates.resize(step.relative_size)
        self._move_clock(min(clock, self.steps - 1) if step.continues else clock)
        return bool(step.continues)

    def _move_clock(self, clock: float) -> None:
        self._clock = float(clock)
        position = self._position()
        for schedule in self._schedules:
            schedule.advance(position)
        for function in self._functions:
            function.advance(position)

    def _report_batches(self, digest: int) -> None:
        if not self._is_done and not self._is_released:
            self.worker._describe_data(digest, self.feed._order_hash())

    def _keep_worker_state(self) -> None:
        self._terms["worker"] = base64.b64encode(self.worker._save_state()).decode()

    def _add_state(self, _: Any, saved: dict[str, Any]) -> None:
        # An unknown key of a group survives load_state_dict, also one that runs before this object exists.
        if self._has_begun:
            saved["param_groups"][0]["dpwa"] = self.state_dict()["run"]

    def _end_steps(self) -> None:
        self.feed._end()
        if self._termination:
            self._termination.remove()
        # The next training may split its data at random, which all workers must do alike.
        if self.world_size > 1 or self._island.size > 1:
            seed_all(self._seed + self.world_size)

    def _release(self) -> None:
        if self._is_released:
            return
        self._is_released = True
        self._rates.remove()
        for hook in self._hooks:
            hook.remove()
        for schedule in self._schedules:
            schedule.release()
        if self._first_batches:
            self._first_batches.remove()

    @contextlib.contextmanager
    def _frozen(self) -> Iterator[StepRates]:
        """Lets steps change nothing, also after :meth:`finish`."""
        if not self._is_released:
            yield self._rates
            return
        rates = StepRates(self._optimizers, world_size=1)
        rates.freeze(torch.nn.ModuleList(self._models))
        try:
            yield rates
        finally:
            rates.remove()


def join(model: torch.nn.Module | Sequence[torch.nn.Module], optimizer: Any, loader: Any, epochs: int | None = None, *,
         steps: int | None = None, scheduler: Any = None, accumulation: int = 1, steps_done: int = 0,
         divide_data: bool | None = None, seed: int = 0, scale_lr: bool | None = None, ema: Any = None,
         include: Iterable[str] = (), exclude: Iterable[str] = (), include_frozen: bool = False, name: str | None = None,
         config_file: str | os.PathLike[str] | None = None) -> Loader:
    """Makes an existing training loop a worker, in one line. Loop over the returned loader as before, and call its ``finish()``.

    It creates a :class:`Training`, which has the same arguments, and returns its loader. That has the training as ``training``.
    """
    return Training(model, optimizer, steps, loader=loader, epochs=epochs, scheduler=scheduler, accumulation=accumulation,
                    steps_done=steps_done, divide_data=divide_data, seed=seed, scale_lr=scale_lr, ema=ema, include=include,
                    exclude=exclude, include_frozen=include_frozen, name=name, config_file=config_file).loader


@atexit.register
def _warn_of_unfinished() -> None:
    for training in list(_open.values()):
        is_left_open = training.steps_taken and not (training._is_done or training._is_released or training.is_terminated)
        if is_left_open and training.world_size > 1 and training._process == os.getpid() and not hasattr(sys, "last_value"):
            LOGGER.warning("The program has ended at %.0f %% of the run without finish(), so its model is not the merged one. Call "
                           "finish() after your loop, and before you save the model.", 100 * training._clock / training.steps)


def _listed(value: Any) -> list[Any]:
    return [] if value is None else list(value) if isinstance(value, (list, tuple)) else [value]


def _unwrap(optimizer: Any) -> Any:
    """The wrappers of accelerate and Lightning have no hooks of their own."""
    inner = getattr(optimizer, "optimizer", None)
    return _unwrap(inner) if isinstance(inner, torch.optim.Optimizer) else optimizer


def _checked(scheduler: Any) -> Any:
    """Returns a scheduler without accelerate's wrapper."""
    if type(scheduler).__name__ == "AcceleratedScheduler":
        return scheduler.scheduler
    if not hasattr(scheduler, "step") and not callable(scheduler):
        raise TypeError(f"The scheduler is a {type(scheduler).__name__}, which has no step(). Pass a function instead that gets the "
                        "progress from 0 to 1, and returns a factor of the initial learning rate.")
    return scheduler


def _steps_per_epoch(loader: Any, accumulation: int) -> int:
    if (length := length_of(loader)) is None:
        raise TypeError("The loader has no length, so pass steps instead of epochs.")
    return math.ceil(length / accumulation)


def _steps_of(optimizer: torch.optim.Optimizer) -> int:
    state: Any = next(iter(optimizer.state.values()), {})
    return int(state.get("step", 0)) if isinstance(state, dict) else 0
