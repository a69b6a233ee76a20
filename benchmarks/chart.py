"""Draws SVG line charts for light and dark backgrounds, using only the standard library."""

from __future__ import annotations

import math
import statistics
from collections.abc import Callable, Iterable, Mapping, Sequence
from pathlib import Path
from xml.sax.saxutils import escape

# The colors of the dashboard (src/Dpwa.Cli/Dashboard/wwwroot/style.css), and a green: light, dark.
COLOURS = {
    "page": ("#ffffff", "#0d1117"),
    "text": ("#17202b", "#e8edf3"),
    "soft": ("#5a6675", "#98a5b5"),
    "grid": ("#e9edf2", "#232c38"),
    "blue": ("#0b6bb0", "#63b3f0"),
    "orange": ("#d98c00", "#f0b040"),
    "red": ("#c2271a", "#ff6f5e"),
    "green": ("#1a7f5a", "#4cc79a"),
}


LIGHT = 0
DARK = 1
FONTS = "system-ui,-apple-system,'Segoe UI',Roboto,'Helvetica Neue',Arial,sans-serif"

Point = tuple[float, float]


def styles(theme: int) -> str:
    """Returns two CSS classes for each color: NAME fills a shape, and NAME-line strokes it."""
    return "".join(
        f".{name}{{fill:{both[theme]}}}.{name}-line{{stroke:{both[theme]}}}"
        for name, both in COLOURS.items()
    )


class Chart:
    """A drawing to which elements are added from back to front. Colours are names of COLOURS."""

    def __init__(self, width: float, height: float, description: str) -> None:
        self.width = width
        self.height = height
        self.description = description
        self.elements = []

    def text(
        self,
        x: float,
        y: float,
        words: str,
        colour: str = "text",
        size: int = 14,
        anchor: str = "start",
        weight: int = 400,
    ) -> None:
        self.elements.append(
            f'<text class="{colour}" x="{x:.1f}" y="{y:.1f}" font-size="{size}" '
            f'text-anchor="{anchor}" font-weight="{weight}">{escape(words)}</text>'
        )

    def line(
        self,
        points: Iterable[Point],
        colour: str,
        width: float = 1.0,
        opacity: float = 1.0,
        dashes: str = "",
        clip: str = "",
    ) -> None:
        path = "M" + "L".join(f"{x:.1f} {y:.1f}" for x, y in points)
        more = ""
        if opacity < 1:
            more += f' stroke-opacity="{opacity}"'
        if dashes:
            more += f' stroke-dasharray="{dashes}"'
        if clip:
            more += f' clip-path="url(#{clip})"'
        self.elements.append(
            f'<path class="{colour}-line" d="{path}" stroke-width="{width}"{more}/>'
        )

    def dot(self, x: float, y: float, colour: str, radius: float = 5.0) -> None:
        self.elements.append(
            f'<circle class="{colour} page-line" cx="{x:.1f}" cy="{y:.1f}" r="{radius}" '
            'stroke-width="2"/>'
        )

    def ring(self, x: float, y: float, colour: str, radius: float = 5.0) -> None:
        self.elements.append(
            f'<circle class="page {colour}-line" cx="{x:.1f}" cy="{y:.1f}" r="{radius - 1.5}" '
            'stroke-width="2"/>'
        )

    def save(self, path: str | Path) -> None:
        lines = [
            f'<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 {self.width} {self.height}" '
            f'width="{self.width}" height="{self.height}" role="img">',
            f"<title>{escape(self.description)}</title>",
            f"<style>text{{font-family:{FONTS}}}"
            "path{fill:none;stroke-linejoin:round;stroke-linecap:round}"
            f"{styles(LIGHT)}@media(prefers-color-scheme:dark){{{styles(DARK)}}}</style>",
            f'<rect class="page" width="{self.width}" height="{self.height}" rx="8"/>',
            *self.elements,
            "</svg>\n",
        ]
        Path(path).write_text("\n".join(lines), encoding="utf-8")


class Axes:
    """A rectangle of a chart with scales: x from 0 to its end, y linear or logarithmic."""

    def __init__(
        self,
        chart: Chart,
        left: float,
        top: float,
        right: float,
        bottom: float,
        x_end: float,
        y_range: tuple[float, float],
        logarithmic: bool = False,
    ) -> None:
        self.chart = chart
        self.left = left
        self.top = top
        self.right = right
        self.bottom = bottom
        self.x_end = x_end
        self.scale = math.log if logarithmic else float
        self.low, self.high = map(self.scale, y_range)
        self.clip = f"axes{len(chart.elements)}"
        chart.elements.append(
            f'<clipPath id="{self.clip}"><rect x="{left}" y="{top}" width="{right - left}" '
            f'height="{bottom - top}"/></clipPath>'
        )

    def x(self, value: float) -> float:
        return self.left + (self.right - self.left) * value / self.x_end

    def y(self, value: float) -> float:
        height = self.bottom - self.top
        return self.bottom - height * (self.scale(value) - self.low) / (self.high - self.low)

    def at(self, points: Iterable[Point]) -> list[Point]:
        """Converts points of the data to positions in the chart."""
        return [(self.x(x), self.y(y)) for x, y in points]

    def line(
        self,
        points: Iterable[Point],
        colour: str,
        width: float = 1.0,
        opacity: float = 1.0,
        dashes: str = "",
    ) -> None:
        self.chart.line(self.at(points), colour, width, opacity, dashes, self.clip)

    def medians(self, samples: Mapping[float, Sequence[float]], colour: str) -> None:
        """Draws a line through the median of the values at each x, and a bar over their range."""
        for x, values in samples.items():
            self.line([(x, min(values)), (x, max(values))], colour, width=6, opacity=0.3)
        medians = [(x, statistics.median(values)) for x, values in samples.items()]
        self.line(medians, colour, width=2.5)
        for x, y in self.at(medians):
            self.chart.dot(x, y, colour)

    def y_ticks(self, values: Iterable[float], label: Callable[[float], str]) -> None:
        for value in values:
            self.chart.line([(self.left, self.y(value)), (self.right, self.y(value))], "grid")
            self.chart.text(self.left - 10, self.y(value) + 4.5, label(value), "soft", 13, "end")

    def x_ticks(self, values: Iterable[float], label: Callable[[float], str]) -> None:
        for value in values:
            self.chart.text(self.x(value), self.bottom + 22, label(value), "soft", 13, "middle")
