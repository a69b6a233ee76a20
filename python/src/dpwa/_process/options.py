"""The options of a training, and the environment variables that set those which a program omits.

docs/reference/configuration.md has the order of precedence. The engine reads the variables, so that
they mean the same in Python and C#.
"""

from __future__ import annotations

import json
from typing import Any

from .._native import engine, library

# The keyword arguments of the integrations: those of dpwa.join() that a framework leaves open.
OPTIONS = {
    "config_file",
    "ddp_ranks",
    "divide_accumulation",
    "divide_data",
    "ema",
    "exclude",
    "include",
    "include_frozen",
    "method",
    "name",
    "scale_lr",
}


def as_list(value: object) -> list[Any]:
    """Returns an argument that may be ``None``, one object or several as a list."""
    if value is None:
        return []
    if isinstance(value, (list, tuple)):
        return list(value)
    return [value]


def with_environment(**arguments: object) -> dict[str, Any]:
    """Returns the arguments, with the value of ``DPWA_<NAME>`` for any that is missing or ``None``.

    Raises:
        ConfigurationError: If a variable has an invalid value.
    """
    request = library.options(None, None, engine.environment())
    variables = json.loads(engine.read_text(engine.load().dpwa_environment_options, request))
    for name, value in variables.items():
        if value is not None and arguments.get(name) is None:
            arguments[name] = value
    return arguments
