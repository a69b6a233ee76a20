"""The methods of a Trainer that behave differently in a worker.

They stand in the order in which a training reaches them. Each receives the state of the integration
as ``worker``, and the method that it overrides as ``original``. ``overrides`` has the mechanism.
"""

from __future__ import annotations

import contextlib
import functools
import math
import sys
from pathlib import Path
from typing import Any, Callable

import torch
from transformers import TrainingArguments

from ..._data import length_of, workers_per_step
from ..._frameworks import Moment, require_members
from ..._islands.group import current_island
from ..._patches.members import replaced
from ..._process import identity, nesting
from ..._training import resumption
from ..._worker.core import has_training_worker
from .. import evaluations, followers
from ..counters import in_step
from ..overrides import Function
from . import events, internals
from .checkpoints import RUN_STATE_FILE, TRAINER_STATE_FILE, choose_checkpoint, has_vanished
from .progress import Passes
from .worker import TrainerWorker


def install(worker: TrainerWorker) -> None:
    """Takes over the Trainer's methods and its callback handler.

    The program may replace either later, so this is repeated when a training begins.
    """
    worker.overrides.install()
    events.install(worker)


def is_world_process_zero(worker: TrainerWorker, original: Function) -> bool:
    return worker.session.is_main and current_island().rank == 0


def is_local_process_zero(worker: TrainerWorker, original: Function) -> bool:
    return identity.is_local_main_process()


def hyperparameter_search(
    worker: TrainerWorker, original: Function, *args: Any, **kwargs: Any
) -> object:
    if worker.session.has_peers:
        raise RuntimeError(
            "hyperparameter_search is not supported with several workers, because each would "
            "choose different hyperparameters and average its trial with the others. Start one "
            "run for each trial instead, or search with a single worker."
        )
    return original(*args, **kwargs)


def evaluate(worker: TrainerWorker, original: Function, *args: Any, **kwargs: Any) -> object:
    """Stands for ``predict()`` too. The callbacks of both may train a probe."""
    training = worker.trainer.dpwa
    with nesting.executing(worker.trainer), evaluations.evaluating(training):
        result = original(*args, **kwargs)
    if training is not None and isinstance(result, dict):
        metrics = {name: value for name, value in result.items() if not _is_statistic(name)}
        evaluations.report(training, worker.session.step, metrics)
    return result


def _is_statistic(name: object) -> bool:
    """Returns whether a result of ``evaluate()`` says nothing about the model."""
    return str(name).endswith(("epoch", "runtime", "preparation_time", "per_second", "tokens_seen"))


def train(worker: TrainerWorker, original: Function, *args: Any, **kwargs: Any) -> object:
    """Trains in the run, or locally if the Trainer turns out to be nested in another one."""
    if not nesting.is_nested(worker.trainer):
        with nesting.executing(worker.trainer):
            return _train_in_run(worker, original, *args, **kwargs)

    if not worker.session.is_unchanged_program:
        raise nesting.nested_worker_error("prepare_trainer()")
    worker.overrides.remove()
    events.uninstall(worker)
    return original(*args, **kwargs)


def _train_in_run(worker: TrainerWorker, original: Function, *args: Any, **kwargs: Any) -> object:
    """Trains from a usable checkpoint, and leaves the run however the training ends."""
    requested = args[0] if args else kwargs.get("resume_from_checkpoint")

    def train_from(checkpoint: str | None) -> object:
        # A subclass's train() may accept only keywords, or no arguments at all. The checkpoint
        # therefore goes exactly where the program has put its request.
        worker.checkpoint = checkpoint
        if not requested:
            return original(*args, **kwargs)
        if args:
            return original(checkpoint, *args[1:], **kwargs)
        return original(**{**kwargs, "resume_from_checkpoint": checkpoint})

    # Another worker may be writing to the folder, so the ranks of an island could see different
    # checkpoints. Rank 0 chooses for all.
    folder = str(worker.trainer.args.output_dir)
    worker.checkpoint = current_island().lead(
        "choose a checkpoint", lambda: choose_checkpoint(requested, folder)
    )
    if worker.is_in_train:
        # The program has wrapped train(), and its wrapper may have added a request to resume. The
        # outer call does the rest.
        return _train_despite_rotation(worker, train_from)

    install(worker)
    worker.session.vanished_checkpoint = None
    training_before = identity.current_training()
    try:
        with replaced(worker, "is_in_train", True):
            output = _train_despite_rotation(worker, train_from)
    except BaseException as error:
        worker.session.abort(error)
        raise

    if worker.trainer.dpwa is not None:
        worker.session.finish()
    elif identity.current_training() is training_before:
        raise worker.own_loop_error()  # it has used neither the Trainer's loop nor dpwa.join()
    return output


