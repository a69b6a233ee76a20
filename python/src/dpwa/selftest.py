"""Runs the self-test as ``python -m dpwa.selftest``, which is what ``dpwa selftest`` starts."""

import sys

from ._selftest.command import main

__all__: list[str] = []

if __name__ == "__main__":
    sys.exit(main())
