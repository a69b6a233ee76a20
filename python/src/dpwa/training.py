""":class:`dpwa.Training`, as its users see it. ``_training/core.py`` has the life of the run."""

from __future__ import annotations

import contextlib
import os
from collections.abc import Sequence
from typing import Any

import torch

from . import launch
from ._data import Feed, workers_per_step
from ._data.position import TOLERANCE
from ._frameworks import tell_of_untested_versions
from ._process import common_seed
from ._process.options import as_list, with_environment
from ._training.core import Stage, TrainingCore
from ._training.recipe import Recipe, optimizers_for
from .adapters.pytorch import DpwaPyTorchAdapter
from .factors import StepFactors
from .metrics import Metrics
from .result import MergeResult, RunSummary

__all__ = ["Training"]


class Training:
    """Trains one model together with the other workers, by hooking into your optimizer.

    Each ``optimizer.step()`` averages the model with a peer in the background. The last step of the
    run performs the final merge, which gives the saver the final model. As with DDP, all workers
    start from the weights of rank 0. Dpwa then reseeds each worker, so that dropout and data
    augmentation differ between them.

    :func:`dpwa.join` creates it for a ``DataLoader``. Create it yourself only if you draw your own
    batches: shard the data with :attr:`rank` and :attr:`world_size`, and loop until :attr:`done` is
    ``True``.

    The state of the run is part of ``optimizer.state_dict()``. To resume, load your checkpoint
    before you read the progress, because that starts the run.

    In an island (see :func:`dpwa.init`), all ranks must create the ``Training``, read batches, step
    and finish together. Once the run has started, any rank can read the attributes on its own.

    Environment variables such as ``DPWA_SCALE_LR`` set the options that you do not pass; see
    docs/reference/frameworks.md#options.

    Args:
        model: The model, or a list of models.
        optimizer (Optimizer | list[Optimizer]): The optimizer, or a list of optimizers. With
            several, a step ends when all of them have stepped, or else at the end of your loop's
            iteration: at the loader's next batch or, without a loader, when you read :attr:`done`.
            This ensures that the model is never averaged between a forward and a backward pass.
            An optimizer that is not PyTorch's also needs ``algorithm`` and :meth:`step`.
        steps: The average number of optimizer steps per worker, which is the number that you would
            use with DDP. Pass ``math.inf`` for no limit.
        algorithm: The algorithm of an optimizer that is not PyTorch's, which determines how its
            settings are scaled: ``"adam"``, also for AdamW; ``"adaptive"`` for others that
            normalize the gradient, such as RMSprop and Lion; or ``"sgd"``.
        scheduler (LRScheduler | Callable | None): A learning rate scheduler, created as for
            single-process training, or a list of them. You can also pass a function that maps the
            progress (0 to 1) to a multiplier of the initial learning rate. Keep calling a
            scheduler's ``step()``, which then moves it to the position of the whole run.
        scheduler_interval (str | list[str] | None): When your loop calls the scheduler's
            ``step()``: after each optimizer ``"step"``, each ``"batch"`` or each ``"epoch"``. With
            several schedulers, you can pass a list. Default: taken from a declared length that fits
            the run, such as ``T_max``, or from Accelerate. A scheduler whose ``step()`` takes a
            metric or an epoch needs none.
        steps_done: The number of steps per worker already taken, if you resume from a checkpoint
            that was written without Dpwa.
        ddp_ranks: The number of DDP ranks for which the script's step counts were written. That
            many steps of any workers count as one in ``steps``, ``steps_done``, :attr:`clock`,
            :meth:`every` and the length of the loader. Pass 1 for the counts of a single process.
            Default: the number of ranks in the run.
        scale_lr: Whether to adapt the learning rate, Adam's betas and the weight decay to the
            number of workers. The factor of the learning rate depends on the live workers, unless
            ``dpwa run --lr-factor`` sets it; see docs/concepts/recipes.md. Schedulers, logs and
            checkpoints still see your values. Default: ``True``. With ``divide_data=False``, the
            default only weights each worker by the size of its dataset.
        ema (list | None): Moving averages of the weights, which the final merge averages together
            with the model. Each is a module or an object with a ``shadow_params`` list. Pass the
            same ones in all workers. An average that you do not pass is never changed, and so is
            stale in a worker that joins late. Dpwa repeats a call of ``update()``,
            ``update_parameters()`` or ``step()`` for each step of the recipe that has passed.
        name: The name of this worker in the configuration. Default: taken from the launcher's
            environment variables.
        config_file: The path of the configuration file. Default: ``$DPWA_CONFIG``, or else
            ``dpwa.yaml``. Without a file and without a launcher, the worker trains alone.
        **options: ``include``, ``exclude`` and ``include_frozen`` select the tensors to average,
            and ``method`` the gossip method. See
            :class:`~dpwa.adapters.pytorch.DpwaPyTorchAdapter`.

    Attributes:
        rank: The rank of this worker, from 0 to ``world_size - 1``.
        world_size: The number of workers in the run.
        steps: The length of the run, as the average number of steps per worker. It is 2^53 if the
            run is unlimited, or lasts for epochs of a stream that has no length.
        worker: The underlying adapter, for methods such as :meth:`~dpwa.Worker.status`. In an
            island, only rank 0 can use it.

    Raises:
        TypeError: If a scheduler's interval is unclear, or an optimizer, scheduler or moving
            average is not supported.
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
        optimizer: object,
        steps: float,
        *,
        algorithm: str | None = None,
        scheduler: object = None,
        scheduler_interval: str | Sequence[str] | None = None,
        steps_done: int = 0,
        ddp_ranks: int | None = None,
        scale_lr: bool | None = None,
        ema: object = None,
        name: str | None = None,
        config_file: str | os.PathLike[str] | None = None,
        _feed: Feed | None = None,
        **options: Any,
    ) -> None:
        launch.require_no_group_of_workers(name, config_file)
        common_seed.end()
        chosen = with_environment(ddp_ranks=ddp_ranks, scale_lr=scale_lr)
        recipe = Recipe(
            model=model,
            models=as_list(model),
            optimizers=optimizers_for(optimizer, algorithm, as_list(model)),
            schedulers=as_list(scheduler),
            scheduler_interval=scheduler_interval,
            ema=as_list(ema),
            steps=steps,
            steps_done=steps_done,
            scale_lr=chosen["scale_lr"],
        )
        if not hasattr(getattr(torch, "compiler", None), "is_compiling"):
            raise RuntimeError(
                f"PyTorch {torch.__version__} is too old for dpwa.Training and dpwa.join. Install "
                "2.6 or later, or use DpwaPyTorchAdapter."
            )
        tell_of_untested_versions()

        # dpwa.join and the integrations pass the link to their loader. Without one, the engine only
        # counts steps.
        self._has_loader = _feed is not None
        feed = _feed or Feed()
        if chosen["ddp_ranks"] is not None:
            feed.workers_per_step = workers_per_step(chosen["ddp_ranks"]) * feed.split
        if feed.given_ddp_ranks is None:
            feed.given_ddp_ranks = chosen["ddp_ranks"]

        self._core = TrainingCore(recipe, feed, name, config_file, options)
        self.rank: int = self._core.rank
        self.world_size: int = self._core.world_size
        self.steps: int = self._core.position.steps
        self.worker: DpwaPyTorchAdapter = self._core.worker

    def __enter__(self) -> Training:
        return self

    def __exit__(self, _: object, exception: BaseException | None, __: object) -> None:
        """Calls :meth:`finish`, or :meth:`close` after an exception."""
        if exception is None:
            self.finish()
        else:
            self.close()

    @property
    def core(self) -> TrainingCore:
        """The interface for Dpwa's own loader and integrations.

        :meta private:
        """
        return self._core

    @property
    def loss(self) -> torch.Tensor | float | None:
        """The loss of the current step.

        Optionally, assign it before ``optimizer.step()`` to show it in :attr:`metrics`,
        ``dpwa run``, ``dpwa status`` and the dashboard.
        """
        return self._core.loss

    @loss.setter
    def loss(self, loss: torch.Tensor | float | None) -> None:
        self._core.loss = loss

    @property
    def tokens(self) -> int:
        """The tokens of the current step. Add each batch's to include them in :attr:`metrics`."""
        return self._core.tokens

    @tokens.setter
    def tokens(self, tokens: int) -> None:
        self._core.tokens = tokens

    @property
    def steps_taken(self) -> int:
        """The number of steps that this worker has taken since the ``Training`` was created."""
        return self._core.boundaries.taken

    @property
    def clock(self) -> float:
        """The global step of the run, from 0 to :attr:`steps`.

        In an unlimited run, it is the workers' mean step count.
        """
        self.begin()
        self._core.schedules.may_be_local = False
        return self._core.position.clock

    @property
    def progress(self) -> float:
        """The fraction of the run that the workers have completed together, from 0 to 1.

        With epochs of a stream that has no length, it stays 0 until a worker has reached the end of
        the stream.
        """
        self.begin()
        self._core.schedules.may_be_local = False
        return self._core.position.progress

    @property
    def epoch(self) -> int:
        """The current epoch of the run, starting at 0.

        Write ``range(training.epoch, epochs)``, so that your loop starts at the right epoch when
        the worker resumes or joins late.
        """
        core = self._core
        core.begin()
        position = core.position
        epoch = position.epoch if core.feed.epochs else 0
        if core.feed.whole is None:
            return epoch

        # With dpwa.join, the script's loop counts epochs too. Between two of them, it skips those
        # that the other workers have completed meanwhile.
        if epoch > position.loop_epoch and not position.is_in_loop:
            position.loop_epoch = epoch
            core.schedules.move_epoch(max(epoch, core.schedules.epoch), was_skipped=True)
        return int(position.loop_epoch + TOLERANCE)

    @property
    def metrics(self) -> Metrics:
        """The step, epoch, loss, samples and tokens of the run, as of this worker's last step."""
        self.begin()
        return self._core.position.metrics

    def every(self, steps: int) -> int:
        """Returns the multiple of ``steps`` that the run passed in this worker's last step, or 0.

        Use it where a DDP script tests ``step % steps == 0``. A fast worker takes several steps for
        each global step, and a slow one may pass several multiples at once, of which it gets the
        last.

        Example::

            if (step := training.every(100)) and training.is_main:
                writer.add_scalar("loss", training.metrics.loss_since(logged), step)
                logged = training.metrics
        """
        return self._core.position.passed_multiple(steps)

    @property
    def done(self) -> bool:
        """``True`` once the final merge has ended the run.

        Further optimizer steps have no effect until :meth:`finish`.

        If you have several optimizers and no loader, read it only between iterations of your loop,
        because reading it ends a step in which some optimizers did not step. In an island, all
        ranks must then read it.
        """
        if len(self._core.recipe.optimizers) > 1 and not self._has_loader:
            self._core.boundaries.end_iteration()
        return self._core.result is not None

    @property
    def is_main(self) -> bool:
        """``True`` in the worker that should write checkpoints.

        That is the lowest rank whose steps advance. After the final merge, it is ``True`` in the
        worker that saves the model. In an island, it is ``True`` only in the island's rank 0.
        """
        return self._core.is_main

    @property
    def is_main_worker(self) -> bool:
        """Like :attr:`is_main`, but ``True`` in all ranks of the main island.

        Use it to write sharded checkpoints.
        """
        return self._core.is_main_worker

    @property
    def is_terminated(self) -> bool:
        """``True`` if this process has received SIGTERM, for example on preemption.

        This requires a SIGTERM handler that was installed before the run started. In an island, it
        is ``True`` if any rank had received the signal by the last step.
        """
        return self._core.is_terminated

    @property
    def summary(self) -> RunSummary | None:
        """The outcome, the samples read and each worker's share; ``None`` until the run ends."""
        result = self._core.result
        return None if result is None else result.summary

    def begin(self) -> None:
        """Joins the run, and copies the model from a peer if the run is already well under way.

        You rarely need to call it: the first batch, the first optimizer step or the first read of
        the progress does so.
        """
        self._core.begin()

    def step(self) -> contextlib.AbstractContextManager[StepFactors]:
        """Marks a step of an optimizer that is not PyTorch's, and gives the factors to apply.

        Update the weights inside the ``with`` block. When it ends, Dpwa averages the model, as it
        does after the ``step()`` of PyTorch's optimizers. A block that raises an exception does not
        count as a step. See docs/guides/trainers.md.

        Raises:
            TypeError: If the optimizer is PyTorch's, whose steps Dpwa sees by itself.

        Example::

            with training.step() as factors, torch.no_grad():
                for weight in model.parameters():
                    weight -= 0.1 * factors.learning_rate * weight.grad
        """
        return self._core.marked_step()

    def stop(self, reason: str | None = None) -> None:
        """Stops the run for all workers, for example for early stopping.

        :attr:`done` is then ``True``; call :meth:`finish` as usual. If this worker has received
        SIGTERM, it only leaves the run, and the other workers continue. Otherwise, the run counts
        as complete, so do not use this method for a time limit.

        Args:
            reason: A reason to show in every worker's summary.
        """
        if self._core.stage is Stage.CREATED:
            self._core.begin(will_train=False)
        if not self.done:
            self.worker.stop(reason)
        self._core.merge()

    def finish(self) -> MergeResult:
        """Ends this worker's training with the final merge, and removes Dpwa's hooks.

        Call it after your loop and before you save the model. A ``with`` block calls it on exit. If
        the run is not complete yet, this worker waits while the others complete it. After SIGTERM,
        it leaves without waiting.

        The worker stays connected until the process exits or starts another run, so that it can
        save the model if another worker fails to.

        Returns:
            The result of the final merge, which is the same in further calls. Call its
                :meth:`~dpwa.MergeResult.save` method to save the model.
        """
        return self._core.finish()

    def close(self) -> None:
        """Disconnects from the other workers without a final merge.

        If the run is not complete, the other workers continue without this one. If it was to save
        the final model and has not, the next worker does. After SIGTERM, a worker with sparse
        gossip first passes its unsent updates on, which takes a few seconds.
        """
        self._core.close()
