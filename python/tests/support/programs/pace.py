"""Makes the workers of a test behave like separate machines. A program only imports it.

Each optimizer step takes at least ``STEP_SECONDS``, so the workers hardly compete for the cores.
The first step waits until ``WORKERS`` workers have reached it, however long their imports take.
"""

import os
import time
from pathlib import Path

from torch.optim.optimizer import register_optimizer_step_pre_hook

_notes = Path(os.environ["NOTES"])
_name = os.environ.get("DPWA_NAME", "alone")
_steps = 0


def _pad(optimizer, args, kwargs):
    global _steps
    _steps += 1
    (_notes / _name).write_text(str(_steps))
    while _steps == 1 and len(list(_notes.iterdir())) < int(os.environ["WORKERS"]):
        time.sleep(0.01)
    time.sleep(float(os.environ["STEP_SECONDS"]))


register_optimizer_step_pre_hook(_pad)
