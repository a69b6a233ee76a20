"""The places of the repository that the tests read."""

from pathlib import Path

REPOSITORY = Path(__file__).resolve().parents[3]

#: the programs that the tests start as workers
PROGRAMS = Path(__file__).resolve().with_name("programs")
