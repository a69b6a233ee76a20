"""Dpwa for the Trainer of Hugging Face's transformers, and its subclasses."""
from __future__ import annotations

import math
import os
import sys
from typing import Any, TypeVar

from transformers import Trainer, TrainerCallback
from transformers.integrations import get_reporting_integration_callbacks
from transformers.trainer_callback import ProgressCallback
from transformers.trainer_utils import get_last_checkpoint

from ._feed import Feed
from ._place import place
from ._sharing import Share, divide
from .training import Training, require_no_process_group

T = TypeVar("T", bound=Trainer)

STOP_REASON = "its Trainer stopped early"


def prepare_trainer(trainer: T, *, divide_data: bool = True, **options: Any) -> T:
    """Makes a Trainer a worker, and returns it. Call ``dpwa.init()`` first, before you create the model and the arguments.

    The arguments mean what they mean with DistributedDataParallel: epochs are divided among the workers, and ``max_steps`` is for each
    of them, on average. Each worker keeps its checkpoints in ``output_dir/workerN``. After ``train()``, all have the merged model, and
    ``save_model()`` saves it in one of them. ``trainer.dpwa`` is the :class:`dpwa.training.Training` once it has begun.

    :param divide_data: False if each worker has its own data, of any size. The learning rate then stays as it is.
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
    _is_setting_up = False
    _loader: Any = None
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
            # A worker that is done stays until it has saved the model.
            if self.dpwa and not self.dpwa.done:
                self.dpwa.close()

    def get_train_dataloader(self) -> Any:
        loader = super().get_train_dataloader()
        seed = self.args.seed if self.args.data_seed is None else self.args.data_seed
        share = divide(loader, self._place, seed, is_own=not self._divides_data)
        # A callback may ask for another loader while the Trainer reads the first.
        if self._is_setting_up:
            self._loader, self._share, self._is_setting_up = loader, share, False
        return loader

    def _inner_training_loop(self, *args: Any, **kwargs: Any) -> Any:
        self._is_setting_up = True
        return super()._inner_training_loop(*args, **kwargs)

    def set_initial_training_values(self, *args: Any, **kwargs: Any) -> tuple[Any, ...]:
        # The ledger ends the training, and a fast worker may need any number of passes until then.
        self._epochs, *others = super().set_initial_training_values(*args, **kwargs)
        return (sys.maxsize, *others)

    def training_step(self, *args: Any, **kwargs: Any) -> Any:
        self.dpwa._feed.consume()
        loss = super().training_step(*args, **kwargs)
        self.dpwa.loss = self.dpwa.loss + loss
        return loss

    def save_model(self, output_dir: str | None = None, _internal_call: bool = False) -> None:
        if _internal_call or not (self.dpwa and self.dpwa.done):
            super().save_model(output_dir, _internal_call)
        else:
            save, path = super().save_model, self._model_dir if output_dir in (None, self.args.output_dir) else output_dir
            self.dpwa.finish()._save_in_place(path, lambda chosen: save(chosen, _internal_call))

    def _load_best_model(self) -> None:
        # After early stopping, the merge is still to come. It would average the best checkpoints.
        self.dpwa._end_early(STOP_REASON)
        super()._load_best_model()


class _Callback(TrainerCallback):
    def __init__(self, trainer: _Worker, options: dict[str, Any]) -> None:
        self._trainer, self._options = trainer, options

    def on_train_begin(self, args: Any, state: Any, control: Any, **_: Any) -> None:
        trainer = self._trainer
        if trainer.dpwa:
            trainer.dpwa.close()  # auto_find_batch_size begins again
        feed = Feed(trainer._loader, trainer._share, epochs=None if args.max_steps > 0 else args.num_train_epochs,
                    accumulation=args.gradient_accumulation_steps, is_own=not trainer._divides_data)
        feed.steps_done = state.global_step
        trainer.dpwa = Training(trainer.model, trainer.optimizer, state.max_steps, _feed=feed, **self._options)
        trainer.dpwa.follow(trainer.lr_scheduler)
        trainer.dpwa._begin()
        if feed.draws:
            args.ignore_data_skip = True  # the ledger says which samples are left
        state.num_train_epochs = trainer._epochs
        self._move_end(state, state.global_step)

    def on_epoch_begin(self, *_: Any, **__: Any) -> None:
        self._trainer.dpwa._feed.begin_pass()

    def on_step_begin(self, *_: Any, **__: Any) -> None:
        self._trainer.dpwa.loss = 0.0

    def on_optimizer_step(self, args: Any, state: Any, control: Any, **_: Any) -> None:
        # So the Trainer's last evaluation and last checkpoint are those of the merged model.
        self._move_end(state, state.global_step + 1)

    def on_train_end(self, *_: Any, **__: Any) -> None:
        self._trainer.dpwa._end_early(STOP_REASON)

    def _move_end(self, state: Any, step: int) -> None:
        """``global_step`` counts this worker's own steps, and ``max_steps`` becomes the one at which it expects the end."""
        training = self._trainer.dpwa
        state.max_steps = step + (0 if training.done else max(1, math.floor(training.steps - training.clock)))
        for callback in self._trainer.callback_handler.callbacks:
            if isinstance(callback, ProgressCallback) and callback.training_bar is not None:
                callback.training_bar.total = state.max_steps
