"""Recognizes the kinds of a Trainer's callbacks, and shares their state with later workers."""

from __future__ import annotations

import itertools
import json
from collections.abc import Iterable
from typing import Any

from transformers import EarlyStoppingCallback
from transformers.trainer_callback import ExportableState, TrainerCallback, TrainerState

from ..._native import received
from ..history import History, HistoryPart, callback_part, metrics_in
from ..session import LoopEnd, Session

# A worker that joins late gets at most this much of the log, or all if it can read the last
# checkpoint. The encoding makes the text of an entry almost twice as long, and the callbacks need
# room too.
MAX_LOG_ENTRIES = 10_000
MAX_LOG_CHARACTERS = received.MAX_UNPACKED_BYTES // 3

# Publishing costs time in proportion to the log. Waiting until that has grown by this factor keeps
# the cost of an entry constant.
LOG_GROWTH = 1.01

PROGRESS_BARS = {"ProgressCallback", "NotebookProgressCallback", "RichProgressCallback"}


def is_logger(callback: TrainerCallback) -> bool:
    return _handles(callback, "on_log")


def is_tracker(callback: TrainerCallback) -> bool:
    """Returns whether a callback opens something when the training begins, and then logs to it."""
    if any(kind.__name__ in PROGRESS_BARS for kind in type(callback).__mro__):
        return False
    return _handles(callback, "on_train_begin") and is_logger(callback)


def cause_of_stop(callbacks: Iterable[TrainerCallback]) -> LoopEnd:
    """Returns why the callbacks have stopped the Trainer."""
    for callback in callbacks:
        if not isinstance(callback, EarlyStoppingCallback):
            continue
        if callback.early_stopping_patience_counter >= callback.early_stopping_patience:
            return LoopEnd.EARLY_STOPPING
    return LoopEnd.OTHER_STOP


def _handles(callback: TrainerCallback, event: str) -> bool:
    return getattr(type(callback), event, None) is not getattr(TrainerCallback, event)


class TrainerHistory(History):
    """A Trainer's log, and the callbacks whose state it would store in a checkpoint."""

    def __init__(
        self, session: Session, state: TrainerState, callbacks: Iterable[TrainerCallback]
    ) -> None:
        self._session = session
        self._state = state
        self._published_entries = 0
        parts = [HistoryPart("The log", self._recent_log, self._extend_log)]
        parts += [_part_of(one) for one in callbacks if isinstance(one, ExportableState)]
        super().__init__(session.training, parts)

    def publish_if_grown(self, log_entries: int) -> None:
        if log_entries > LOG_GROWTH * self._published_entries:
            self._published_entries = log_entries
            self.publish()

    def _recent_log(self) -> list[dict[str, Any]]:
        return [metrics_in(entry) for entry in recent_entries(self._state.log_history)]

    def _extend_log(self, log: list[dict[str, Any]]) -> None:
        """Adds a peer's entries between this worker's checkpoint and the step at which it joins."""
        last_step = max((entry["step"] for entry in self._state.log_history), default=-1)
        entries = [_as_json(metrics_in(entry)) for entry in log]
        self._state.log_history += [
            entry for entry in entries if last_step < entry["step"] <= self._session.step
        ]


def recent_entries(log: list[dict[str, Any]]) -> list[dict[str, Any]]:
    """Returns the end of a log, as far as a peer accepts it."""
    newest_first = log[-MAX_LOG_ENTRIES:][::-1]
    lengths = itertools.accumulate(len(ascii(entry)) for entry in newest_first)
    count = sum(length <= MAX_LOG_CHARACTERS for length in lengths)
    return newest_first[:count][::-1]


def _as_json(entry: dict[str, Any]) -> dict[str, float]:
    """Leaves out tensors, because the Trainer writes its log as JSON."""
    return {key: value for key, value in entry.items() if isinstance(value, (int, float))}


def _part_of(callback: ExportableState) -> HistoryPart:
    def load(attributes: dict[str, Any]) -> None:
        # The Trainer writes them as JSON, so a peer's tensor or set would fail the next checkpoint.
        json.dumps(attributes)
        vars(callback).update(attributes)

    return callback_part(
        name=type(callback).__name__,
        callback=callback,
        save=lambda: callback.state()["attributes"],
        load=load,
    )
