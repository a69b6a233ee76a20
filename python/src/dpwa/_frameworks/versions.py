"""The versions of PyTorch and the frameworks that the tests run with.

Any other version gets a line in the log, and works if it has the members that Dpwa uses.
"""

from __future__ import annotations

import re
import sys

from .._native.log import LOGGER

#: The oldest and newest versions, as in the requirements files of the tests.
TESTED = {
    "torch": ("2.6", "2.13"),
    "transformers": ("4.51", "5.17"),
    "accelerate": ("1.5", "1.13"),
    "datasets": ("3.6", "5.0"),
    "lightning": ("2.5", "2.6"),
    "pytorch_lightning": ("2.5", "2.6"),
    "ultralytics": ("8.4", "8.4"),
}

# The packages that this process has already reported as untested.
_told: set[str] = set()


def installed(package: str) -> str:
    """Returns the version of an imported package, or else an empty string.

    A program may have its own module of that name, often ``datasets``, which has no version.
    """
    return str(getattr(sys.modules.get(package), "__version__", ""))


def release(version: str) -> tuple[int, ...]:
    """Returns the major and the minor number."""
    return tuple(int(number) for number in re.findall(r"\d+", version)[:2])


def tell_of_untested_versions() -> None:
    """Logs the imported packages that are outside the tested range, each only once."""
    untested = []
    for package, (oldest, newest) in TESTED.items():
        version = installed(package)
        if not version or package in _told:
            continue
        if not release(oldest) <= release(version) <= release(newest):
            _told.add(package)
            untested.append(f"{package} {version} (tested: {oldest} to {newest})")
    if untested:
        LOGGER.info(
            "Dpwa has not been tested with %s. To check this installation, run: dpwa selftest",
            ", ".join(untested),
        )