def _train_despite_rotation(
    worker: TrainerWorker, train_from: Callable[[str | None], object]
) -> object:
    """Trains from the chosen checkpoint, or from the run's model if that checkpoint vanishes.

    The main process deletes old checkpoints, and may do so before or while this worker loads one.
    """
    session = worker.session
    checkpoint = worker.checkpoint
    if not checkpoint or not session.has_peers:
        return train_from(checkpoint)

    if not worker.has_lost_checkpoint():
        training_before = session.last_training
        try:
            return train_from(checkpoint)
        except Exception:
            was_loading = session.last_training is training_before
            # The other ranks of an island may have loaded it, and would not begin again.
            can_retry = was_loading and current_island().size == 1
            if not (can_retry and has_vanished(checkpoint)):
                raise

    session.vanished_checkpoint = checkpoint
    return train_from(None)


# Setting up the loop.


def inner_training_loop(
    worker: TrainerWorker, original: Function, *args: Any, **kwargs: Any
) -> object:
    """Runs one attempt to train. With ``auto_find_batch_size``, a ``train()`` makes several."""
    trainer = worker.trainer
    if trainer.dpwa:
        trainer.dpwa.close()  # left by an earlier attempt or an earlier train()
    trainer.dpwa = None
    install(worker)
    worker.awaits_loader = True
    worker.patches = contextlib.ExitStack()
    with worker.patches:
        return original(*args, **kwargs)


def get_train_dataloader(
    worker: TrainerWorker, original: Function, *args: Any, **kwargs: Any
) -> object:
    """Divides the loop's loader among the workers. Any other caller gets the whole dataset."""
    if not worker.awaits_loader:
        return original(*args, **kwargs)
    worker.awaits_loader = False
    loader = original(*args, **kwargs)
    settings = worker.trainer.args
    seed = settings.seed if settings.data_seed is None else settings.data_seed
    worker.loader = worker.session.divide(loader, seed)
    return worker.loader


def set_initial_training_values(
    worker: TrainerWorker,
    original: Function,
    args: TrainingArguments,
    dataloader: object,
    *arguments: Any,
    **options: Any,
) -> tuple[object, ...]:
    """Notes the length of the training, and replaces its epochs with endless :class:`Passes`."""
    epochs, steps_per_epoch, *others = original(args, dataloader, *arguments, **options)
    worker.steps_per_epoch = steps_per_epoch
    worker.passes = Passes(sys.maxsize, epochs if length_of(dataloader) else None)
    return (worker.passes, steps_per_epoch, *others)


def get_total_train_batch_size(
    worker: TrainerWorker, original: Function, *args: Any, **kwargs: Any
) -> int:
    """Returns the batch size of a global step. The Trainer knows only this worker's ranks."""
    own_batch_size = original(*args, **kwargs)
    return own_batch_size * math.ceil((worker.session.ddp_ranks or 1) / current_island().size)


def load_optimizer_and_scheduler(
    worker: TrainerWorker, original: Function, checkpoint: str | None
) -> None:
    """Also restores the state of the run, which the training reads from the optimizer."""
    original(checkpoint)
    if not checkpoint:
        return
    run_state = Path(checkpoint, RUN_STATE_FILE)
    if run_state.exists():
        worker.trainer.optimizer.param_groups[0][resumption.KEY] = run_state.read_text("utf-8")
    if worker.passes is not None and _will_engine_choose_samples(worker):
        worker.disable_data_skip()


def _will_engine_choose_samples(worker: TrainerWorker) -> bool:
    """Predicts ``feed.engine_chooses`` for a resumed training that has not been created yet."""
    session = worker.session
    feed = worker.create_feed()
    feed.workers_per_step = workers_per_step(session.ddp_ranks or 1)
    saved_data = resumption.saved_data(worker.trainer.optimizer)
    return feed.engine_will_choose(session.info.world_size, saved_data, needs_position=True)


def load_rng_state(worker: TrainerWorker, original: Function, checkpoint: str | None) -> None:
    # A checkpoint has the random state of one worker. If all restored it, they would draw the same
    # numbers.
    if not worker.session.has_peers:
        original(checkpoint)


# One step.


def training_step(
    worker: TrainerWorker,
    original: Function,
    model: torch.nn.Module,
    inputs: object,
    *args: Any,
    **kwargs: Any,
) -> torch.Tensor:
    """Runs the forward and backward pass of one batch, and reports the batch and its loss."""
    trainer = worker.trainer
    training = trainer.dpwa
    run_batch = functools.partial(original, model, inputs, *args, **kwargs)
    if training is None:
        is_own_loop = worker.is_in_train and worker.passes is None
        if is_own_loop and not has_training_worker():
            raise worker.own_loop_error()
        return run_batch()  # a trial before the training, or a loop that has called dpwa.join()

    if training.steps_taken == 0:
        require_members(trainer, moment=Moment.FIRST_BATCH)
    training.core.feed.consume()
    training.core.observe_batch(inputs)

    # Trick: a program may alternate its work by `global_step % 2`, but the run's step may always be
    # even here. Within this call, such short periods follow this worker's own steps.
    shown_step = in_step(trainer.state.global_step, training.steps_taken)
    with replaced(trainer.state, "global_step", shown_step):
        loss = worker.divided.train(run_batch) if worker.divided else run_batch()
    training.loss = training.loss + loss
    return loss


