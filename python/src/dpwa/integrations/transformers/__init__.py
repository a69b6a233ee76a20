"""Turns a Hugging Face ``Trainer`` into a worker."""

from __future__ import annotations

import os
from typing import Any, TypeVar

from transformers import Trainer

from ..._frameworks import require_members
from ..session import Session
from .worker import TrainerWorker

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
            late.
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
    require_members(trainer)
    session = Session(**options)
    if getattr(getattr(trainer, "_dpwa_worker", None), "trainer", None) is not trainer:
        trainer._dpwa_worker = TrainerWorker(trainer)
    trainer._dpwa_worker.session = session
    trainer._dpwa_worker.install()
    trainer.state.is_world_process_zero = trainer.is_world_process_zero()
    os.makedirs(trainer.args.output_dir, exist_ok=True)
    return trainer
