"""Gives a worker that follows the saver into another training the files that the saver has written.

A *follower* repeats the saver's code between two trainings; see ``standby``. That code may load
what the first training has saved, but the follower's disk may lack it, or have an older file. So
it writes its own copy of the final model, unless it shares the folder with a worker that has.

It learns that from a *receipt* in the hidden file ``.NAME.dpwa-saved`` beside the path. A receipt
names the final model, and counts the program's saves to that path. Receipts stay when a later
training replaces the model, so that a slow follower does not put the earlier one back.
"""

from __future__ import annotations

import contextlib
import os
import weakref
from collections import Counter
from pathlib import Path
from typing import Callable

from .._process import identity
from .._training.core import TrainingCore
from .files import is_url

# A sweep may save to one path many times, and only the latest receipts are of use.
MAX_RECEIPTS = 100


class _Saves:
    """The saves of one final model in this process."""

    def __init__(self) -> None:
        self.counts: Counter[Path] = Counter()
        #: The saver's receipts until it trains again. Most programs never do, and so leave none.
        self.withheld: list[tuple[Path, str]] | None = []


_saves: weakref.WeakKeyDictionary[TrainingCore, _Saves] = weakref.WeakKeyDictionary()


def is_follower(training: TrainingCore) -> bool:
    """Returns whether this worker repeats the saver's code. All ranks get the same answer."""
    return training.result is not None and training.result.core.collective.read().follows


def mirror(
    training: TrainingCore,
    path: str | os.PathLike[str],
    write: Callable[[str], object],
    *,
    all_ranks: bool = False,
    may_be_deleted: bool = False,
) -> None:
    """Makes a file or folder with the final model exist on the disk of each follower too.

    Call it in every worker, after the saver has written ``path``. A follower then writes it
    atomically, unless a worker that shares the folder has. The saver only notes the path. It does
    nothing for a URL, before the final merge, or in a program that calls Dpwa itself.

    Args:
        write: Writes the model to the temporary path that it receives. The frameworks' flags for
            the main process are true meanwhile, so it must not upload.
        all_ranks: Whether all ranks of an island call this function, and take part in ``write``.
        may_be_deleted: Whether a path that has been written and is gone again stays so, as a
            checkpoint that a rotation has removed. By default, a follower writes it again.
    """
    result = training.result
    if result is None or not training.on_next_training or is_url(os.fspath(path)):
        return
    if training.island.rank > 0 and not all_ranks:
        return

    target = Path(path).expanduser().absolute()
    saves = _saves.setdefault(training, _Saves())
    saves.counts[target] += 1
    receipt = f"{result.core.collective.read().model_id:08x}-{saves.counts[target]}"

    def is_due() -> bool:
        has_receipt = receipt in _receipts_of(target)
        return not (has_receipt and (may_be_deleted or _has_files(target)))

    if is_follower(training):
        must_write = training.island.lead("find the saved model", is_due) if all_ranks else is_due()
        if not must_write:
            return
        with identity.acting_as_main():
            result.core.write_atomically(str(target), write, all_ranks)
    elif saves.withheld is not None:
        saves.withheld.append((target, receipt))
        return
    if training.island.rank == 0:
        _add_receipt(target, receipt)


def leave_receipts(training: TrainingCore) -> None:
    """Writes the saver's receipts. Call it before the others are told to follow."""
    saves = _saves.setdefault(training, _Saves())
    if training.island.rank == 0:
        for target, receipt in saves.withheld or []:
            _add_receipt(target, receipt)
    saves.withheld = None


def _has_files(target: Path) -> bool:
    """A framework creates its empty output folder early, so that proves nothing."""
    if target.is_dir():
        return any(entry.is_file() for entry in target.iterdir())
    return target.exists()


def _receipts_file(target: Path) -> Path:
    resolved = Path(os.path.realpath(target))
    return resolved.parent / f".{resolved.name}.dpwa-saved"


def _receipts_of(target: Path) -> list[str]:
    try:
        return _receipts_file(target).read_text("ascii").split()
    except (OSError, ValueError):
        return []


def _add_receipt(target: Path, receipt: str) -> None:
    receipts = [*_receipts_of(target), receipt][-MAX_RECEIPTS:]
    # Without the receipt, a follower only writes the same model again.
    with contextlib.suppress(OSError):
        _receipts_file(target).write_text("\n".join(receipts), "ascii")
