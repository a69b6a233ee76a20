"""Keeps results.csv complete when its writer changes."""

from __future__ import annotations

import contextlib
from pathlib import Path

from ..._native import received
from ..history import HistoryPart
from . import atomic


class Results:
    """The rows of results.csv that this worker knows: its own, and those from before it joined."""

    def __init__(self) -> None:
        self._header: list[str] = []
        #: The cells of each row by its epoch, which is in the first one and starts at 1.
        self._rows: dict[int, list[str]] = {}

    def complete(self, file: Path, last_epoch: int) -> None:
        """Adds the rows that a file lacks, and leaves one row for each epoch up to the last.

        A run that continues from an older model repeats some epochs, whose new rows then count.
        """
        self._read(file)
        if not self._header:
            return
        self._rows = {
            epoch: row
            for epoch, row in sorted(self._rows.items())
            if epoch <= last_epoch and len(row) == len(self._header)
        }
        lines = [",".join(row) + "\n" for row in (self._header, *self._rows.values())]
        atomic.write_text(file, "".join(lines))

    def has_row(self, file: Path, epoch: int) -> bool:
        self._read(file)
        return bool(self._header) and epoch in self._rows

    def _read(self, file: Path) -> None:
        if not file.exists():
            return
        for line in file.read_text(encoding="utf-8").splitlines():
            cells = line.split(",")
            if cells[0].isdecimal():
                self._rows[int(cells[0])] = cells
            elif cells[0] == "epoch":
                self._header = cells

    def history_part(self) -> HistoryPart:
        return HistoryPart("results.csv", self._export, self._import)

    def _export(self) -> list[list[float]]:
        rows = []
        for row in self._rows.values():
            with contextlib.suppress(ValueError):  # a subclass of the trainer has added text
                rows.append([float(cell) for cell in row])
        return rows

    def _import(self, rows: object) -> None:
        for row in received.items(rows, lambda cells: received.items(cells, received.number)):
            epoch = received.count(int(row[0]))
            self._rows[epoch] = [f"{value:.6g}" for value in row]
