"""Prints the report as Markdown that also reads well in a terminal of 80 columns."""

from __future__ import annotations

import os
import sys
import textwrap

from .job import Failure
from .results import STEPS, Result

WIDTH = 80
GREEN = 32
RED = 31

# The title and the width of each column. The widths are fixed, because each row appears as soon as
# its training ends.
TEXT_COLUMNS = {"Training": 14, "Result": 6}
NUMBER_COLUMNS = {"Accuracy": 8, "Peer": 4, "Step": 8, "RAM": 8, "GPU": 7}

LEGEND = (
    "Each of two workers sees only half of the data. *Accuracy* is that of the saved model on "
    "all data. *Peer* is the lower accuracy of the two on the other's half, before the final "
    "merge. *Step* is the median time, and *RAM* and *GPU* are the peak memory of one process. "
    "The models are too small to show a speed-up."
)


def print_fact(name: str, text: str) -> None:
    _print(
        textwrap.fill(f"- {name}: {text}", WIDTH, subsequent_indent="  ", break_on_hyphens=False)
    )


def print_paragraph(text: str) -> None:
    _print("\n" + textwrap.fill(text, WIDTH, break_on_hyphens=False))


def print_table_head() -> None:
    rules = [":" + "-" * (width + 1) for width in TEXT_COLUMNS.values()]
    rules += ["-" * (width + 1) + ":" for width in NUMBER_COLUMNS.values()]
    _print("\n" + _format_row(list(TEXT_COLUMNS), list(NUMBER_COLUMNS)))
    _print(f"|{'|'.join(rules)}|")


def print_row(title: str, result: Result | None, has_passed: bool) -> None:
    verdict = _colored("passed", GREEN) if has_passed else _colored("FAILED", RED)
    _print(_format_row([title, verdict], _format_numbers(result)))


def print_failure(title: str, failure: Failure) -> None:
    print_paragraph(f"### Failed: {title}")
    print_paragraph(str(failure))
    if failure.log:
        _print(f"\n```text\n{failure.log}\n```")


def print_verdict(text: str, has_passed: bool) -> None:
    word = "**PASSED**" if has_passed else "**FAILED**"
    paragraph = textwrap.fill(f"{word} {text}", WIDTH)
    _print("\n" + paragraph.replace(word, _colored(word, GREEN if has_passed else RED)))


def show_progress(title: str, steps: int) -> None:
    """Shows a line that the next output replaces, so that it is never part of a pasted report."""
    if steps == 0:
        _show_status(f"{title}: starting...")
    else:
        _show_status(f"{title}: step {min(steps, STEPS)} of {STEPS}")


def clear_progress() -> None:
    _show_status("")


def _show_status(text: str) -> None:
    # With a pipe, as to tee, this line would race with the report for the terminal.
    if sys.stdout.isatty():
        print(f"\r{text:<40}\r", end="", flush=True)


def _print(text: str) -> None:
    clear_progress()
    encoding = sys.stdout.encoding or "utf-8"
    print(text.encode(encoding, "replace").decode(encoding), flush=True)


def _format_row(texts: list[str], numbers: list[str]) -> str:
    cells = [text.ljust(width) for text, width in zip(texts, TEXT_COLUMNS.values())]
    cells += [number.rjust(width) for number, width in zip(numbers, NUMBER_COLUMNS.values())]
    return f"| {' | '.join(cells)} |"


def _format_numbers(result: Result | None) -> list[str]:
    if result is None:
        return ["-"] * len(NUMBER_COLUMNS)
    from_peer = f"{min(result.from_peer):.0%}" if result.from_peer else "-"
    step = f"{result.step_seconds * 1000:.1f} ms"
    return [
        f"{result.accuracy:.0%}",
        from_peer,
        step,
        _format_bytes(result.host_bytes),
        _format_bytes(result.gpu_bytes),
    ]


def _format_bytes(count: int | None) -> str:
    if count is None:
        return "-"
    return f"{count / 2**20:.0f} MiB"


def _colored(text: str, color: int) -> str:
    # The classic console of Windows has no TERM, and would print the escape codes.
    has_colors = sys.stdout.isatty() and os.environ.get("TERM", "dumb") != "dumb"
    if not has_colors or os.environ.get("NO_COLOR"):
        return text
    return f"\x1b[{color}m{text}\x1b[0m"
