"""Times one evaluation for ``dpwa run --estimate``, if the framework tells how many a run has.

The evaluation follows the first step, which the engine does not measure. The integrations then skip
all others, because those would count as a part of the steps.
"""

from __future__ import annotations

import json
import os
import time
from pathlib import Path

from .._islands.group import current_island

#: The folder from which the launcher reads the results, or ``None`` outside a trial.
FOLDER = os.environ.get("DPWA_TRIAL")


class TimedEvaluation:
    """The only evaluation of a trial.

    Args:
        count: The evaluations in the whole run.
    """

    def __init__(self, count: int) -> None:
        self._count = count
        self._began: float | None = None
        self._has_ended = False

    @classmethod
    def in_trial(cls, count: int | None) -> TimedEvaluation | None:
        """Returns ``None`` outside a trial, or if the count is unknown."""
        return cls(count) if FOLDER and count is not None else None

    def begin(self) -> bool:
        """Returns whether to evaluate now, which is true at most once."""
        if self._began is not None:
            return False
        self._began = time.perf_counter()
        return self._count > 0

    def end(self) -> None:
        """Reports the time since :meth:`begin`. Further calls do nothing."""
        if self._began is None or self._has_ended:
            return
        self._has_ended = True
        result = {"count": self._count, "seconds": time.perf_counter() - self._began}
        if FOLDER and current_island().rank == 0:
            Path(FOLDER, "evaluations.json").write_text(json.dumps(result), "utf-8")
