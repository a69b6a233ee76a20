"""Draws SVG line charts that work on light and dark backgrounds, using only the standard library."""
import math
from xml.sax.saxutils import escape

# The colors of the dashboard (src/Dpwa.Cli/Dashboard/wwwroot/style.css), and a green: light, dark.
COLOURS = {
    "page": ("#ffffff", "#0d1117"), "text": ("#17202b", "#e8edf3"), "soft": ("#5a6675", "#98a5b5"), "grid": ("#e9edf2", "#232c38"),
    "blue": ("#0b6bb0", "#63b3f0"), "orange": ("#d98c00", "#f0b040"), "red": ("#c2271a", "#ff6f5e"), "green": ("#1a7f5a", "#4cc79a"),
}


def styles(theme):
    return "".join(f".{name}{{fill:{both[theme]}}}.{name}-line{{stroke:{both[theme]}}}" for name, both in COLOURS.items())


class Chart:
    """A drawing to which elements are added from back to front. Colours are names of COLOURS."""

    def __init__(self, width, height, description):
        self.width, self.height, self.description, self.elements = width, height, description, []

    def text(self, x, y, words, colour="text", size=14, anchor="start", weight=400):
        self.elements.append(f'<text class="{colour}" x="{x:.1f}" y="{y:.1f}" font-size="{size}" text-anchor="{anchor}" font-weight="{weight}">{escape(words)}</text>')

    def line(self, points, colour, width=1.0, opacity=1.0, dashes="", clip=""):
        path = "M" + "L".join(f"{x:.1f} {y:.1f}" for x, y in points)
        more = (f' stroke-opacity="{opacity}"' if opacity < 1 else "") + (f' stroke-dasharray="{dashes}"' if dashes else "") + (f' clip-path="url(#{clip})"' if clip else "")
        self.elements.append(f'<path class="{colour}-line" d="{path}" stroke-width="{width}"{more}/>')

    def dot(self, x, y, colour, radius=5.0):
        self.elements.append(f'<circle class="{colour} page-line" cx="{x:.1f}" cy="{y:.1f}" r="{radius}" stroke-width="2"/>')

    def ring(self, x, y, colour, radius=5.0):
        self.elements.append(f'<circle class="page {colour}-line" cx="{x:.1f}" cy="{y:.1f}" r="{radius - 1.5}" stroke-width="2"/>')

    def save(self, path):
        with open(path, "w", encoding="utf-8") as file:
            file.write("\n".join([
                f'<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 {self.width} {self.height}" width="{self.width}" height="{self.height}" role="img">',
                f"<title>{escape(self.description)}</title>",
                "<style>text{font-family:system-ui,-apple-system,'Segoe UI',Roboto,'Helvetica Neue',Arial,sans-serif}path{fill:none;stroke-linejoin:round;stroke-linecap:round}"
                f"{styles(0)}@media(prefers-color-scheme:dark){{{styles(1)}}}</style>",
                f'<rect class="page" width="{self.width}" height="{self.height}" rx="8"/>', *self.elements, "</svg>\n"]))


class Axes:
    """A rectangle of a chart with scales: x from 0 to its end, y linear or logarithmic."""

    def __init__(self, chart, left, top, right, bottom, x_end, y_range, logarithmic=False):
        self.chart, self.left, self.top, self.right, self.bottom, self.x_end = chart, left, top, right, bottom, x_end
        self.scale = math.log if logarithmic else float
        self.low, self.high = map(self.scale, y_range)
        self.clip = f"axes{len(chart.elements)}"
        chart.elements.append(f'<clipPath id="{self.clip}"><rect x="{left}" y="{top}" width="{right - left}" height="{bottom - top}"/></clipPath>')

    def x(self, value):
        return self.left + (self.right - self.left) * value / self.x_end

    def y(self, value):
        return self.bottom - (self.bottom - self.top) * (self.scale(value) - self.low) / (self.high - self.low)

    def at(self, points):
        return [(self.x(x), self.y(y)) for x, y in points]

    def line(self, points, colour, width=1.0, opacity=1.0, dashes=""):
        self.chart.line(self.at(points), colour, width, opacity, dashes, self.clip)

    def y_ticks(self, values, label):
        for value in values:
            self.chart.line([(self.left, self.y(value)), (self.right, self.y(value))], "grid")
            self.chart.text(self.left - 10, self.y(value) + 4.5, label(value), "soft", 13, "end")

    def x_ticks(self, values, label):
        for value in values:
            self.chart.text(self.x(value), self.bottom + 22, label(value), "soft", 13, "middle")
