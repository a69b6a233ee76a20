"""Generates the ctypes declarations in src/dpwa/_native/abi.py from the C header.

Run it after you change dpwa.h. It lays out the code as ``ruff format`` does.
"""

from __future__ import annotations

import re
from collections.abc import Iterator
from pathlib import Path

HEADER = Path(__file__).parent.parent / "src" / "Dpwa.Native" / "dpwa.h"
MODULE = Path(__file__).parent / "src" / "dpwa" / "_native" / "abi.py"

LINE_LENGTH = 100

PREAMBLE = '''"""The engine's C interface. Generated from dpwa.h by generate_abi.py; do not edit."""

from ctypes import (
    CFUNCTYPE,
    POINTER,
    Structure,
    c_char_p,
    c_double,
    c_float,
    c_int32,
    c_int64,
    c_uint8,
    c_uint32,
    c_void_p,
)
from typing import Any

Callback = CFUNCTYPE(None, c_void_p)
'''

COMMENT = re.compile(r"/\*.*?\*/", re.DOTALL)
STRUCTURE = re.compile(r"typedef struct (\w+) \{(.*?)\}", re.DOTALL)
FUNCTION = re.compile(r"^([\w *]+?)(dpwa_\w+)\((.*?)\);", re.DOTALL | re.MULTILINE)


def generate() -> str:
    header = COMMENT.sub("", HEADER.read_text(encoding="utf-8"))
    lines = [PREAMBLE]
    lines += [f"{name} = {value}" for name, value in _constants(header)]
    for name, body in STRUCTURE.findall(header):
        lines += ["", "", *_structure(name, body)]
    lines += ["", "", "#: the result and the parameters of each function", "FUNCTIONS: Any = {"]
    for result, name, parameters in FUNCTION.findall(header):
        lines += _function(result, name, parameters)
    lines.append("}")
    return "\n".join(lines) + "\n"


def _constants(header: str) -> Iterator[tuple[str, int]]:
    for name, number in re.findall(r"#define DPWA_(\w+) (\d+)", header):
        yield name, int(number)
    for body in re.findall(r"enum \w+ \{(.*?)\}", header, re.DOTALL):
        value = -1
        for name, number in re.findall(r"DPWA_(\w+)(?: = (\d+))?", body):
            value = int(number) if number else value + 1
            yield name, value


def _structure(name: str, body: str) -> Iterator[str]:
    yield f"class {_type(name)}(Structure):"
    yield "    _fields_ = ["
    for member, kind in map(_declaration, body.split(";")[:-1]):
        yield f'        ("{member}", {kind}),'
    yield "    ]"


def _function(result: str, name: str, parameters: str) -> list[str]:
    kinds = []
    if parameters != "void":
        kinds = [kind for _, kind in map(_declaration, parameters.split(","))]
    line = f'    "{name}": ({_type(result)}, [{", ".join(kinds)}]),'
    if len(line) <= LINE_LENGTH:
        return [line]
    return [
        f'    "{name}": (',
        f"        {_type(result)},",
        "        [",
        *(f"            {kind}," for kind in kinds),
        "        ],",
        "    ),",
    ]


def _declaration(text: str) -> tuple[str, str]:
    """Returns the name and the ctypes type of a member or a parameter."""
    if callback := re.search(r"\(\*(\w+)\)", text):
        return callback[1], "Callback"
    name = re.findall(r"\w+", text)[-1]
    return name, _type(text.strip().removesuffix(name))


def _type(text: str) -> str:
    """Translates a C type, such as ``const dpwa_step_state *`` to ``POINTER(StepState)``."""
    base = re.sub(r"\bconst\b|[\s*]", "", text)
    pointers = text.count("*")
    if base in ("char", "void") and pointers:
        kind = f"c_{base}_p"
        pointers -= 1
    elif base == "void":
        kind = "None"
    elif base.startswith("dpwa_"):
        kind = base.removeprefix("dpwa_").title().replace("_", "")
    else:
        kind = f"c_{base.removesuffix('_t')}"
    return "POINTER(" * pointers + kind + ")" * pointers


if __name__ == "__main__":
    MODULE.write_text(generate(), encoding="utf-8")
