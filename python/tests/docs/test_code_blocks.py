"""Each Python line in the documentation is a line of a program that the tests run."""

import json

import pytest

from tests.support.paths import PROGRAMS, REPOSITORY

PAGES = [
    "python/README.md",
    "docs/tutorials/quickstart-pytorch.md",
    "docs/guides/coming-from-ddp.md",
    "docs/guides/pytorch-loop.md",
    "docs/guides/frameworks.md",
    "docs/guides/notebooks.md",
    "docs/guides/checkpoints.md",
    "docs/guides/gpus.md",
    "docs/guides/islands.md",
    "docs/guides/spot.md",
    "docs/guides/qlora.md",
    "docs/reference/configuration.md",
]


def known_lines():
    """Returns the lines of all programs that the tests run."""
    examples = REPOSITORY / "examples/pytorch"
    programs = [PROGRAMS / f"{name}.py" for name in ("four_frameworks", "guides", "qlora")]
    programs.append(REPOSITORY / "python/tests/commands/test_relay.py")
    programs += examples.glob("*.py")
    known = {code(line) for program in programs for line in program.read_text("utf-8").splitlines()}
    known |= {
        code(line)
        for cell in json.loads((examples / "notebook.ipynb").read_text())["cells"]
        for line in cell["source"]
    }
    known.add('dpwa.init("dpwa1-...")')  # test_examples.py runs it with a real token
    return known


@pytest.mark.parametrize("page", PAGES)
def test_every_documented_python_line_is_in_a_tested_program(page):
    blocks = [
        text.split("```")[0]
        for text in (REPOSITORY / page).read_text("utf-8").split("```python\n")[1:]
    ]
    assert {code(line) for block in blocks for line in block.splitlines()} - known_lines() == set()
    # test_examples.py runs both sides of its diff.
    assert blocks or page == "docs/guides/coming-from-ddp.md"


def code(line):
    """Returns a line without its comment, and without the arguments that only the tests pass."""
    for own, usual in (
        ("**limit()", "epochs"),
        ("options.", ""),
        (", **settings", ""),
    ):
        line = line.replace(own, usual)
    return f"  {line}".split("  #")[0].strip()
