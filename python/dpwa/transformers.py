"""Dpwa for the Trainer of Hugging Face's transformers, and its subclasses."""
from __future__ import annotations

import math
import os
from typing import Any, TypeVar

from transformers import Trainer, TrainerCallback
from transformers.integrations import get_reporting_integration_callbacks
from transformers.trainer_callback import ProgressCallback
from transformers.trainer_utils import get_last_checkpoint

from ._place import place
from ._sharing import Share, divide
from .training import Training, require_no_process_group

T = TypeVar("T", bound=Trainer)


def prepare_trainer(trainer: T, *, divide_data: bool = True, **options: Any) -> T:
    """Makes a Trainer a worker, and returns it. Call ``dpwa.init()`` first, before you create the model and the arguments.

    The arguments mean what they mean with DistributedDataParallel: epochs are divided among the workers, and ``max_steps`` is for each
    of them, on average. Each worker keeps its checkpoints in ``output_dir/workerN``. After ``train()``, all have the merged model, and
    ``save_model()`` saves it in one of them. ``trainer.dpwa`` is the :class:`dpwa.training.Training` once it has begun.

    :param divide_data: False if each worker has its own data. The learning rate then stays as it is.
    :param options: passed to :class:`dpwa.training.Training`, such as ``scale_lr``
    :raises RuntimeError: there is a process group, because ``dpwa.init()`` was not called in time
    """
    require_no_process_group()
    if isinstance(trainer, _Worker):
        return trainer

    # A callback alone can neither divide the data nor add epochs.
    trainer.__class__ = type(type(trainer).__name__, (_Worker, type(trainer)), {})
    trainer._become_worker(divide_data, {"scale_lr": divide_data, **options})
    return trainer


class _Worker(Trainer):
    """The methods of the Trainer that a worker changes."""

    dpwa: Training | None = None
    _share: Share | None = None

    def _become_worker(self, divide_data: bool, options: dict[str, Any]) -> None:
        self._place, self._divides_data = place(options.get("name"), options.get("config_file")), divide_data
        # Another Trainer may have used the same arguments.
        parent = os.path.dirname(self.args.output_dir)
        is_moved = self._place.count > 1 and self._place.folder(parent) == self.args.output_dir
        self._model_dir = parent if is_moved else self.args.output_dir
        self.args.output_dir = self._place.folder(self._model_dir)
        self.add_callback(_Callback(self, options))
        if self._place.index > 0:
            for reporter in get_reporting_integration_callbacks(self.args.report_to):
                self.remove_callback(reporter)

    def train(self, resume_from_checkpoint: Any = None, *args: Any, **kwargs: Any) -> Any:
        os.makedirs(self.args.output_dir, exist_ok=True)
        if resume_from_checkpoint is True:
            # A worker without a checkpoint continues from the model of a peer.
            resume_from_checkpoint = get_last_checkpoint(self.args.output_dir)
        try:
            return super().train(resume_from_checkpoint, *args, **kwargs)
        finally:
            if self.dpwa:
                self.dpwa.close()

    def get_train_dataloader(self) -> Any:
        loader = super().get_train_dataloader()
        seed = self.args.seed if self.args.data_seed is None else self.args.data_seed
        self._share = divide(loader, self._place, seed) if self._divides_data else None
        if self._share is not None:
            self.args.ignore_data_skip = True  # the share continues by itself, where the other workers are
        return loader

    def set_initial_training_values(self, *args: Any, **kwargs: Any) -> tuple[Any, ...]:
        # The clock ends the training, and a fast worker may do nearly all the work.
        epochs, *others = super().set_initial_training_values(*args, **kwargs)
        return (epochs * self._place.count + (self._place.count > 1), *others)

    def training_step(self, *args: Any, **kwargs: Any) -> Any:
        loss = super().training_step(*args, **kwargs)
        self.dpwa.loss = self.dpwa.loss + loss
        return loss

    def save_model(self, output_dir: str | None = None, _internal_call: bool = False) -> None:
        if _internal_call or not (self.dpwa and self.dpwa.done):
            super().save_model(output_dir, _internal_call)
        elif path := self.dpwa.finish().save_path(self._model_dir if output_dir in (None, self.args.output_dir) else output_dir):
            super().save_model(path, _internal_call)

    def _load_best_model(self) -> None:
        # After early stopping, the merge is still to come. It would average the best checkpoints.
        self.dpwa.finish()
        super()._load_best_model()


class _Callback(TrainerCallback):
    def __init__(self, trainer: _Worker, options: dict[str, Any]) -> None:
        self._trainer, self._options = trainer, options

    def on_train_begin(self, args: Any, state: Any, control: Any, **_: Any) -> None:
        trainer = self._trainer
        if trainer.dpwa:
            trainer.dpwa.close()  # auto_find_batch_size begins again
        trainer.dpwa = Training(trainer.model, trainer.optimizer, state.max_steps, **self._options)
        trainer.dpwa.follow(trainer.lr_scheduler)
        if trainer._share is not None:
            trainer._share.follow(trainer.dpwa, args.gradient_accumulation_steps)
        self._move_end(state, state.global_step)

    def on_step_begin(self, *_: Any, **__: Any) -> None:
        self._trainer.dpwa.loss = 0.0

    def on_optimizer_step(self, args: Any, state: Any, control: Any, **_: Any) -> None:
        # So the Trainer's last evaluation and last checkpoint are those of the merged model.
        self._move_end(state, state.global_step + 1)

    def on_train_end(self, *_: Any, **__: Any) -> None:
        self._trainer.dpwa.finish()

    def _move_end(self, state: Any, step: int) -> None:
        """``global_step`` counts this worker's own steps, and ``max_steps`` becomes the one at which it expects the end."""
        training = self._trainer.dpwa
        state.max_steps = step + (0 if training.done else max(1, math.floor(training.steps - training.clock)))
        for callback in self._trainer.callback_handler.callbacks:
            if isinstance(callback, ProgressCallback) and callback.training_bar is not None:
                callback.training_bar.total = state.max_steps
