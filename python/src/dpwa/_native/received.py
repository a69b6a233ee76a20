"""Decodes and validates the state that other workers send.

A peer is trusted with the model and with nothing else. So every field of its state passes through
one of these functions before it is used. Each returns the value, or raises :class:`MalformedError`.
In particular, :func:`name` is the only way in which text from a peer becomes part of a path.
"""

from __future__ import annotations

import base64
import inspect
import json
import os
import re
import zlib
from collections.abc import Mapping
from typing import Any, Callable, TypeVar

# Compressed data can expand a thousandfold, and the objects of its JSON take up to 70 times as much
# again. The longest honest state is the Trainer's log, which its sender shortens to fit.
MAX_UNPACKED_BYTES = 4 << 20

# Steps and versions end up in tensors and in JSON, which have no larger exact integers.
MAX_COUNT = 2**53

# File systems allow no longer names.
MAX_TEXT_BYTES = 255

# A backslash is a separator on Windows, where a colon also selects a drive or a stream. fsspec
# chains file systems with "::", and expands wildcards when it deletes in a bucket.
SPECIAL_IN_PATHS = re.compile(r"[\\*?\[:]" if os.name == "nt" else r"[\\*?\[]|::")

T = TypeVar("T")


class MalformedError(ValueError):
    """A peer's state has a field that no worker of this version would send."""


def pack(state: Mapping[str, object]) -> bytes:
    """Returns compressed JSON as Base64, because the engine takes text."""
    return base64.b64encode(zlib.compress(json.dumps(state, default=float).encode()))


def unpack(text: str | bytes) -> dict[str, Any]:
    """Reverses :func:`pack`. The values still have to be validated."""
    try:
        data = zlib.decompressobj().decompress(base64.b64decode(text), MAX_UNPACKED_BYTES)
        state = json.loads(data)
    except (ValueError, RecursionError, zlib.error) as error:
        raise MalformedError(
            f"it is not compressed JSON of up to {MAX_UNPACKED_BYTES} bytes"
        ) from error
    _require(isinstance(state, dict), state, "an object")
    return state


def fields(value: object, *decoders: Callable[[Any], Any]) -> list[Any]:
    """Decodes a tuple, with one function for each field. It ignores fields of later versions."""
    values = items(value, lambda item: item)
    _require(len(values) >= len(decoders), value, f"a list of {len(decoders)} fields")
    return [decode(field) for decode, field in zip(decoders, values)]


def items(value: Any, decode: Callable[[Any], T]) -> list[T]:  # noqa: ANN401 (any JSON)
    _require(isinstance(value, list), value, "a list")
    return [decode(item) for item in value]


def optional(decode: Callable[[Any], T]) -> Callable[[Any], T | None]:
    return lambda value: None if value is None else decode(value)


def count(value: Any) -> int:  # noqa: ANN401 (any JSON)
    _require(type(value) is int and 0 <= value <= MAX_COUNT, value, "a count")
    return value


def number(value: Any) -> float:  # noqa: ANN401 (any JSON)
    """Accepts NaN and infinity too, because a metric can have these values."""
    is_exact_integer = type(value) is int and abs(value) <= MAX_COUNT
    _require(type(value) is float or is_exact_integer, value, "a number")
    return value


def scalar(value: object) -> float:
    """Decodes a number or a flag."""
    return value if isinstance(value, bool) else number(value)


def fraction(value: object) -> float:
    result = number(value)
    _require(0 <= result <= 1, value, "between 0 and 1")
    return result


def label(value: Any) -> str:  # noqa: ANN401 (any JSON)
    """Decodes text that is only shown. Characters that could control a terminal are replaced."""
    _require(isinstance(value, str), value, "text")
    return "".join(one if one.isprintable() else "?" for one in value[:MAX_TEXT_BYTES])


def name(value: Any) -> str:  # noqa: ANN401 (any JSON)
    """Decodes the name of a file within one of this worker's folders, or "" for no file."""
    _require(value == "" or is_name(value), value, "a relative name")
    return value


def is_name(value: object) -> bool:
    """Returns whether a text, appended to a folder or a bucket's URL, can only lead into it."""
    if not isinstance(value, str) or not value.isprintable() or SPECIAL_IN_PATHS.search(value):
        return False
    if len(value.encode()) > MAX_TEXT_BYTES:
        return False
    # This rejects "..", and the empty part of an absolute path or a URL. Windows ignores spaces
    # after the dots.
    return all(part.strip(". ") for part in value.split("/"))


def settings_of(owner: object) -> set[str]:
    """Returns the attributes that an object's constructors set. A peer may not change those."""
    names: set[str] = set()
    for kind in type(owner).__mro__:
        constructor = vars(kind).get("__init__")
        if inspect.isfunction(constructor):
            names.update(inspect.signature(constructor).parameters)
    return names | {f"_{one}" for one in names}


def _require(is_valid: bool, value: object, expected: str) -> None:
    if not is_valid:
        shown = ascii(value) if isinstance(value, (str, float)) else f"a {type(value).__name__}"
        raise MalformedError(f"{shown[:80]} is not {expected}")
