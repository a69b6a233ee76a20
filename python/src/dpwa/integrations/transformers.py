"""Turns a Hugging Face ``Trainer`` into a worker."""
from __future__ import annotations

import contextlib
import functools
import math
import os
import sys
from collections.abc import Iterable, Iterator
from pathlib import Path
from typing import Any, TypeVar

from transformers import Trainer

from .. import launch
from .._patches import patch_frameworks, versions
from .._process import identity
from ..data import divide, length_of
from ..islands._group import current_island
from ..methods import OneWayMethod
from .trainer_checkpoints import RUN, EarlierRun, best_so_far, choose_checkpoint, list_checkpoints, move_aside, next_step
from .trainer_events import Passes, RunEvents

T = TypeVar("T", bound=Trainer)

# The members of the Trainer that _Worker overrides, and the callback handler, which RunEvents extends.
OVERRIDDEN = ("is_world_process_zero", "train", "hyperparameter_search", "get_train_dataloader", "set_initial_training_values",
              "training_step", "save_model", "_inner_training_loop", "_load_rng_state", "_save_optimizer_and_scheduler",
              "_load_optimizer_and_scheduler", "_maybe_log_save_evaluate", "_determine_best_metric", "_save_checkpoint",
              "callback_handler.on_pre_optimizer_step")


def prepare_trainer(trainer: T, *, divide_data: bool | None = None, scale_lr: bool | None = None, ema: Any = None,
                    include: Iterable[str] = (), exclude: Iterable[str] = (), include_frozen: bool = False,
                    method: str | OneWayMethod | None = None, name: str | None = None,
                    config_file: str | os.PathLike[str] | None = None) -> T:
    """Turns a Hugging Face ``Trainer`` into a worker.

    Call :func:`dpwa.init` first, before you create the model and the ``TrainingArguments``. The arguments mean the same
    as with DDP: each epoch is sharded among the workers, and ``max_steps`` is the average number of steps per worker.
    Steps, epochs, the logged loss and the token count are those of the whole run.
    One worker writes to ``output_dir`` and pushes to the Hub. After ``train()``, all workers have the merged model,
    which is also saved as the last checkpoint.

    Once training has started, ``trainer.dpwa`` is the underlying :class:`dpwa.Training`. In an island, the Trainer
    keeps using DDP or FSDP2 between its ranks.

    See :func:`dpwa.join` for the keyword arguments.

    Args:
        trainer (Trainer): An instance of ``transformers.Trainer`` or of a subclass. It is modified in place.

    Returns:
        The same trainer.

    Raises:
        RuntimeError: If a process group exists that is not an island, which means that :func:`dpwa.init` was called too
            late, or if the installed version of transformers is not supported.
        ValueError: If the run has several workers and ``save_on_each_node`` is set.

    Example::

        import dpwa
        from dpwa.transformers import prepare_trainer

        dpwa.init()
        model = AutoModelForCausalLM.from_pretrained(model_name)
        trainer = prepare_trainer(Trainer(model, TrainingArguments("out"), train_dataset=dataset))
        trainer.train()
        trainer.save_model()
    """
    versions.require("transformers", trainer, OVERRIDDEN)
    versions.require("transformers", sys.modules[Trainer.__module__], ["skip_first_batches"])
    launch.require_no_group_of_workers()
    info = identity.worker_info(name, config_file)
    if info.world_size > 1:
        patch_frameworks(info)
        if trainer.args.save_on_each_node:
            raise ValueError("Dpwa does not support save_on_each_node. Remove it: a worker that has no checkpoint copies the model "
                             "from a peer.")

    # A callback alone can neither divide the data nor add epochs.
    if not isinstance(trainer, _Worker):
        trainer.__class__ = type(type(trainer).__name__, (_Worker, type(trainer)), {})
        handler = trainer.callback_handler
        handler.__class__, handler.trainer = type(type(handler).__name__, (RunEvents, type(handler)), {}), trainer
    options = dict(scale_lr=scale_lr, ema=ema, include=include, exclude=exclude, include_frozen=include_frozen,
                   method=method, name=name, config_file=config_file)
    trainer._become_worker(info, divide_data, options)
    return trainer


