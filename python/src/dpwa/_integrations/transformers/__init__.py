"""Turns a Hugging Face ``Trainer`` into a worker.

The Trainer keeps its own loop, and behaves as if it trained alone. A callback could neither divide
its data nor add epochs, so :func:`prepare_trainer` takes hold of it in two other ways: ``methods``
overrides some of its methods, and ``events`` extends its callback handler. Neither has any state.
That is all in one ``TrainerWorker``.

One ``train()`` goes like this:

1. ``methods.train`` chooses the checkpoint to resume from, and calls the Trainer's ``train()``.
2. The Trainer sets up its loop. It gets a loader with this worker's batches, and an endless number
   of *passes* over it. The Trainer takes those for epochs, but only the run knows when an epoch or
   the training is over.
3. ``RunEvents.on_train_begin`` runs the program's callbacks, creates the :class:`dpwa.Training` and
   joins the run. If the workers divide the gradient accumulation, ``accumulation`` patches that in.
4. In each step, ``methods.training_step`` reports the batches and the loss. The exchange with the
   peers happens in the optimizer's hooks, as in any other training. ``RunEvents.on_step_end`` then
   has ``progress`` overwrite the Trainer's step, epoch and tokens with those of the run.
5. The Trainer logs, evaluates and saves by these numbers. Only the main process writes; see
   ``main_process``, and ``checkpoints`` for the files.
6. The last optimizer step performs the final merge, and the Trainer is made to stop. After its last
   evaluation, ``TrainerMainProcess.end`` saves the merged model as the last checkpoint.
7. ``methods.train`` removes the hooks and returns.

Only ``internals`` touches private members of transformers. A comment that begins with "Trick:"
marks each place where the Trainer is patched or misled, and says why.
"""

from __future__ import annotations

import os
from typing import Any, TypeVar

from transformers import Trainer

from ..._frameworks import require_members
from ..session import Session
from . import methods
from .worker import TrainerWorker

T = TypeVar("T", bound=Trainer)

# The attribute in which a prepared Trainer holds its TrainerWorker.
WORKER_ATTRIBUTE = "_dpwa_worker"


def prepare_trainer(trainer: T, **options: Any) -> T:
    """Turns a Hugging Face ``Trainer`` into a worker.

    Call :func:`dpwa.init` first, before you create the model and the ``TrainingArguments``. The
    arguments mean the same as in one process: each epoch is sharded among the workers, and
    ``max_steps`` counts the steps of all workers together. Steps, epochs, the logged loss and the
    token count are those of the whole run. One worker writes to ``output_dir`` and pushes to the
    Hub. After ``train()``, it has the merged model, which is also saved as the last checkpoint.

    Once training has started, ``trainer.dpwa`` is the underlying :class:`dpwa.Training`. In an
    island, the Trainer keeps using DDP or FSDP2 between its ranks.

    Args:
        trainer (Trainer): An instance of ``transformers.Trainer`` or of a subclass. It is modified
            in place.
        **options: ``ddp_ranks``, ``divide_data``, ``scale_lr``, ``ema``, ``include``, ``exclude``,
            ``include_frozen``, ``method``, ``name`` and ``config_file``, as for :func:`dpwa.join`.
            The default of ``ddp_ranks`` is 1, or the size of the island.
            ``divide_accumulation=False`` keeps the whole gradient accumulation on each worker, and
            ``True`` divides it even with ``scale_lr=False``; see docs/concepts/recipes.md.

    Returns:
        The same trainer.

    Raises:
        RuntimeError: If a process group exists that is not an island, which means that
            :func:`dpwa.init` was called too late.
        ConfigurationError: If the installed version of transformers lacks a member that Dpwa needs.

    Example::

        import dpwa
        from dpwa.transformers import prepare_trainer

        dpwa.init()
        model = AutoModelForCausalLM.from_pretrained(model_name)
        trainer = prepare_trainer(Trainer(model, TrainingArguments("out"), train_dataset=dataset))
        trainer.train()
        trainer.save_model()
    """
    _attach_worker(trainer, options)
    return trainer


def prepare_unchanged_trainer(trainer: Trainer) -> None:
    """Like :func:`prepare_trainer`, for a program under ``dpwa run`` that does not mention Dpwa."""
    worker = _attach_worker(trainer, {})
    worker.session.is_unchanged_program = True


def _attach_worker(trainer: Trainer, options: dict[str, Any]) -> TrainerWorker:
    require_members(trainer)
    session = Session(**options)

    # A Trainer that is prepared again only gets the new options. A copy of a prepared Trainer
    # still holds the worker of the original, and needs its own.
    worker = vars(trainer).get(WORKER_ATTRIBUTE)
    if worker is not None and worker.trainer is trainer:
        worker.session = session
    else:
        worker = TrainerWorker(trainer, session, methods.OVERRIDES)
        vars(trainer)[WORKER_ATTRIBUTE] = worker
        trainer.dpwa = None

    methods.install(worker)
    trainer.state.is_world_process_zero = trainer.is_world_process_zero()
    os.makedirs(trainer.args.output_dir, exist_ok=True)
    return worker
