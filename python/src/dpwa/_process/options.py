"""The options of the integrations, and the environment variables that set them in a program without edits."""

from __future__ import annotations

import os
from typing import Any

from .._native.engine import LOGGER, ConfigurationError

# The keyword arguments of dpwa.join() that the framework does not determine, with a type if a variable DPWA_<NAME> sets them too.
OPTIONS = {
    "ddp_ranks": int,
    "include": list,
    "exclude": list,
    "divide_data": bool,
    "divide_accumulation": bool,
    "scale_lr": bool,
    "include_frozen": bool,
    "ema": None,
    "method": None,
    "name": None,
    "config_file": None,
}


def options() -> dict[str, Any]:
    """Returns the keyword arguments of the integrations that are set in environment variables."""
    found: dict[str, Any] = {}
    for name, kind in OPTIONS.items():
        if not kind or not (value := os.environ.get(variable := f"DPWA_{name.upper()}")):
            continue
        if kind is list:
            found[name] = [pattern.strip() for pattern in value.split(",")]
        elif kind is int:
            found[name] = int(value) if value.isdecimal() else value
        elif value.lower() in ("0", "1", "false", "true"):
            found[name] = value.lower() in ("1", "true")
        else:
            raise ConfigurationError(f"{variable} must be 0 or 1, but is '{value}'.")
    return found


def warn_of_ignored_variables() -> None:
    for name, kind in OPTIONS.items():
        if kind and os.environ.get(variable := f"DPWA_{name.upper()}"):
            LOGGER.warning(
                "%s has no effect, because this program calls Dpwa itself. Use the arguments in "
                "docs/reference/frameworks.md#options instead.",
                variable,
            )
