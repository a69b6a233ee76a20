"""Lets ``dpwa run --estimate`` time an evaluation, if the framework tells how many a run has.

The integration evaluates once after the first step, and the engine takes the time. The program does
not expect an evaluation there: its hooks might miss a metric, or save an untrained model as the
best one. So only the batches run, and nothing gets their results.
"""

from __future__ import annotations

import os
from pathlib import Path
from typing import Callable

from .._islands.group import current_island

#: The folder from which the launcher reads the results, or ``None`` outside a trial.
FOLDER = os.environ.get("DPWA_TRIAL")


def plan_evaluations(count_them: Callable[[], int | None]) -> bool:
    """In a trial, reports the evaluations of the whole run, and returns whether there are any."""
    if not FOLDER or (count := count_them()) is None:
        return False
    if current_island().rank == 0:
        Path(FOLDER, "evaluations").write_text(str(count), "utf-8")
    return count > 0
