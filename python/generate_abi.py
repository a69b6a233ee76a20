"""Generates the ctypes declarations in src/dpwa/_native/abi.py from the C header. Run it after you change dpwa.h."""

from __future__ import annotations

import re
import textwrap
from collections.abc import Iterator
from pathlib import Path

HEADER = Path(__file__).parent.parent / "src" / "Dpwa.Native" / "dpwa.h"
MODULE = Path(__file__).parent / "src" / "dpwa" / "_native" / "abi.py"

PREAMBLE = '''"""ctypes declarations of the engine's C interface. Generated from dpwa.h by generate_abi.py; do not edit."""
from ctypes import CFUNCTYPE, POINTER, Structure, c_char_p, c_double, c_float, c_int32, c_int64, c_uint8, c_uint32, c_void_p
from typing import Any

Callback = CFUNCTYPE(None, c_void_p)

'''


def generate() -> str:
    header = re.sub(r"/\*.*?\*/", "", HEADER.read_text(encoding="utf-8"), flags=re.DOTALL)
    constants = "".join(f"{name} = {value}\n" for name, value in _constants(header))
    structures = "".join(
        _structure(name, body)
        for name, body in re.findall(r"typedef struct (\w+) \{(.*?)\}", header, re.DOTALL)
    )
    functions = "".join(
        _function(*found)
        for found in re.findall(
            r"^([\w *]+?)(dpwa_\w+)\((.*?)\);", header, re.DOTALL | re.MULTILINE
        )
    )
    return f"{PREAMBLE}{constants}{structures}\n\n#: the result and the parameters of each function\nFUNCTIONS: Any = {{\n{functions}}}\n"


def _constants(header: str) -> Iterator[tuple[str, int]]:
    for name, number in re.findall(r"#define DPWA_(\w+) (\d+)", header):
        yield name, int(number)
    for body in re.findall(r"enum \w+ \{(.*?)\}", header, re.DOTALL):
        value = -1
        for name, number in re.findall(r"DPWA_(\w+)(?: = (\d+))?", body):
            value = int(number) if number else value + 1
            yield name, value


def _structure(name: str, body: str) -> str:
    members = [_declaration(member) for member in body.split(";")[:-1]]
    fields = ", ".join(f'("{member}",\0{kind})' for member, kind in members)
    return f"\n\nclass {_type(name)}(Structure):\n" + _wrap(f"_fields_ = [{fields}]", 16)


def _function(result: str, name: str, parameters: str) -> str:
    kinds = (
        []
        if parameters == "void"
        else [_declaration(parameter)[1] for parameter in parameters.split(",")]
    )
    return _wrap(f'"{name}": ({_type(result)}, [{", ".join(kinds)}]),', 8)


def _declaration(text: str) -> tuple[str, str]:
    """Returns the name and the ctypes type of a member or a parameter."""
    if callback := re.search(r"\(\*(\w+)\)", text):
        return callback[1], "Callback"
    name = re.findall(r"\w+", text)[-1]
    return name, _type(text.strip().removesuffix(name))


def _type(text: str) -> str:
    base, pointers = re.sub(r"\bconst\b|[\s*]", "", text), text.count("*")
    if base in ("char", "void") and pointers:
        kind, pointers = f"c_{base}_p", pointers - 1
    elif base.startswith("dpwa_"):
        kind = base.removeprefix("dpwa_").title().replace("_", "")
    else:
        kind = "None" if base == "void" else f"c_{base.removesuffix('_t')}"
    return "POINTER(" * pointers + kind + ")" * pointers


def _wrap(line: str, indent: int) -> str:
    """Breaks a line at its spaces. NUL stands for a space at which it must not break."""
    return (
        textwrap.fill(line, 140, initial_indent=" " * 4, subsequent_indent=" " * indent).replace(
            "\0", " "
        )
        + "\n"
    )


if __name__ == "__main__":
    MODULE.write_text(generate(), encoding="utf-8")
