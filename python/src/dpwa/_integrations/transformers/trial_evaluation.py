"""Counts a Trainer's evaluations, and runs the batches of one; see ``_integrations/trial.py``."""

from __future__ import annotations

import math

from transformers import Trainer, TrainerState


def count(trainer: Trainer, state: TrainerState, steps_per_epoch: int | None) -> int | None:
    """Returns the evaluations of the whole training, or ``None`` if they are unknown."""
    args = trainer.args
    at_start = int(args.eval_on_start)
    if args.eval_strategy == "no":
        return at_start
    is_by_steps = args.eval_strategy == "steps"
    interval = state.eval_steps if is_by_steps else steps_per_epoch
    if not interval:
        return None
    delay = (args.eval_delay or 0) / (interval if is_by_steps else 1)
    skipped = max(0, math.ceil(delay) - 1)
    return at_start + max(0, math.ceil(state.max_steps / interval) - skipped)


def run_batches(trainer: Trainer) -> None:
    """Predicts as ``evaluate()`` does, but calls neither ``compute_metrics`` nor the callbacks."""
    datasets = trainer.eval_dataset
    names = list(datasets) if isinstance(datasets, dict) else [None]
    needs_only_loss = trainer.compute_metrics is None or trainer.args.prediction_loss_only
    model = trainer.model_wrapped
    model.eval()  # the next training step undoes this
    for name in names:
        for batch in trainer.get_eval_dataloader(name):
            loss, *_ = trainer.prediction_step(model, batch, needs_only_loss)
            if loss is not None:
                loss.cpu()  # a GPU computes in the background
