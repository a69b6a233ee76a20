"""Draws a terminal's text with its colors as SVG.

    python3 terminal.py SCREEN PICTURE DESCRIPTION

SCREEN is a file with the output of `tmux capture-pane -e -p`.
"""

import itertools
import re
import sys
from collections.abc import Iterator
from pathlib import Path
from typing import NamedTuple
from xml.sax.saxutils import escape

# In pixels.
CELL_WIDTH = 8.4
LINE_HEIGHT = 19
LEFT = 16
TOP = 30

FONT = '14px ui-monospace,SFMono-Regular,Menlo,Consolas,"DejaVu Sans Mono",monospace'
BLOCKS = "▁▂▃▄▅▆▇█"

# A sparkline, or words with single spaces between them.
PHRASE = re.compile(r"[▁-█](?:[▁-█ ]*[▁-█])?|[^\s▁-█]+(?: [^\s▁-█]+)*")

# The codes in ANSI escape sequences.
RESET = 0
BOLD = 1
DIM = 2
NORMAL_INTENSITY = 22
DEFAULT_COLOUR = 39
COLOURS = {
    31: "#ff6b6b",
    91: "#ff6b6b",
    32: "#5fd38d",
    92: "#5fd38d",
    33: "#e5c07b",
    93: "#e5c07b",
    34: "#6cb0f5",
    94: "#6cb0f5",
    90: "#8a919e",
    36: "#4fd6d6",
    96: "#4fd6d6",
    DEFAULT_COLOUR: "#dcdfe4",
}


class Style(NamedTuple):
    colour: str = COLOURS[DEFAULT_COLOUR]
    is_bold: bool = False
    is_dim: bool = False


class Cell(NamedTuple):
    character: str
    style: Style


def ordinary_colour(match: re.Match[str]) -> str:
    """Returns the ordinary code for one of the first 16 colors in the palette of 256."""
    index = int(match[1])
    return str(30 + index if index < 8 else 90 + index - 8)


def apply_codes(style: Style, codes: str) -> Style:
    for text in re.sub(r"38;5;(\d+)", ordinary_colour, codes).split(";"):
        code = int(text or RESET)
        if code == RESET:
            style = Style()
        elif code == BOLD:
            style = style._replace(is_bold=True)
        elif code == DIM:
            style = style._replace(is_dim=True)
        elif code == NORMAL_INTENSITY:
            style = Style(style.colour)
        elif code in COLOURS:
            style = style._replace(colour=COLOURS[code])
    return style


def parse_screen(screen: str) -> list[list[Cell]]:
    lines = []
    style = Style()
    for line in screen.rstrip("\n").split("\n"):
        cells = []
        for codes, character in re.findall(r"\x1b\[([\d;]*)m|(.)", line):
            if character:
                cells.append(Cell(character, style))
            else:
                style = apply_codes(style, codes)
        lines.append(cells)
    return lines


def draw_bars(text: str, style: Style, start: int, y: int) -> str:
    path = ""
    for column, character in enumerate(text, start):
        if character in BLOCKS:
            x = LEFT + column * CELL_WIDTH
            height = 15 * (BLOCKS.index(character) + 1) / 8
            path += f"M{x:.1f} {y + 3:.1f}v{-height:.1f}h7.8v{height:.1f}z"
    return f'<path fill="{style.colour}" d="{path}"/>'


def draw_text(text: str, style: Style, start: int, y: int) -> str:
    attributes = f'x="{LEFT + start * CELL_WIDTH:.1f}" y="{y}" fill="{style.colour}"'
    if style.is_bold:
        attributes += ' font-weight="bold"'
    if style.is_dim:
        attributes += ' opacity="0.6"'
    attributes += f' textLength="{len(text) * CELL_WIDTH:.1f}" lengthAdjust="spacingAndGlyphs"'
    return f"<text {attributes}>{escape(text)}</text>"


def draw_line(cells: list[Cell], y: int) -> Iterator[str]:
    """Yields an element for each phrase, or several if its style changes."""
    for phrase in PHRASE.finditer("".join(cell.character for cell in cells)):
        start, end = phrase.span()
        for style, group in itertools.groupby(cells[start:end], lambda cell: cell.style):
            text = "".join(cell.character for cell in group)
            if text[0] in BLOCKS:
                yield draw_bars(text, style, start, y)
            elif text.strip():
                yield draw_text(text, style, start, y)
            start += len(text)


def main(screen: str, picture: str, description: str) -> None:
    lines = parse_screen(Path(screen).read_text("utf-8"))
    columns = max(len(cells) for cells in lines)
    width = round(2 * LEFT + columns * CELL_WIDTH)
    height = TOP + (len(lines) - 1) * LINE_HEIGHT + 21

    elements = [
        f'<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 {width} {height}" role="img" '
        f'aria-label="{escape(description)}">',
        f"<style>text{{font:{FONT};white-space:pre}}</style>",
        f'<rect width="{width}" height="{height}" rx="8" fill="#1b1f27"/>',
    ]
    for row, cells in enumerate(lines):
        elements.extend(draw_line(cells, TOP + row * LINE_HEIGHT))
    elements.append("</svg>\n")
    Path(picture).write_text("\n".join(elements), "utf-8")


if __name__ == "__main__":
    main(*sys.argv[1:])
