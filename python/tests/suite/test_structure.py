"""The rules of these tests: none is left out, and none depends on another."""

import ast
import itertools
import re
import shlex

import pytest

from tests.support.paths import REPOSITORY

PROJECT = REPOSITORY / "python"
SCRIPTS = [REPOSITORY / "tests/python.sh", REPOSITORY / "tests/wheel.sh"]


@pytest.fixture(scope="module")
def modules():
    """The syntax tree of each file of the tests, by its path."""
    paths = (PROJECT / "tests").rglob("*.py")
    return {path.relative_to(PROJECT): ast.parse(path.read_text("utf-8")) for path in paths}


def selections_of_ci():
    """Returns the expressions of markers by which the steps of CI select from all tests."""
    scripts = "".join(script.read_text("utf-8") for script in SCRIPTS)
    # The step with the portable engine does not count, because its old PyTorch skips most tests.
    found = re.findall(r"(?m)^(?!#|DPWA_LIBRARY).* python/tests -m ('.*?'|\w+)", scripts)
    return [shlex.split(expression)[0] for expression in found]


def is_selected(expression, markers):
    names = set(re.findall(r"\w+", expression))
    return eval(expression, {name: name in markers for name in names})


def test_a_step_of_ci_selects_each_test_whatever_its_markers(pytestconfig):
    options = pytestconfig.getini("addopts")
    gate = options[options.index("-m") + 1]
    selections = [gate, *selections_of_ci()]
    names = re.findall(r'(?m)^    "(\w+): ', (PROJECT / "pyproject.toml").read_text("utf-8"))
    assert "slow" in names

    combinations = (itertools.combinations(names, size) for size in range(len(names) + 1))
    for markers in itertools.chain.from_iterable(combinations):
        assert any(is_selected(one, markers) for one in selections), markers


def test_pytest_collects_each_function_that_is_named_as_a_test(modules):
    for path, tree in modules.items():
        owners = [node for node in tree.body if isinstance(node, ast.ClassDef)]
        for owner in [tree, *owners]:
            if any(getattr(node, "name", "").startswith("test_") for node in owner.body):
                assert path.name.startswith("test_"), path
                assert owner is tree or owner.name.startswith("Test"), path


def test_no_module_imports_a_test_module(modules):
    for path, tree in modules.items():
        imports = [
            node for node in ast.walk(tree) if isinstance(node, (ast.Import, ast.ImportFrom))
        ]
        forbidden = [
            line for line in map(ast.unparse, imports) if re.search(r"\b(test_|conftest)", line)
        ]
        assert forbidden == [], path
