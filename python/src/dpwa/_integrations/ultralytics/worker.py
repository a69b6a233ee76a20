"""The overrides of a YOLO trainer's methods, in the order in which it calls them."""

from __future__ import annotations

import contextlib
import copy
import math
from typing import Any

from ultralytics.engine.trainer import BaseTrainer
from ultralytics.nn.tasks import load_checkpoint
from ultralytics.utils.torch_utils import unwrap_model

from ..._data import Feed, steps_per_epoch
from ..._data.position import TOLERANCE
from ..._frameworks import require_members
from ..._native import received
from ..._native.log import LOGGER
from ..._patches.members import replaced
from ..._process import identity, nesting, program
from ..._training.resumption import KEY
from .. import evaluations, trial
from ..history import History, HistoryPart
from ..overrides import Function
from ..session import LoopEnd, Session
from . import arguments, console, epochs, internals
from .callbacks import Callbacks
from .folder import RunFolder
from .results import Results
from .steps import Steps

# The events that report the results of an epoch, which a skipped one does not have.
RESULT_EVENTS = ("on_model_save", "on_fit_epoch_end")


class YoloWorker:
    """The state that Dpwa adds to a trainer. Each override receives the trainer's own method."""

    # Set in the trainer's constructor.
    _folder: RunFolder
    # Set when the worker joins the run.
    _loader: epochs.EpochLoader
    _steps: Steps
    _history: History
    _patience: float
    _first_epoch: int
    _owes_trial_validation: bool

    def __init__(self, trainer: BaseTrainer) -> None:
        require_members(trainer)
        self._trainer = trainer
        self._session = Session()
        self._session.is_unchanged_program = True
        self._callbacks = Callbacks(trainer, self._session.is_main)
        # Each machine shows once how it prepares the training.
        console.set_role(self._session.is_main or identity.is_first_on_machine())
        self._results = Results()
        #: Undoes the patches that last as long as a training.
        self._patches = contextlib.ExitStack()
        #: Restores the program's ``warmup_epochs``; see :meth:`_hide_warmup`.
        self._hidden_warmup = contextlib.ExitStack()

    def overrides(self) -> dict[str, Function]:
        return {
            "check_resume": self.check_resume,
            "train": self.train,
            "build_optimizer": self.build_optimizer,
            "run_callbacks": self.run_callbacks,
            "optimizer_step": self.optimizer_step,
            "validate": self.validate,
            internals.NAN_RECOVERY: self.handle_nan_recovery,
            "save_metrics": self.save_metrics,
            "save_model": self.save_model,
            "final_eval": self.final_eval,
        }

    # Before the training.

    def check_resume(self, original: Function, *args: Any, **kwargs: Any) -> None:
        """Runs in the constructor. A resume replaces the arguments, so they are final only now."""
        original(*args, **kwargs)
        arguments.require_supported(self._trainer.args)
        self._folder = RunFolder(self._trainer, starts_run=self._session.is_main)

    def train(self, original: Function) -> None:
        if self._trainer.world_size > 1:
            arguments.refuse(arguments.ONE_GPU_EACH)
        if nesting.is_nested(self._trainer):
            arguments.refuse(
                "This YOLO trainer was created before another trainer began, and runs inside it. "
                "To let it train locally, create it there too, as model.train() does."
            )
        program.at_abrupt_exit.callback(self._folder.remove_private)
        try:
            with nesting.executing(self._trainer), self._patches, self._hidden_warmup:
                original()
        except BaseException as error:
            self._session.abort(error)
            raise
        self._finish()

    def build_optimizer(self, original: Function, *args: Any, **kwargs: Any) -> object:
        """YOLO calls it again if it runs out of memory, and then plans another warm-up."""
        if self._session.last_training is not None:
            self._hide_warmup()
        return original(*args, **kwargs)

    def _hide_warmup(self) -> None:
        """Turns YOLO's own warm-up off, because ``steps`` follows the run instead.

        Trick: YOLO reads ``warmup_epochs`` between two events. It is 0 only until the second, so
        that callbacks and checkpoints have the program's value.
        """
        self._hidden_warmup.enter_context(replaced(self._trainer.args, "warmup_epochs", 0))

    def run_callbacks(self, original: Function, event: str) -> None:
        self._hidden_warmup.close()
        if event == "on_train_epoch_end":
            self._trainer.start_epoch = self._first_epoch
            self._steps.end_epoch()
            self._update_role()
        if event in RESULT_EVENTS and self._loader.skips_epoch:
            return

        self._callbacks.run(original, event)

        if event == "on_pretrain_routine_end":
            self._hide_warmup()
        elif event == "on_train_start":
            self._begin(original)
        elif event == "on_train_epoch_start":
            self._begin_epoch()
        elif event == "on_train_batch_start":
            self._steps.begin_batch()
        elif event == "on_train_batch_end" and self._owes_trial_validation:
            self._validate_for_trial()
        elif event == "on_fit_epoch_end" and not self._session.training.done:
            self._history.publish()

    def _begin(self, run_callbacks: Function) -> None:
        trainer = self._trainer
        self._patience = trainer.stopper.patience
        # YOLO always validates the last epoch, and then once more the best model.
        validations = 1 + (trainer.epochs if trainer.args.val else 1)
        self._owes_trial_validation = trial.plan_evaluations(lambda: validations)
        resumed_epoch = trainer.start_epoch
        self._join(resumed_epoch)
        run_epoch = min(self._session.training.epoch, trainer.epochs - 1)
        self._first_epoch = max(resumed_epoch, run_epoch)
        epochs.start_at(trainer, self._first_epoch)
        # A callback may change the training from a certain epoch on, such as by unfreezing layers.
        for epoch in range(resumed_epoch, run_epoch):
            trainer.epoch = epoch
            self._callbacks.run(run_callbacks, "on_train_epoch_start")
        self._update_role()

    def _join(self, resumed_epoch: int = 0) -> None:
        trainer = self._trainer
        session = self._session
        whole = epochs.plain_loader(trainer.train_loader)
        divided = session.divide(whole, trainer.args.seed)
        is_resumed = KEY in trainer.optimizer.param_groups[0]
        split = session.split(
            trainer.accumulate, divided, trainer.optimizer if is_resumed else None
        )
        epoch_steps = steps_per_epoch(divided, trainer.accumulate)
        assert epoch_steps is not None
        feed = Feed(
            divided,
            epochs=trainer.epochs,
            accumulation=trainer.accumulate,
            is_own=session.has_own_data,
            steps_per_epoch=epoch_steps,
            whole=whole,
            split=split,
        )
        training = session.create_training(
            trainer.model,
            trainer.optimizer,
            trainer.epochs * epoch_steps,
            feed,
            steps_done=resumed_epoch * epoch_steps,
            ema=trainer.ema.ema,
            # A later stage may freeze layers of a best.pt, of which each machine has its own.
            include_frozen=True,
        )
        # Every worker keeps its own files, so nothing is lost if the role stays with a main process
        # that is only busy. It should, because each move would open another run in the trackers.
        session.begin(resumed_step=0, has_tracker=True)

        self._steps = Steps(trainer, training, len(divided), self._patches)
        self._patches.enter_context(console.whole_epoch_bars())
        self._loader = epochs.EpochLoader(trainer, session)
        trainer.train_loader = self._loader
        stopping = HistoryPart("Early stopping", self._export_stopping, self._import_stopping)
        self._history = History(training, [self._results.history_part(), stopping])
        self._history.load()

    def _export_stopping(self) -> list[float]:
        stopper = self._trainer.stopper
        return [float(stopper.best_fitness), stopper.best_epoch]

    def _import_stopping(self, state: object) -> None:
        stopper = self._trainer.stopper
        fitness, epoch = received.fields(state, received.number, received.count)
        stopper.best_fitness = fitness
        stopper.best_epoch = epoch

    # The training.

    def _begin_epoch(self) -> None:
        """Lets YOLO retry with half the batch if it runs out of memory in this epoch.

        Trick: it does so only in its ``start_epoch``, of which a worker may have had a single
        batch. So during each epoch, that is the current one.
        """
        self._rejoin_if_rebuilt()
        self._trainer.start_epoch = self._trainer.epoch

    def _rejoin_if_rebuilt(self) -> None:
        """Continues with a new optimizer or loader, as after YOLO has run out of memory."""
        trainer = self._trainer
        previous = self._session.core
        has_same_optimizer = trainer.optimizer is previous.recipe.optimizers[0]
        if has_same_optimizer and trainer.train_loader is self._loader:
            return
        if trainer.train_loader is self._loader:
            trainer.train_loader = previous.feed.whole
        state = previous.resumption.state()
        previous.close()
        self._patches.close()
        trainer.optimizer.param_groups[0][KEY] = state
        self._join()
        epochs.close_mosaic_if_past(trainer, trainer.epoch)
        self._update_role()

    def optimizer_step(self, original: Function) -> None:
        self._steps.end_batch(original)

    def _update_role(self) -> None:
        """Follows the role of the main process, which alone decides on early stopping."""
        trainer = self._trainer
        is_main = self._session.is_main
        if is_main:
            self._folder.enter(self._session.training)
            trainer.stopper.patience = self._patience
        else:
            self._folder.leave()
            trainer.stopper.patience = math.inf
        self._callbacks.set_role(is_main)
        console.set_role(is_main)

    def validate(self, original: Function) -> object:
        """Validates a copy of the moving average.

        On a GPU, YOLO converts it to float16 and back in inference mode. That would leave tensors
        to which the final merge cannot write.
        """
        if self._loader.skips_epoch:
            return self._trainer.metrics, None
        average = self._trainer.ema
        training = self._session.training
        with replaced(average, "ema", copy.deepcopy(average.ema)), evaluations.evaluating(training):
            metrics, fitness = original()
        evaluations.report(training, int(training.clock + TOLERANCE), metrics or {})
        return metrics, fitness

    def _validate_for_trial(self) -> None:
        self._owes_trial_validation = False
        with replaced(self._trainer.validator, "run_callbacks", lambda event: None):
            self._trainer.validate()

    def handle_nan_recovery(self, original: Function, epoch: int) -> bool:
        """Never reloads last.pt, because the engine has already restored a model with a NaN."""
        return False

    def save_metrics(self, original: Function, *args: Any, **kwargs: Any) -> None:
        if self._loader.skips_epoch:
            return
        trainer = self._trainer
        epoch = trainer.epoch + 1
        # A worker that has joined a finished run has no training loss for a row that may exist.
        if self._session.training.steps_taken or not self._results.has_row(trainer.csv, epoch):
            original(*args, **kwargs)
        self._results.complete(trainer.csv, epoch)

    def save_model(self, original: Function) -> object:
        if self._loader.skips_epoch:
            return None
        return self._folder.save_checkpoints(original)

    # The end.

    def final_eval(self, original: Function) -> None:
        """Ends the run if this worker has stopped it. Only the saver goes on; see ``standby``."""
        trainer = self._trainer
        # YOLO cannot resume after any kind of stop, so the run is complete.
        self._session.end(save=lambda: None, cause=LoopEnd.EARLY_STOPPING)
        self._update_role()
        self._results.complete(trainer.csv, trainer.epoch + 1)
        if self._session.is_main:
            self._warn_if_best_is_elsewhere()
        original()

    def _warn_if_best_is_elsewhere(self) -> None:
        stopper = self._trainer.stopper
        own_fitness = self._trainer.best_fitness or 0
        if stopper.best_fitness > own_fitness:
            LOGGER.warning(
                "The best epoch was %d, with a fitness of %.3f, but this worker has joined later. "
                "Its best.pt has %.3f. The better one is on the disk of the earlier main process. "
                "To keep it in such a case, give all machines a shared folder as project=.",
                stopper.best_epoch,
                stopper.best_fitness,
                own_fitness,
            )

    def _finish(self) -> None:
        """Confirms the run folder as the saved model, or gives a follower one of its own."""
        trainer = self._trainer
        session = self._session
        if session.is_main:
            self._load_best()
            self._folder.update_marker(is_final=True)
            session.finish()
            merge = session.core.merge().core
            merge.save_in_place("the run folder", lambda: str(trainer.save_dir), all_ranks=True)
        else:
            self._folder.follow(session.training)
            session.finish()
        self._folder.remove_private()

    def _load_best(self) -> None:
        """Makes best.pt the model that a relay keeps, because the program goes on with it too."""
        trainer = self._trainer
        if trainer.best.exists():
            best, _ = load_checkpoint(trainer.best)
            unwrap_model(trainer.model).load_state_dict(best.state_dict())
            # Under 'dpwa pull', YOLO writes its files from the moving average.
            trainer.ema.ema.load_state_dict(best.state_dict())
