"""The page on the architecture names each trick and its test."""

import re

import pytest

from tests.support.paths import REPOSITORY
from tests.support.sources import MODULES, PROJECT


@pytest.fixture
def page():
    return (REPOSITORY / "docs/internals/architecture.md").read_text(encoding="utf-8")


def test_each_test_that_it_names_exists(page):
    named = re.findall(r"`([\w/]+\.py)::(\w+)`", page)
    assert named
    missing = [
        f"{file}::{name}"
        for file, name in named
        if f"def {name}(" not in (PROJECT / "tests" / file).read_text(encoding="utf-8")
    ]
    assert missing == []


def test_it_links_to_each_file_with_a_trick(page):
    root = PROJECT.parent
    sources = [*MODULES.values(), *root.glob("src/**/*.cs")]
    with_tricks = [
        path.relative_to(root).as_posix() for path in sources if b"Trick:" in path.read_bytes()
    ]
    assert with_tricks
    assert [path for path in with_tricks if f"(../../{path})" not in page] == []
