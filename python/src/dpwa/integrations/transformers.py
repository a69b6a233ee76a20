"""Turns a Hugging Face ``Trainer`` into a worker."""
from __future__ import annotations

import contextlib
import functools
import math
import os
import sys
from pathlib import Path
from typing import Any, TypeVar

from transformers import Trainer

from .._patches import versions
from .._patches.members import replaced, wrapped
from .._process import identity
from ..data import length_of
from ..islands._group import current_island
from .counters import in_step
from .session import Session
from .trainer_checkpoints import RUN, choose_checkpoint
from .trainer_events import Passes, RunEvents

T = TypeVar("T", bound=Trainer)


def prepare_trainer(trainer: T, **options: Any) -> T:
    """Turns a Hugging Face ``Trainer`` into a worker.

    Call :func:`dpwa.init` first, before you create the model and the ``TrainingArguments``. The arguments mean the same
    as in one process: each epoch is sharded among the workers, and ``max_steps`` counts the steps of all workers together.
    Steps, epochs, the logged loss and the token count are those of the whole run.
    One worker writes to ``output_dir`` and pushes to the Hub. After ``train()``, it has the merged model,
    which is also saved as the last checkpoint.

    Once training has started, ``trainer.dpwa`` is the underlying :class:`dpwa.Training`. In an island, the Trainer
    keeps using DDP or FSDP2 between its ranks.

    Args:
        trainer (Trainer): An instance of ``transformers.Trainer`` or of a subclass. It is modified in place.
        **options: ``ddp_ranks``, ``divide_data``, ``scale_lr``, ``ema``, ``include``, ``exclude``, ``include_frozen``, ``method``,
            ``name`` and ``config_file``, as for :func:`dpwa.join`. The default of ``ddp_ranks`` is 1, or the size of the island.
            ``divide_accumulation=False`` keeps the whole gradient accumulation on each worker, and ``True`` divides it even with
            ``scale_lr=False``; see docs/concepts/recipes.md.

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
    versions.require("transformers", trainer, [name for name, member in vars(_Worker).items() if callable(member) and name[0] == "_"])
    trainer._session = Session(**options)

    # A callback alone can neither divide the data nor add epochs.
    if not isinstance(trainer, _Worker):
        trainer.__class__ = type(type(trainer).__name__, (_Worker, type(trainer)), {})
        handler = trainer.callback_handler
        handler.__class__, handler.trainer = type(type(handler).__name__, (RunEvents, type(handler)), {}), trainer
    trainer.state.is_world_process_zero = trainer.is_world_process_zero()
    os.makedirs(trainer.args.output_dir, exist_ok=True)
    return trainer


class _Worker(Trainer):
    """Overrides the Trainer methods that behave differently in a worker."""

    dpwa: Any = None
    _dpwa_checkpoint: str | None = None
    _is_setting_up = _is_after_epoch = _has_final_checkpoint = False

    def is_world_process_zero(self) -> bool:
        return self._session.is_main and current_island().rank == 0

    def is_local_process_zero(self) -> bool:
        return identity.is_local_main_process()

    def train(self, resume_from_checkpoint: Any = None, *args: Any, **kwargs: Any) -> Any:
        # Only rank 0 chooses: another worker may be writing to the directory, so the ranks could see different
        # contents.
        folder = str(self.args.output_dir)
        checkpoint = current_island().lead("choose a checkpoint", lambda: choose_checkpoint(resume_from_checkpoint, folder))
        self._dpwa_checkpoint = checkpoint
        try:
            # A subclass may accept only keywords, or no arguments.
            given = {"resume_from_checkpoint": checkpoint} if checkpoint else {}
            output = super().train(checkpoint, *args, **kwargs) if args else super().train(**given, **kwargs)
        except BaseException as error:
            self._session.abort(error)
            raise
        if self.dpwa is None:
            raise RuntimeError(f"{type(self).__name__}.train() has a loop of its own, so it has trained without the other workers. Add "
                               "dpwa.join() to that loop, and remove any call to prepare_trainer().")
        self._session.finish()
        return output

    def hyperparameter_search(self, *args: Any, **kwargs: Any) -> Any:
        if self._session.has_peers:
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
        self._loader = self._session.divide(loader, self.args.seed if self.args.data_seed is None else self.args.data_seed)
        return self._loader

    def set_initial_training_values(self, args: Any, dataloader: Any, *arguments: Any, **options: Any) -> Any:
        epochs, self._steps_per_epoch, *others = super().set_initial_training_values(args, dataloader, *arguments, **options)
        self._passes = Passes(sys.maxsize)
        self._passes.epochs = epochs if length_of(dataloader) else None
        return (self._passes, self._steps_per_epoch, *others)

    def get_total_train_batch_size(self, *args: Any, **kwargs: Any) -> int:
        return super().get_total_train_batch_size(*args, **kwargs) * math.ceil((self._session.ddp_ranks or 1) / current_island().size)

    def training_step(self, model: Any, inputs: Any, *args: Any, **kwargs: Any) -> Any:
        self.dpwa._feed.consume()
        self.dpwa._comparison.batches.observe(inputs)
        step = functools.partial(super().training_step, model, inputs, *args, **kwargs)
        divided = self.callback_handler.divided
        with replaced(self.state, "global_step", in_step(self.state.global_step, self.dpwa.steps_taken)):
            loss = divided.train(step) if divided else step()
        self.dpwa.loss = self.dpwa.loss + loss
        return loss

    def save_model(self, output_dir: str | None = None, _internal_call: bool = False) -> None:
        save = functools.partial(super().save_model, _internal_call=True)
        if _internal_call or not (self.dpwa and self.dpwa.done):
            if self._session.is_main:
                super().save_model(output_dir, _internal_call)
        elif self.dpwa._merge().save(output_dir or self.args.output_dir, save, all_ranks=self.is_fsdp_enabled) and self.args.push_to_hub:
            self.push_to_hub(commit_message="Model save", revision=self.args.hub_revision)

    def _inner_training_loop(self, *args: Any, **kwargs: Any) -> Any:
        if self.dpwa:
            self.dpwa.close()  # left by an earlier train(), or by a retry of auto_find_batch_size
        self.dpwa, self._is_setting_up, self._has_final_checkpoint = None, True, False
        # Before transformers 4.57, the Trainer reads ignore_data_skip before RunEvents can set it.
        with wrapped(sys.modules[Trainer.__module__], "skip_first_batches",
                     lambda skip, loader, *count: loader if self.args.ignore_data_skip else skip(loader, *count)), \
                contextlib.ExitStack() as self._patches:
            return super()._inner_training_loop(*args, **kwargs)

    def _load_rng_state(self, checkpoint: str | None) -> None:
        # Restoring it would give all workers the random numbers of the worker that wrote the checkpoint.
        if not self._session.has_peers:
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
        if steps > 0 and (self.control.should_log or self.control.should_training_stop) and self._session.shares_steps:
            loss = self.callback_handler.take_loss()
            if math.isfinite(loss):
                tr_loss.fill_(loss * steps)
        with self.callback_handler.own_accumulation():
            super()._maybe_log_save_evaluate(tr_loss, *args, **kwargs)
            self.callback_handler.publish_history()
            is_after_epoch, self._is_after_epoch = self._is_after_epoch, False
            if is_after_epoch and self.control.should_training_stop:
                self._writer.end()

    def _determine_best_metric(self, *args: Any, **kwargs: Any) -> bool:
        self._writer.claim()  # the role may have moved during the evaluation
        return super()._determine_best_metric(*args, **kwargs)

    def _save_checkpoint(self, *args: Any, **kwargs: Any) -> None:
        if not self._session.has_peers:
            super()._save_checkpoint(*args, **kwargs)
        elif not self._has_final_checkpoint and self._writer.claim():
            self._has_final_checkpoint = self.dpwa.done
            self._writer.write(functools.partial(super()._save_checkpoint, *args, **kwargs))
