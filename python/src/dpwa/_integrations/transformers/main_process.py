"""Writes a Trainer's checkpoints in whichever worker is the main process at the time."""

from __future__ import annotations

import contextlib
import os
import shutil
from collections.abc import Iterator
from pathlib import Path
from typing import Callable, NamedTuple

from transformers import Trainer

from ..._native import received
from ..._native.log import LOGGER
from ..._patches.members import replaced
from ..._process import identity
from .. import standby
from ..files import add_salt, salt_of, stamp_of
from ..main_process import ABSENT_STAMP, MainProcessRole
from ..session import Session
from . import checkpoints, internals
from .callbacks import cause_of_stop


class CheckpointState(NamedTuple):
    """What the next main process must know to continue a Trainer's series of checkpoints."""

    #: The last part of ``output_dir``. It is only compared and shown.
    folder_name: str
    latest_step: int
    best_metric: float | None
    best_step: int | None
    #: The number in the name of ``best_model_checkpoint``.
    best_number: int | None


class TrainerMainProcess(MainProcessRole[CheckpointState]):
    """Keeps the numbers, the rotation and the best checkpoint right when the role moves."""

    def __init__(self, trainer: Trainer, session: Session, patches: contextlib.ExitStack) -> None:
        self._trainer = trainer
        #: :meth:`clean_up` closes it, or else the exception that ends the Trainer's loop.
        self._cleanup = patches.enter_context(contextlib.ExitStack())
        self._folder = Path(trainer.args.output_dir)
        #: The number of the run's latest checkpoint, whichever worker has written it.
        self._latest_step = int(trainer.state.global_step)
        self._resumed_step = self._latest_step
        self._resumed_best = self._best_path()
        #: These may be from an earlier run. The list is cleared once such ones have been moved.
        self._found_at_start = checkpoints.list_checkpoints(self._folder)
        self._is_folder_of_run = False
        self._has_final_checkpoint = False
        super().__init__(session)

    @property
    def _latest_checkpoint(self) -> Path:
        return self._folder / checkpoints.name_of(self._latest_step)

    # Writing checkpoints.

    def claim_checkpoint(self) -> bool:
        """Updates the role, and returns whether this worker may write the next checkpoint.

        Trick: the Trainer names a checkpoint after its step, and a worker with larger batches
        counts fewer steps than its predecessor. The step is therefore raised if the checkpoint
        would look older than the latest one, or would overwrite the best one.
        """
        has_role = self.update_role()
        if not has_role:
            return False
        state = self._trainer.state
        step = int(state.global_step)
        is_best = state.best_global_step is not None and int(state.best_global_step) == step
        would_overwrite_best = is_best and step == self._latest_step
        if step < self._latest_step or would_overwrite_best:
            state.global_step = self._latest_step + 1
        return True

    def save_checkpoint(self, save: Callable[[], None]) -> None:
        """Calls the Trainer's ``save`` in the main process, but only once for the final model."""
        if identity.is_acting_as_main():
            save()  # a follower's copy; see _write_copy
            return
        if self._has_final_checkpoint:
            return
        may_write = self.claim_checkpoint()
        if not may_write:
            return
        self._has_final_checkpoint = self._training.done
        self._training.core.before_checkpoint()
        args = self._trainer.args
        self._lead("write a checkpoint", self._move_earlier_run)
        self._latest_step = int(self._trainer.state.global_step)
        self.publish()  # in advance, because this worker may be lost right after the write

        # Trick: the Trainer's rotation is turned off. During a slow write, another worker may take
        # the role and write a new best checkpoint, which this Trainer would not know to keep.
        with replaced(args, "save_total_limit", None):
            save()
        self.publish(os.path.join(args.output_dir, checkpoints.name_of(self._latest_step)))
        if self._has_final_checkpoint:
            self.mirror_final_checkpoints()

        still_has_role = self.update_role()
        if still_has_role and (args.save_total_limit or 0) > 0:
            self._lead("delete old checkpoints", self._rotate)

    def add_salt_to(self, folder: str | None) -> None:
        """Adds the salt if a model was saved into the latest checkpoint.

        That happens before the checkpoint is complete, so its stamp never changes.
        """
        is_checkpoint = folder is not None and Path(folder) == self._latest_checkpoint
        if is_checkpoint and self._session.has_peers and self._trainer.is_world_process_zero():
            add_salt(self._latest_checkpoint)

    def _move_earlier_run(self) -> None:
        """Keeps an earlier run's checkpoints from being overwritten, rotated out or resumed."""
        earlier = [
            path
            for path in self._found_at_start
            if not self._belongs_to_run(path) and path.exists()
        ]
        self._found_at_start = []
        if earlier:
            checkpoints.move_aside(earlier, self._folder)

    def _rotate(self) -> None:
        # After a rollback, the command names the checkpoint that the run went back to. It must
        # stay, because a replacement for a lost worker runs the same command.
        loaded = self._training.core.resumption.loaded
        kept = loaded.checkpoint.path.resolve() if loaded and loaded.others else None
        found = checkpoints.list_checkpoints(self._folder)
        checkpoints.rotate(
            [path for path in found if path.resolve() != kept],
            limit=self._trainer.args.save_total_limit,
            latest_step=self._latest_step,
            best_name=Path(self._best_path()).name,
        )

    # The end of the training.

    def end(self) -> None:
        """Ends the run, and makes the final model the last checkpoint."""
        is_checkpoint_due = self._is_final_checkpoint_due()

        def save() -> None:
            if is_checkpoint_due:
                internals.save_checkpoint(self._trainer)

        self._session.end(save, cause_of_stop(self._trainer.callback_handler.callbacks))
        absent = self.report_absent_best()
        if absent:
            self._forget_best_checkpoint()
        if self._session.has_peers and self._trainer.args.save_total_limit == 1:
            self._cleanup.enter_context(self._keeping_only_best())

    def mirror_final_checkpoints(self) -> list[str]:
        if self._record.last not in self._record.final:
            return []
        path = os.path.join(self._trainer.args.output_dir, checkpoints.name_of(self._latest_step))
        self._mirror(path, self._record.last, self._write_copy, may_be_deleted=True)
        return [path]

    def _write_copy(self, temporary: str) -> None:
        """Writes a follower's copy of the last checkpoint, which the Trainer names by itself."""
        self._lead("write a checkpoint", self._move_earlier_run)
        trainer = self._trainer
        changes = (
            replaced(trainer.args, "output_dir", temporary),
            replaced(trainer.args, "push_to_hub", False),
            replaced(trainer.args, "save_total_limit", None),
            replaced(trainer.state, "global_step", self._latest_step),
            replaced(trainer.state, "best_global_step", None),  # or the best path would move there
        )
        with contextlib.ExitStack() as stack:
            for change in changes:
                stack.enter_context(change)
            internals.save_checkpoint(trainer)
        written = Path(temporary, checkpoints.name_of(self._latest_step))
        self._lead("finish the last checkpoint", lambda: checkpoints.move_up(written))

    def clean_up(self) -> None:
        """Deletes the checkpoints that the Trainer would have deleted before ``on_train_end``."""
        self._cleanup.close()

    @contextlib.contextmanager
    def _keeping_only_best(self) -> Iterator[None]:
        """Deletes all checkpoints of this run but the best one, once the Trainer has loaded that.

        Trick: the Trainer's own cleanup is turned off, because it deletes every folder whose name
        begins with ``checkpoint-``, and a peer can cause it by naming a best checkpoint.
        """
        args = self._trainer.args
        with replaced(args, "save_total_limit", None):
            yield
        best = self._best_path()
        if not (args.should_save and os.path.exists(best)):
            return
        for path in checkpoints.list_checkpoints(self._folder):
            if self._belongs_to_run(path) and path.resolve() != Path(best).resolve():
                shutil.rmtree(path, ignore_errors=True)

    def _is_final_checkpoint_due(self) -> bool:
        if self._trainer.args.save_strategy not in ("steps", "epoch"):
            return False
        return not self._lead("find the last checkpoint", self._was_saved_before_join)

    def _was_saved_before_join(self) -> bool:
        """Returns whether this worker has joined a finished run whose last checkpoint exists.

        It has no optimizer state then, so it must not overwrite that checkpoint.
        """
        if self._training.steps_taken or self._latest_step < self._session.step:
            return False
        return stamp_of(str(self._latest_checkpoint)) == self._inherited.last

    def _forget_best_checkpoint(self) -> None:
        """Keeps ``load_best_model_at_end`` from loading a missing or unrelated checkpoint."""
        self._trainer.state.best_model_checkpoint = None
        if self._session.is_main:
            self.publish()
        elif self._session.is_unchanged_program and self._trainer.args.load_best_model_at_end:
            standby.fail(
                self._training.core,
                "Without that checkpoint, this worker cannot follow the others into the next "
                "training.",
            )

    # The state that moves with the role.

    def best_paths(self) -> list[str]:
        return [self._best_path()]

    def _best_path(self) -> str:
        return self._trainer.state.best_model_checkpoint or ""

    def export_state(self) -> CheckpointState:
        best = Path(self._best_path())
        best_step = self._trainer.state.best_global_step
        return CheckpointState(
            folder_name=received.label(self._folder.name),
            latest_step=self._latest_step,
            best_metric=self._trainer.state.best_metric,
            best_step=None if best_step is None else int(best_step),
            best_number=checkpoints.step_of(best) if checkpoints.is_numbered(best) else None,
        )

    def decode_state(self, value: object) -> CheckpointState:
        metric = received.optional(received.number)
        step = received.optional(received.count)
        decoders = received.label, received.count, metric, step, step
        return CheckpointState(*received.fields(value, *decoders))

    def import_state(self, state: CheckpointState) -> None:
        # 'dpwa pull' is meant to write somewhere else.
        is_training = "DPWA_PULLED" not in os.environ
        if state.folder_name != self._folder.name and self._has_role and is_training:
            LOGGER.warning(
                "The checkpoints up to step %d are in a folder named %s, but this worker's "
                "output_dir is %s. To keep them in one place, give all workers the same name, "
                "without the time.",
                state.latest_step,
                state.folder_name,
                self._folder,
            )
        trainer = self._trainer
        self._latest_step = state.latest_step
        trainer.state.best_metric = state.best_metric
        trainer.state.best_global_step = state.best_step
        self._recognize_folder()
        trainer.state.best_model_checkpoint = self._locate_best(state)
        self._continue_saved_log()

    def _recognize_folder(self) -> None:
        """Finds out whether an earlier main process of the run has written to ``output_dir``.

        Its word is not enough, because the rotation would then delete the checkpoints of another
        run. It has to know the content of one of them, including its salt.
        """
        if self._is_folder_of_run:
            return
        stamps: set[int | None] = set()
        for record in (self._inherited, self._record):
            stamps |= {record.last, *(origin.stamp for origin in record.best)}
        stamps -= {None, ABSENT_STAMP}
        found = map(str, checkpoints.list_checkpoints(self._folder))
        self._is_folder_of_run = any(salt_of(path) and stamp_of(path) in stamps for path in found)

    def _belongs_to_run(self, path: str | Path) -> bool:
        checkpoint = Path(path)
        if checkpoint not in self._found_at_start:
            return True
        step = checkpoints.step_of(checkpoint)
        if step > self._latest_step:
            return False
        # The first main process may still be writing its first checkpoint.
        is_being_written = step == self._latest_step and checkpoints.is_being_written(checkpoint)
        return self._is_folder_of_run or step <= self._resumed_step or is_being_written

    def _locate_best(self, state: CheckpointState) -> str | None:
        """Returns the path of the best checkpoint, from the disk if the record may lack it."""
        number = state.best_number
        # If the latest checkpoint is the best, its worker may have been lost before it published
        # the number. The Trainer also forgets a path that has moved.
        may_be_outdated = state.best_step == state.latest_step or number is None
        if may_be_outdated and self._has_saved_best_metric(state):
            number = state.best_step
        if number is None:
            return None

        name = checkpoints.name_of(number)
        path = os.path.join(self._trainer.args.output_dir, name)
        # This worker may have resumed from another folder, which still has the best checkpoint.
        if Path(self._resumed_best).name == name and not os.path.exists(path):
            return self._resumed_best if os.path.exists(self._resumed_best) else path
        return path

    def _has_saved_best_metric(self, state: CheckpointState) -> bool:
        if not state.best_step or state.best_metric is None:
            return False
        saved = checkpoints.read_state(self._folder / checkpoints.name_of(state.best_step))
        return saved is not None and saved.get("best_metric") == state.best_metric

    def _continue_saved_log(self) -> None:
        """Takes the log up to the latest checkpoint from there, if this worker can read it."""
        if not self._belongs_to_run(self._latest_checkpoint):
            return
        saved = checkpoints.read_state(self._latest_checkpoint)
        if not saved:
            return
        state = self._trainer.state
        later = [entry for entry in state.log_history if entry["step"] > self._latest_step]
        state.log_history = saved["log_history"] + later
