"""The structure of the package: its imports, its private modules, and who may inspect the stack."""

import ast
import graphlib
import re

from tests.support.sources import MODULES, PROJECT, SOURCES, name_of


def imports_of(node, package):
    """Yields the modules that a syntax tree imports, even in functions or only for their types."""
    if isinstance(node, ast.ImportFrom):
        base = ".".join(
            filter(
                None, [package.rsplit(".", node.level - 1)[0] if node.level else "", node.module]
            )
        )
        yield from (
            f"{base}.{alias.name}" if f"{base}.{alias.name}" in MODULES else base
            for alias in node.names
        )
    elif isinstance(node, ast.Import):
        yield from (alias.name for alias in node.names)
    else:
        for child in ast.iter_child_nodes(node):
            yield from imports_of(child, package)


def graph():
    return {
        name: set(
            imports_of(
                ast.parse(path.read_text(encoding="utf-8")), name_of(path.with_name("__init__.py"))
            )
        )
        & MODULES.keys()
        for name, path in MODULES.items()
    }


def test_the_graph_has_every_kind_of_import():
    imports = graph()
    assert {"dpwa.launch", "dpwa._data"} <= imports["dpwa.training"]
    assert "dpwa._native.abi" in imports["dpwa._training.core"]
    # Inside a function.
    assert "dpwa._integrations.transformers" in imports["dpwa._integrations.auto"]
    # Under TYPE_CHECKING.
    assert "dpwa.loop" in imports["dpwa"]


def test_no_modules_import_each_other():
    graphlib.TopologicalSorter(graph()).prepare()


def test_no_subpackages_import_each_other():
    parts = {}
    for name, imports in graph().items():
        part = name.split(".")[:2][-1]
        parts.setdefault(part, set()).update({one.split(".")[:2][-1] for one in imports} - {part})
    graphlib.TopologicalSorter(parts).prepare()


def test_only_the_subpackages_of_dpwa_begin_with_an_underscore():
    marked = {name for name in MODULES if re.search(r"\._[a-z]\w*$", name)}
    subpackages = {f"dpwa.{path.parent.name}" for path in SOURCES.glob("dpwa/_*/__init__.py")}
    assert marked == subpackages


def test_each_other_module_has_a_docstring_and_lists_only_documented_names():
    index = (PROJECT.parent / "docs/reference/python-api.md").read_text(encoding="utf-8")
    listed = set()
    for name, path in MODULES.items():
        if name.startswith("dpwa._"):
            continue
        tree = ast.parse(path.read_text(encoding="utf-8"))
        assert ast.get_docstring(tree), name
        lists = [node for node in tree.body if ast.unparse(node).startswith("__all__")]
        assert len(lists) == 1, f"{name} is public, so it needs __all__"
        listed.update(ast.literal_eval(lists[0].value))
    assert listed == set(re.findall(r"^\| `dpwa[\w.]*\.(\w+)`", index, re.MULTILINE))


def test_only_two_modules_inspect_the_stack():
    """An answer that depends on who asks is wrong for the next caller.

    An Accelerate script has no other place from which to learn its length. A signal handler has no
    caller, and reads the stack only to tell whether it has interrupted a step.
    """
    pattern = re.compile(
        r"\b(_getframe|currentframe|f_back|getouterframes|inspect\.stack|(extract|format|walk)_stack)\b"
    )
    inspecting = [
        name for name, path in MODULES.items() if pattern.search(path.read_text(encoding="utf-8"))
    ]
    assert set(inspecting) == {
        "dpwa._integrations.accelerate.variables",
        "dpwa._training.preemption",
    }
