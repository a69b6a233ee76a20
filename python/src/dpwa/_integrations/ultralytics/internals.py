"""The private members of Ultralytics that Dpwa uses. ``_frameworks.private_members`` lists them."""

from __future__ import annotations

from ultralytics.engine.trainer import BaseTrainer

# The method that reloads last.pt after an epoch with a NaN, and returns whether it has.
NAN_RECOVERY = "_handle_nan_recovery"


def close_mosaic(trainer: BaseTrainer) -> None:
    """Turns off the augmentations that combine several images."""
    trainer._close_dataloader_mosaic()