def maybe_log_save_evaluate(
    worker: TrainerWorker, original: Function, tr_loss: torch.Tensor, *args: Any, **kwargs: Any
) -> None:
    """Logs the loss of all workers. The Trainer calls it after each step and after each pass."""
    trainer = worker.trainer
    run = worker.run
    run.progress.overwrite_loss(tr_loss)
    with worker.showing_whole_accumulation():
        worker.evaluate_if_trial()
        original(tr_loss, *args, **kwargs)
        run.history.publish_if_grown(len(trainer.state.log_history))

        # The run must end here. By on_train_end, the Trainer has already loaded its best model.
        is_last_call = worker.is_after_epoch and trainer.control.should_training_stop
        worker.is_after_epoch = False
        if is_last_call:
            run.main_process.end()


# Saving.


def determine_best_metric(
    worker: TrainerWorker, original: Function, *args: Any, **kwargs: Any
) -> bool:
    # The role may have moved during the evaluation, and the best metric moves with it.
    worker.run.main_process.claim_checkpoint()
    return original(*args, **kwargs)


def save_checkpoint(worker: TrainerWorker, original: Function, *args: Any, **kwargs: Any) -> None:
    if worker.session.has_peers:
        worker.run.main_process.save_checkpoint(lambda: original(*args, **kwargs))
    else:
        original(*args, **kwargs)


def save_optimizer_and_scheduler(
    worker: TrainerWorker, original: Function, output_dir: str
) -> None:
    original(output_dir)
    trainer = worker.trainer
    if trainer.is_fsdp_enabled and trainer.is_world_process_zero():
        Path(output_dir, RUN_STATE_FILE).write_text(trainer.dpwa.core.resumption.state(), "utf-8")


def save_model(worker: TrainerWorker, original: Function, *args: Any, **kwargs: Any) -> None:
    """Lets one worker save: the main process, or the saver if this is the final model."""
    call = internals.SaveModelCall.parse(*args, **kwargs)
    training = worker.trainer.dpwa
    has_run_ended = training is not None and training.done
    if has_run_ended and not call.is_internal:
        _save_final_model(worker, original, call)
    elif worker.session.is_main:
        call.send_to(original)
        if training is not None and call.is_internal:
            worker.run.main_process.add_salt_to(call.output_dir)

    # Within train(), an internal call is part of a checkpoint. After it, push_to_hub() makes one.
    is_checkpoint = call.is_internal and worker.is_in_train
    if has_run_ended and not is_checkpoint:
        trainer = worker.trainer
        folder = call.output_dir or trainer.args.output_dir
        write = functools.partial(_write_model, original, call)
        followers.mirror(training.core, folder, write, all_ranks=trainer.is_fsdp_enabled)


def save_state(worker: TrainerWorker, original: Function) -> None:
    original()
    trainer = worker.trainer
    if trainer.dpwa is not None:
        path = Path(trainer.args.output_dir, TRAINER_STATE_FILE)
        followers.mirror(trainer.dpwa.core, path, trainer.state.save_to_json)


def _write_model(original: Function, call: internals.SaveModelCall, folder: str) -> object:
    # Trick: an internal call does not push to the Hub, which must wait for the finished save.
    return call._replace(output_dir=folder, is_internal=True).send_to(original)


def _save_final_model(
    worker: TrainerWorker, original: Function, call: internals.SaveModelCall
) -> None:
    """Saves through the result of the merge, so that another worker takes over after a failure."""
    trainer = worker.trainer
    write = functools.partial(_write_model, original, call)
    result = trainer.dpwa.core.merge()
    output_dir = call.output_dir or trainer.args.output_dir
    has_saved = result.save(output_dir, write, all_ranks=trainer.is_fsdp_enabled)
    if has_saved and trainer.args.push_to_hub:
        revision = getattr(trainer.args, "hub_revision", None)  # not in older versions
        trainer.push_to_hub(commit_message="Model save", revision=revision)


OVERRIDES: dict[str, Function] = {
    "is_world_process_zero": is_world_process_zero,
    "is_local_process_zero": is_local_process_zero,
    "hyperparameter_search": hyperparameter_search,
    "evaluate": evaluate,
    "predict": evaluate,
    "train": train,
    internals.INNER_TRAINING_LOOP: inner_training_loop,
    "get_train_dataloader": get_train_dataloader,
    "set_initial_training_values": set_initial_training_values,
    "get_total_train_batch_size": get_total_train_batch_size,
    internals.LOAD_OPTIMIZER_AND_SCHEDULER: load_optimizer_and_scheduler,
    internals.LOAD_RNG_STATE: load_rng_state,
    "training_step": training_step,
    internals.MAYBE_LOG_SAVE_EVALUATE: maybe_log_save_evaluate,
    internals.DETERMINE_BEST_METRIC: determine_best_metric,
    internals.SAVE_CHECKPOINT: save_checkpoint,
    internals.SAVE_OPTIMIZER_AND_SCHEDULER: save_optimizer_and_scheduler,
    "save_model": save_model,
    "save_state": save_state,
}
