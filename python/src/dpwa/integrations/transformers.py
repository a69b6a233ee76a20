"""Turns a Hugging Face ``Trainer`` into a worker."""
from __future__ import annotations

import functools
import math
import os
import sys
from collections.abc import Iterable
from pathlib import Path
from typing import Any, TypeVar

from transformers import Trainer

from .. import _standby, launch
from .._patches import patch_frameworks, versions
from .._patches.members import replaced, wrapped
from .._process import identity
from ..data import divide, length_of
from ..islands._group import current_island
from ..methods import OneWayMethod
from .counters import in_step
from .trainer_checkpoints import RUN, TrainerWriter, choose_checkpoint
from .trainer_events import Passes, RunEvents

T = TypeVar("T", bound=Trainer)

# The internal members of the Trainer that _Worker overrides, and the callback handler, which RunEvents extends.
OVERRIDDEN = ("set_initial_training_values", "_inner_training_loop", "_load_rng_state", "_save_optimizer_and_scheduler",
              "_load_optimizer_and_scheduler", "_maybe_log_save_evaluate", "_determine_best_metric", "_save_checkpoint",
              "callback_handler.on_pre_optimizer_step")


def prepare_trainer(trainer: T, *, ddp_ranks: int | None = None, divide_data: bool | None = None, scale_lr: bool | None = None,
                    ema: Any = None, include: Iterable[str] = (), exclude: Iterable[str] = (), include_frozen: bool = False,
                    method: str | OneWayMethod | None = None, name: str | None = None,
                    config_file: str | os.PathLike[str] | None = None) -> T:
    """Turns a Hugging Face ``Trainer`` into a worker.

    Call :func:`dpwa.init` first, before you create the model and the ``TrainingArguments``. The arguments mean the same
    as in one process: each epoch is sharded among the workers, and ``max_steps`` counts the steps of all workers together.
    Steps, epochs, the logged loss and the token count are those of the whole run.
    One worker writes to ``output_dir`` and pushes to the Hub. After ``train()``, all workers have the merged model,
    which is also saved as the last checkpoint.

    Once training has started, ``trainer.dpwa`` is the underlying :class:`dpwa.Training`. In an island, the Trainer
    keeps using DDP or FSDP2 between its ranks.

    See :func:`dpwa.join` for the keyword arguments.

    Args:
        trainer (Trainer): An instance of ``transformers.Trainer`` or of a subclass. It is modified in place.
        ddp_ranks: The number of DDP ranks for which ``max_steps``, the warmup and the intervals were written. Default: 1, or the
            size of the island.

    Returns:
        The same trainer.

    Raises:
        RuntimeError: If a process group exists that is not an island, which means that :func:`dpwa.init` was called too
            late, or if the installed version of transformers is not supported.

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
        patch_frameworks()

    # A callback alone can neither divide the data nor add epochs.
    if not isinstance(trainer, _Worker):
        trainer.__class__ = type(type(trainer).__name__, (_Worker, type(trainer)), {})
        handler = trainer.callback_handler
        handler.__class__, handler.trainer = type(type(handler).__name__, (RunEvents, type(handler)), {}), trainer
    trainer._info, trainer._divide_data, trainer._island, trainer._stands_by = info, divide_data, current_island(), False
    trainer._options = dict(ddp_ranks=trainer._island.size if ddp_ranks is None else ddp_ranks, scale_lr=scale_lr, ema=ema, include=include,
                            exclude=exclude, include_frozen=include_frozen, method=method, name=name, config_file=config_file)
    trainer.state.is_world_process_zero = trainer.is_world_process_zero()
    os.makedirs(trainer.args.output_dir, exist_ok=True)
    return trainer


class _Worker(Trainer):
    """Overrides the Trainer methods that behave differently in a worker."""

    dpwa: Any = None
    _writer: TrainerWriter
    _stands_by: bool  #: whether the program is unchanged, so that only the saver runs its rest
    _is_setting_up = _is_after_epoch = _has_final_checkpoint = _is_leaving = False

    def is_world_process_zero(self) -> bool:
        return identity.is_main_worker(self._info) and self._island.rank == 0

    def is_local_process_zero(self) -> bool:
        return identity.is_local_main_process()

    def train(self, resume_from_checkpoint: Any = None, *args: Any, **kwargs: Any) -> Any:
        # Only rank 0 chooses: another worker may be writing to the directory, so the ranks could see different
        # contents.
        folder = str(self.args.output_dir)
        checkpoint = self._island.lead("choose a checkpoint", lambda: choose_checkpoint(resume_from_checkpoint, folder))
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
        if self._stands_by:
            _standby.keep_final_model(self.dpwa)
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
        self._loader = divide(loader, self._info, divide_data=self._divide_data, seed=seed, ddp_ranks=self._options["ddp_ranks"])
        return self._loader

    def set_initial_training_values(self, args: Any, dataloader: Any, *arguments: Any, **options: Any) -> Any:
        epochs, self._steps_per_epoch, *others = super().set_initial_training_values(args, dataloader, *arguments, **options)
        self._passes = Passes(sys.maxsize)
        self._passes.epochs = epochs if length_of(dataloader) else None
        return (self._passes, self._steps_per_epoch, *others)

    def get_total_train_batch_size(self, *args: Any, **kwargs: Any) -> int:
        return super().get_total_train_batch_size(*args, **kwargs) * self._options["ddp_ranks"] // self._island.size

    def training_step(self, model: Any, inputs: Any, *args: Any, **kwargs: Any) -> Any:
        self.dpwa._feed.consume()
        self.dpwa._comparison.batches.observe(inputs)
        with replaced(self.state, "global_step", in_step(self.state.global_step, self.dpwa.steps_taken)):
            loss = super().training_step(model, inputs, *args, **kwargs)
        self.dpwa.loss = self.dpwa.loss + loss
        return loss

    def save_model(self, output_dir: str | None = None, _internal_call: bool = False) -> None:
        save = functools.partial(super().save_model, _internal_call=True)
        if _internal_call or not (self.dpwa and self.dpwa.done):
            if identity.is_main_worker(self._info):
                super().save_model(output_dir, _internal_call)
        elif self.dpwa._merge().save(output_dir or self.args.output_dir, save, all_ranks=self.is_fsdp_enabled) and self.args.push_to_hub:
            self.push_to_hub(commit_message="Model save", revision=self.args.hub_revision)

    def _inner_training_loop(self, *args: Any, **kwargs: Any) -> Any:
        if self.dpwa:
            self.dpwa.close()  # left by an earlier train(), or by a retry of auto_find_batch_size
        self.dpwa, self._is_setting_up, self._has_final_checkpoint = None, True, False
        # Before transformers 4.57, the Trainer reads ignore_data_skip before RunEvents can set it.
        with wrapped(sys.modules[Trainer.__module__], "skip_first_batches",
                     lambda skip, loader, *count: loader if self.args.ignore_data_skip else skip(loader, *count)):
            return super()._inner_training_loop(*args, **kwargs)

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
        self._writer.claim()  # the role may have moved during the evaluation
        return super()._determine_best_metric(*args, **kwargs)

    def _save_checkpoint(self, *args: Any, **kwargs: Any) -> None:
        if self._info.world_size == 1:
            super()._save_checkpoint(*args, **kwargs)
        elif not self._has_final_checkpoint and self._writer.claim():
            self._has_final_checkpoint = self.dpwa.done
            self._writer.write(functools.partial(super()._save_checkpoint, *args, **kwargs))

    def _stand_by(self) -> None:
        if self._stands_by:
            _standby.stand_by(self.dpwa)

    def _end_run(self) -> None:
        """Merges the models if the Trainer has stopped early, and makes the result the last checkpoint."""
        def save() -> None:
            if self.args.save_strategy in ("steps", "epoch") and self._info.world_size > 1:
                self._save_checkpoint(self.model, None)

        self._writer.end(save, is_stopped=True, is_leaving=self._is_leaving, stands_by=self._stands_by)
        if not self._writer.has_best():
            self.state.best_model_checkpoint = None
            if self.dpwa.is_main_worker:
                self._writer.publish()
            elif self._stands_by and self.args.load_best_model_at_end:
                sys.exit("Without that checkpoint, this worker cannot follow the others into the next training.")
