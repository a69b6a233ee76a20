"""Makes the console show one YOLO training, however many workers it has."""

from __future__ import annotations

import contextlib
import logging
from collections.abc import Iterable, Iterator
from typing import Any

from ultralytics.engine import trainer
from ultralytics.utils import LOGGER, TQDM

from ..._patches.members import replaced

# The level of YOLO's logger while it is raised. A program's next trainer may have to restore it.
_program_level: int | None = None


def set_role(is_main: bool) -> None:
    """Leaves the tables and bars to the main process, as YOLO does under DDP."""
    global _program_level
    if is_main and _program_level is not None:
        LOGGER.setLevel(_program_level)
        _program_level = None
    elif not is_main and _program_level is None:
        _program_level = LOGGER.level
        LOGGER.setLevel(max(LOGGER.level, logging.WARNING))


def whole_epoch_bars() -> contextlib.AbstractContextManager[object]:
    """Lets the bar of an epoch end at 100 %, although this worker has had only a share of it."""

    def create_bar(batches: Iterable[object], **options: Any) -> TQDM:
        def complete_at_end() -> Iterator[object]:
            yield from batches
            bar.update(max(0, (bar.total or 0) - bar.n))

        bar = TQDM(complete_at_end(), **options)
        return bar

    return replaced(trainer, "TQDM", create_bar)
