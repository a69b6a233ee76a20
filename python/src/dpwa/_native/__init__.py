"""Bindings for the engine and the ``dpwa`` command, which are compiled ahead of time from C#."""

import os

PROGRAM = os.path.join(
    os.path.dirname(os.path.dirname(os.path.abspath(__file__))),
    "bin",
    "dpwa.exe" if os.name == "nt" else "dpwa",
)