class _Worker(Trainer):
    """Overrides the Trainer methods that behave differently in a worker."""

    dpwa: Any = None
    _loader: Any = None
    _is_setting_up = _is_after_epoch = _has_final_checkpoint = _has_written_last = False

    def _become_worker(self, info: identity.WorkerInfo, divide_data: bool | None, options: dict[str, Any]) -> None:
        self._info, self._divide_data, self._options, self._island = info, divide_data, options, current_island()
        self._earlier = EarlierRun()
        self.state.is_world_process_zero = info.rank == self._island.rank == 0

    def is_world_process_zero(self) -> bool:
        return self._info.rank == self._island.rank == 0 if self.dpwa is None else self.dpwa.is_main

    def train(self, resume_from_checkpoint: Any = None, *args: Any, **kwargs: Any) -> Any:
        # Only rank 0 chooses: another worker may be writing to the directory, so the ranks could see different
        # contents.
        folder = str(self.args.output_dir)
        checkpoint = self._island.lead("choose a checkpoint", lambda: choose_checkpoint(resume_from_checkpoint, folder))
        found = [path.resolve() for path in list_checkpoints(folder)] if self._info.world_size > 1 else []
        resumed = Path(checkpoint).resolve() if checkpoint else None
        self._earlier = EarlierRun(found[found.index(resumed) + 1:] if resumed in found else found)
        self._has_written_last = self._info.world_size == 1
        try:
            # A subclass may accept only keywords, or no arguments.
            given = {"resume_from_checkpoint": checkpoint} if checkpoint else {}
            output = super().train(checkpoint, *args, **kwargs) if args else super().train(**given, **kwargs)
        except BaseException:
            if self.dpwa:
                self.dpwa.close()
            raise
        if self.dpwa is None:
            raise RuntimeError(f"{type(self).__name__}.train() has a loop of its own, so it has trained without the other workers. Add "
                               "dpwa.join() to that loop, and remove any call to prepare_trainer().")
        self.dpwa.finish()
        return output

    def hyperparameter_search(self, *args: Any, **kwargs: Any) -> Any:
        if self._info.world_size > 1:
            raise RuntimeError("hyperparameter_search is not supported with several workers, because each would choose different "
                               "hyperparameters and average its trial with the others. Start one run for each trial instead, or search "
                               "with a single worker.")
        return super().hyperparameter_search(*args, **kwargs)

    def get_train_dataloader(self) -> Any:
        # A callback may ask for another loader while the Trainer reads the first.
        is_for_training, self._is_setting_up = self._is_setting_up, False
        loader = super().get_train_dataloader()
        if not is_for_training:
            return loader
        seed = self.args.seed if self.args.data_seed is None else self.args.data_seed
        self._loader = divide(loader, self._info, divide_data=self._divide_data, seed=seed)
        return self._loader

    def set_initial_training_values(self, args: Any, dataloader: Any, *arguments: Any, **options: Any) -> Any:
        epochs, self._steps_per_epoch, *others = super().set_initial_training_values(args, dataloader, *arguments, **options)
        self._passes = Passes(sys.maxsize)
        self._passes.epochs = epochs if length_of(dataloader) else None
        return (self._passes, self._steps_per_epoch, *others)

    def get_total_train_batch_size(self, *args: Any, **kwargs: Any) -> int:
        return super().get_total_train_batch_size(*args, **kwargs) * self._info.world_size

    def training_step(self, model: Any, inputs: Any, *args: Any, **kwargs: Any) -> Any:
        self.dpwa._feed.consume()
        self.dpwa._comparison.batches.observe(inputs)
        loss = super().training_step(model, inputs, *args, **kwargs)
        self.dpwa.loss = self.dpwa.loss + loss
        return loss

    def save_model(self, output_dir: str | None = None, _internal_call: bool = False) -> None:
        save = functools.partial(super().save_model, _internal_call=True)
        if _internal_call or not (self.dpwa and self.dpwa.done):
            if self._is_main_worker():
                super().save_model(output_dir, _internal_call)
        elif self.dpwa._merge().save(output_dir or self.args.output_dir, save, all_ranks=self.is_fsdp_enabled) and self.args.push_to_hub:
            self.push_to_hub(commit_message="Model save", revision=self.args.hub_revision)

    def _is_main_worker(self) -> bool:
        return self._info.rank == 0 if self.dpwa is None else self.dpwa.is_main_worker

    def _inner_training_loop(self, *args: Any, **kwargs: Any) -> Any:
        if self.dpwa:
            self.dpwa.close()  # left by an earlier train(), or by a retry of auto_find_batch_size
        self.dpwa, self._is_setting_up, self._has_final_checkpoint = None, True, False
        # Before transformers 4.57, the Trainer reads ignore_data_skip before RunEvents can set it.
        module: Any = sys.modules[Trainer.__module__]
        skip = module.skip_first_batches
        module.skip_first_batches = lambda loader, *count: loader if self.args.ignore_data_skip else skip(loader, *count)
        try:
            return super()._inner_training_loop(*args, **kwargs)
        finally:
            module.skip_first_batches = skip

    def _load_rng_state(self, checkpoint: str | None) -> None:
        # Restoring it would give all workers the random numbers of the worker that wrote the checkpoint.
        if self._info.world_size == 1:
            super()._load_rng_state(checkpoint)

    def _save_optimizer_and_scheduler(self, output_dir: str) -> None:
        super()._save_optimizer_and_scheduler(output_dir)
        if self.is_fsdp_enabled and self.is_world_process_zero():
            Path(output_dir, RUN).write_text(self.dpwa._resumption.state(), "utf-8")

    def _load_optimizer_and_scheduler(self, checkpoint: str | None) -> None:
        super()._load_optimizer_and_scheduler(checkpoint)
        if checkpoint and Path(checkpoint, RUN).exists():
            self.optimizer.param_groups[0]["dpwa"] = Path(checkpoint, RUN).read_text("utf-8")

    def _maybe_log_save_evaluate(self, tr_loss: Any, *args: Any, **kwargs: Any) -> None:
        # The Trainer divides this sum by the steps since its last log. At the end, it adds it to the mean of the whole training.
        steps = int(self.state.global_step) - int(self._globalstep_last_logged)
        if steps > 0 and (self.control.should_log or self.control.should_training_stop) and self._info.world_size > 1:
            loss = self.callback_handler.take_loss()
            if math.isfinite(loss):
                tr_loss.fill_(loss * steps)
        super()._maybe_log_save_evaluate(tr_loss, *args, **kwargs)
        is_after_epoch, self._is_after_epoch = self._is_after_epoch, False
        if is_after_epoch and self.control.should_training_stop:
            self._end_run()

    def _determine_best_metric(self, *args: Any, **kwargs: Any) -> bool:
        self._take_over_folder()
        with self._common_step():
            return super()._determine_best_metric(*args, **kwargs)

    def _save_checkpoint(self, model: Any, trial: Any, *args: Any, **kwargs: Any) -> None:
        self._take_over_folder()
        if self._is_main_worker() and not self._has_final_checkpoint:
            self._island.lead("write a checkpoint", lambda: move_aside(self._earlier.checkpoints))
            self._has_final_checkpoint = self.dpwa.done and self._info.world_size > 1
            with self._common_step():
                super()._save_checkpoint(model, trial, *args, **kwargs)

    def _take_over_folder(self) -> None:
        is_main = self._is_main_worker()
        if is_main and not self._has_written_last:
            self._adopt_best()
        self._has_written_last = is_main

    def _adopt_best(self) -> None:
        folder = str(self.args.output_dir)
        for name, value in self._island.lead("find the best checkpoint", lambda: best_so_far(folder, self._earlier.checkpoints)).items():
            setattr(self.state, name, value)

    @contextlib.contextmanager
    def _common_step(self) -> Iterator[None]:
        """Gives a checkpoint a higher number than all earlier ones, which the global step may lack after a resume with more workers."""
        own = self.state.global_step
        if self._info.world_size > 1:
            folder, earlier = str(self.args.output_dir), self._earlier.checkpoints
            self.state.global_step = self._island.lead("number a checkpoint", lambda: next_step(folder, earlier, int(own)))
        try:
            yield
        finally:
            self.state.global_step = own

    def _end_run(self) -> None:
        """Merges the models if the Trainer has stopped early, and makes the result the last checkpoint."""
        self.dpwa.stop("its Trainer stopped early")
        result = self.dpwa._merge()

        def save() -> None:
            if self.args.save_strategy in ("steps", "epoch"):
                self._save_checkpoint(self.model, None)

        if self._info.world_size > 1 and (self.args.save_strategy != "no" or self.args.load_best_model_at_end):
            if result._save_in_place("the last checkpoint", save, all_ranks=True) is None and self.args.load_best_model_at_end:
                self._adopt_best()
