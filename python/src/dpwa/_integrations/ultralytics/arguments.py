"""Checks YOLO's arguments for a run of several workers."""

from __future__ import annotations

import sys
from types import SimpleNamespace
from typing import NoReturn

from ..._process import identity

ONE_GPU_EACH = (
    "Dpwa takes the place of YOLO's DDP, with one worker for each GPU. Start the program without "
    "torchrun, remove device=, and pass the number of GPUs to dpwa run as --workers."
)


def refuse(problem: str) -> NoReturn:
    """Ends the program without a stack trace, because the user has to change its arguments."""
    sys.exit(f"dpwa: error: {problem}")


def require_supported(args: SimpleNamespace) -> None:
    """Ends the program if the workers could not train as one process would."""
    if args.time:
        refuse(
            "YOLO's time= is not supported, because each worker would derive another number of "
            "epochs from its own speed. Pass epochs= instead."
        )
    if args.rect:
        refuse(
            "YOLO's rect=True is not supported, because it needs fixed batches, and the workers "
            "share out single images. Remove it."
        )
    if args.batch < 1:
        refuse(
            f"YOLO's batch={args.batch} is not supported, because the batch size would change with "
            "each GPU's free memory. Pass a number, which may differ between machines."
        )
    if identity.is_island():
        refuse(ONE_GPU_EACH)
