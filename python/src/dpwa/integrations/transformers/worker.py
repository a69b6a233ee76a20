"""The methods of a Hugging Face ``Trainer`` that behave differently in a worker, and the state that they share."""

from __future__ import annotations

import contextlib
import functools
import math
import sys
from pathlib import Path
from typing import Any

import torch
from transformers import Trainer, TrainingArguments

from ..._frameworks import Moment, require_members
from ..._native.engine import ConfigurationError
from ..._patches.members import replaced
from ..._process import identity
from ..._training.resumption import KEY, saved_data
from ..._worker.core import has_training_worker
from ...data import Feed, length_of, workers_per_step
from ...islands._group import current_island
from ..counters import in_step
from ..session import Session
from .checkpoints import RUN, TrainerWriter, choose_checkpoint, has_vanished
from .events import Passes, RunEvents
from .overrides import Function, Overrides

OWN_LOOP = (
    "{}.train() has a loop of its own, which trains without the other workers. Add dpwa.join() to that loop, and remove any call "
    "to prepare_trainer(). Under dpwa run, also set DPWA_AUTO=0."
)


class TrainerWorker:
    """Everything that Dpwa adds to a Trainer. It keeps no state in the Trainer itself, whose subclasses may use any name.

    A callback alone could neither divide the data nor add epochs. Each override receives the Trainer's own method as ``original``.
    """

    session: Session

    # The state of one training loop.
    patches: contextlib.ExitStack
    writer: TrainerWriter
    steps_per_epoch: int
    loader: object = None
    passes: Passes | None = None
    checkpoint: str | None = None
    is_after_epoch = False
    _is_setting_up = False
    _has_final_checkpoint = False

    def __init__(self, trainer: Trainer) -> None:
        self.trainer = trainer
        self._is_in_train = False
        self._overrides = Overrides(
            trainer,
            reentrant={"train"},
            functions={
                "is_world_process_zero": self.is_world_process_zero,
                "is_local_process_zero": self.is_local_process_zero,
                "train": self.train,
                "hyperparameter_search": self.hyperparameter_search,
                "_inner_training_loop": self.inner_training_loop,
                "get_train_dataloader": self.get_train_dataloader,
                "set_initial_training_values": self.set_initial_training_values,
                "get_total_train_batch_size": self.get_total_train_batch_size,
                "_load_optimizer_and_scheduler": self.load_optimizer_and_scheduler,
                "_load_rng_state": self.load_rng_state,
                "training_step": self.training_step,
                "_maybe_log_save_evaluate": self.maybe_log_save_evaluate,
                "_determine_best_metric": self.determine_best_metric,
                "_save_checkpoint": self.save_checkpoint,
                "_save_optimizer_and_scheduler": self.save_optimizer_and_scheduler,
                "save_model": self.save_model,
            },
        )
        trainer.dpwa = None

    def install(self) -> None:
        """Takes over the Trainer's methods and its callback handler, and again if the program has replaced either since."""
        self._overrides.install()
        handler = self.trainer.callback_handler
        if not isinstance(handler, RunEvents):
            handler.__class__ = type(type(handler).__name__, (RunEvents, type(handler)), {})
        handler.worker = self

    def describe_feed(self) -> dict[str, Any]:
        """Returns the arguments of the :class:`Feed`."""
        args = self.trainer.args
        return {
            "loader": self.loader,
            "epochs": None if args.max_steps > 0 else args.num_train_epochs,
            "steps_per_epoch": length_of(self.loader) and self.steps_per_epoch,
            "accumulation": args.gradient_accumulation_steps,
        }

    def require_known_loop(self) -> Passes:
        """A rewritten loop must ask the Trainer for its loader and its length, or Dpwa cannot divide the work."""
        if self.loader is None or self.passes is None:
            raise self._own_loop_error()
        return self.passes

    def has_lost_checkpoint(self) -> bool:
        """Returns whether the checkpoint to resume from is gone. All ranks of an island must call it."""
        checkpoint = self.checkpoint
        return checkpoint is not None and current_island().lead(
            "look for the checkpoint", lambda: has_vanished(checkpoint)
        )

    def _own_loop_error(self) -> ConfigurationError:
        return ConfigurationError(OWN_LOOP.format(type(self.trainer).__name__))

    # The overrides, in the order in which a training reaches them.

    def is_world_process_zero(self, original: Function) -> bool:
        return self.session.is_main and current_island().rank == 0

    def is_local_process_zero(self, original: Function) -> bool:
        return identity.is_local_main_process()

    def hyperparameter_search(self, original: Function, *args: object, **kwargs: object) -> object:
        if self.session.has_peers:
            raise RuntimeError(
                "hyperparameter_search is not supported with several workers, because each would choose different "
                "hyperparameters and average its trial with the others. Start one run for each trial instead, or search "
                "with a single worker."
            )
        return original(*args, **kwargs)

    def train(self, original: Function, *args: object, **kwargs: object) -> object:
        def train_from(checkpoint: str | None) -> object:
            """Passes it in the way that the program has, because a subclass may accept only keywords, or no arguments."""
            self.checkpoint = checkpoint
            if args:
                return original(checkpoint if wanted else wanted, *args[1:], **kwargs)
            if wanted:
                return original(**{**kwargs, "resume_from_checkpoint": checkpoint})
            return original(**kwargs)

        wanted = args[0] if args else kwargs.get("resume_from_checkpoint")
        # Only rank 0 chooses: another worker may be writing to the directory, so the ranks could see different contents.
        folder = str(self.trainer.args.output_dir)
        self.checkpoint = current_island().lead(
            "choose a checkpoint", lambda: choose_checkpoint(wanted, folder)
        )
        if self._is_in_train:
            return self._train_despite_rotation(
                train_from
            )  # from a wrapper of the program, which may have added a checkpoint

        self.install()
        self.session.vanished_checkpoint = None
        earlier = identity.current_training()
        try:
            with replaced(self, "_is_in_train", True):
                output = self._train_despite_rotation(train_from)
        except BaseException as error:
            self.session.abort(error)
            raise
        if self.trainer.dpwa is not None:
            self.session.finish()
        elif identity.current_training() is earlier:
            raise self._own_loop_error()
        return output

    def _train_despite_rotation(self, train_from: Function) -> object:
        """The main process may delete an old checkpoint before this worker loads it, or while it does."""
        checkpoint = self.checkpoint
        if not checkpoint or not self.session.has_peers:
            return train_from(checkpoint)
        if not self.has_lost_checkpoint():
            earlier = self.session.last_training
            try:
                return train_from(checkpoint)
            except Exception:
                # The other ranks of an island may have loaded it, and would not begin again.
                can_retry = self.session.last_training is earlier and current_island().size == 1
                if not (can_retry and has_vanished(checkpoint)):
                    raise
        self.session.vanished_checkpoint = checkpoint
        return train_from(None)

    def inner_training_loop(self, original: Function, *args: object, **kwargs: object) -> object:
        if self.trainer.dpwa:
            self.trainer.dpwa.close()  # left by an earlier train(), or by a retry of auto_find_batch_size
        self.trainer.dpwa = None
        self.install()
        self._is_setting_up = True
        self._has_final_checkpoint = False
        with contextlib.ExitStack() as self.patches:
            return original(*args, **kwargs)

    def get_train_dataloader(self, original: Function, *args: object, **kwargs: object) -> object:
        # A callback may ask for another loader while the Trainer reads the first.
        is_for_training = self._is_setting_up
        self._is_setting_up = False
        loader = original(*args, **kwargs)
        if not is_for_training:
            return loader
        seed = self.trainer.args.data_seed
        self.loader = self.session.divide(loader, self.trainer.args.seed if seed is None else seed)
        return self.loader

    def set_initial_training_values(
        self,
        original: Function,
        args: TrainingArguments,
        dataloader: object,
        *arguments: object,
        **options: object,
    ) -> tuple[object, ...]:
        epochs, self.steps_per_epoch, *others = original(args, dataloader, *arguments, **options)
        self.passes = Passes(sys.maxsize)
        self.passes.epochs = epochs if length_of(dataloader) else None
        return (self.passes, self.steps_per_epoch, *others)

    def get_total_train_batch_size(
        self, original: Function, *args: object, **kwargs: object
    ) -> int:
        return original(*args, **kwargs) * math.ceil(
            (self.session.ddp_ranks or 1) / current_island().size
        )

    def load_optimizer_and_scheduler(self, original: Function, checkpoint: str | None) -> None:
        original(checkpoint)
        if not checkpoint:
            return
        optimizer = self.trainer.optimizer
        if Path(checkpoint, RUN).exists():
            optimizer.param_groups[0][KEY] = Path(checkpoint, RUN).read_text("utf-8")

        # If the engine chooses the samples, it knows which remain. Before transformers 4.57, the loop reads this before any event.
        if self.passes is not None:
            feed = Feed(**self.describe_feed(), is_own=self.session.has_own_data)
            feed.workers_per_step = workers_per_step(self.session.ddp_ranks or 1)
            self.trainer.args.ignore_data_skip |= feed.will_draw(
                self.session.info.world_size, saved_data(optimizer), needs_position=True
            )

    def load_rng_state(self, original: Function, checkpoint: str | None) -> None:
        # Restoring it would give all workers the random numbers of the worker that wrote the checkpoint.
        if not self.session.has_peers:
            original(checkpoint)

    def training_step(
        self,
        original: Function,
        model: torch.nn.Module,
        inputs: object,
        *args: object,
        **kwargs: object,
    ) -> torch.Tensor:
        trainer = self.trainer
        training = trainer.dpwa
        step = functools.partial(original, model, inputs, *args, **kwargs)
        if training is None:
            if self._is_in_train and self.passes is None and not has_training_worker():
                raise self._own_loop_error()
            return step()  # a trial before the training, or a loop that has called dpwa.join()

        if training.steps_taken == 0:
            require_members(trainer, moment=Moment.FIRST_BATCH)
        training.core.feed.consume()
        training.core.observe_batch(inputs)
        divided = trainer.callback_handler.divided
        with replaced(
            trainer.state, "global_step", in_step(trainer.state.global_step, training.steps_taken)
        ):
            loss = divided.train(step) if divided else step()
        training.loss = training.loss + loss
        return loss

    def maybe_log_save_evaluate(
        self, original: Function, tr_loss: torch.Tensor, *args: object, **kwargs: object
    ) -> None:
        trainer = self.trainer
        events = trainer.callback_handler
        # The Trainer divides this sum by the steps since its last log. At the end, it adds it to the mean of the whole training.
        steps = int(trainer.state.global_step) - int(trainer._globalstep_last_logged)
        is_due = trainer.control.should_log or trainer.control.should_training_stop
        if steps > 0 and is_due and self.session.core.shares_steps:
            loss = events.take_loss()
            if math.isfinite(loss):
                tr_loss.fill_(loss * steps)

        with events.own_accumulation():
            original(tr_loss, *args, **kwargs)
            events.publish_history()
            is_after_epoch = self.is_after_epoch
            self.is_after_epoch = False
            if is_after_epoch and trainer.control.should_training_stop:
                self.writer.end()

    def determine_best_metric(self, original: Function, *args: object, **kwargs: object) -> bool:
        self.writer.claim()  # the role may have moved during the evaluation
        return original(*args, **kwargs)

    def save_checkpoint(self, original: Function, *args: object, **kwargs: object) -> None:
        if not self.session.has_peers:
            original(*args, **kwargs)
        elif not self._has_final_checkpoint and self.writer.claim():
            self._has_final_checkpoint = self.trainer.dpwa.done
            self.writer.write(functools.partial(original, *args, **kwargs))

    def save_optimizer_and_scheduler(self, original: Function, output_dir: str) -> None:
        original(output_dir)
        if self.trainer.is_fsdp_enabled and self.trainer.is_world_process_zero():
            Path(output_dir, RUN).write_text(self.trainer.dpwa.core.resumption.state(), "utf-8")

    def save_model(
        self,
        original: Function,
        output_dir: str | None = None,
        _internal_call: bool = False,
        **options: object,
    ) -> None:
        trainer = self.trainer
        is_final = trainer.dpwa is not None and trainer.dpwa.done
        if _internal_call or not is_final:
            if self.session.is_main:
                original(output_dir, _internal_call=_internal_call, **options)
            return

        save = functools.partial(original, _internal_call=True, **options)
        has_saved = trainer.dpwa.core.merge().save(
            output_dir or trainer.args.output_dir, save, all_ranks=trainer.is_fsdp_enabled
        )
        if has_saved and trainer.args.push_to_hub:
            trainer.push_to_hub(
                commit_message="Model save", revision=getattr(trainer.args, "hub_revision", None)
            )
