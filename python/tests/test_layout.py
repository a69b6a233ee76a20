"""The structure of the package: its imports, and its declarations of the C interface."""

import ast
import graphlib
import re
import runpy
import unittest
from pathlib import Path

from dpwa._native import abi

PROJECT = Path(__file__).resolve().parents[1]
SOURCES = PROJECT / "src"


def name_of(path):
    return ".".join(path.relative_to(SOURCES).with_suffix("").parts).removesuffix(".__init__")


MODULES = {name_of(path): path for path in SOURCES.rglob("*.py")}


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


class Imports(unittest.TestCase):
    def test_the_graph_has_every_kind_of_import(self):
        imports = graph()
        self.assertLessEqual({"dpwa.launch", "dpwa._data"}, imports["dpwa.training"])
        self.assertIn("dpwa._native.abi", imports["dpwa._training.core"])
        # Inside a function.
        self.assertIn("dpwa._integrations.transformers", imports["dpwa._integrations.auto"])
        # Under TYPE_CHECKING.
        self.assertIn("dpwa.loop", imports["dpwa"])

    def test_no_modules_import_each_other(self):
        graphlib.TopologicalSorter(graph()).prepare()

    def test_no_subpackages_import_each_other(self):
        parts = {}
        for name, imports in graph().items():
            part = name.split(".")[:2][-1]
            parts.setdefault(part, set()).update(
                {one.split(".")[:2][-1] for one in imports} - {part}
            )
        graphlib.TopologicalSorter(parts).prepare()


class PrivateModules(unittest.TestCase):
    """A module is private if it lies in a package whose name begins with an underscore."""

    def test_only_the_subpackages_of_dpwa_begin_with_an_underscore(self):
        marked = {name for name in MODULES if re.search(r"\._[a-z]\w*$", name)}
        subpackages = {f"dpwa.{path.parent.name}" for path in SOURCES.glob("dpwa/_*/__init__.py")}
        self.assertEqual(subpackages, marked)

    def test_each_other_module_has_a_docstring_and_lists_only_documented_names(self):
        index = (PROJECT.parent / "docs/reference/python-api.md").read_text(encoding="utf-8")
        listed = set()
        for name, path in MODULES.items():
            if name.startswith("dpwa._"):
                continue
            tree = ast.parse(path.read_text(encoding="utf-8"))
            self.assertTrue(ast.get_docstring(tree), name)
            lists = [node for node in tree.body if ast.unparse(node).startswith("__all__")]
            self.assertEqual(1, len(lists), f"{name} is public, so it needs __all__")
            listed.update(ast.literal_eval(lists[0].value))
        self.assertEqual(set(re.findall(r"^\| `dpwa[\w.]*\.(\w+)`", index, re.MULTILINE)), listed)


class Callers(unittest.TestCase):
    def test_only_one_module_inspects_the_stack(self):
        """An answer that depends on who asks is wrong for the next caller.

        An Accelerate script has no other place from which to learn its length.
        """
        pattern = re.compile(
            r"\b(_getframe|currentframe|f_back|getouterframes|inspect\.stack|(extract|format|walk)_stack)\b"
        )
        self.assertEqual(
            ["dpwa._integrations.accelerate.variables"],
            [
                name
                for name, path in MODULES.items()
                if pattern.search(path.read_text(encoding="utf-8"))
            ],
        )


class Declarations(unittest.TestCase):
    def test_the_module_is_generated_from_the_current_header(self):
        generator = runpy.run_path(str(PROJECT / "generate_abi.py"))
        self.assertEqual(
            generator["generate"](),
            generator["MODULE"].read_text(encoding="utf-8"),
            "run python/generate_abi.py",
        )

    def test_the_engine_exports_the_functions_of_the_header_with_the_same_parameters(self):
        sizes = {
            "int": "c_int",
            "Recipients": "c_int",
            "long": "c_long",
            "float": "c_float",
            "double": "c_double",
        }
        source = "".join(
            path.read_text(encoding="utf-8")
            for path in (PROJECT.parent / "src" / "Dpwa.Native").glob("Exports*.cs")
        )
        exported = {
            name: [
                "pointer" if "*" in one else sizes[one.split()[0]]
                for one in parameters.split(",")
                if one
            ]
            for name, parameters in re.findall(r'EntryPoint = "(\w+)"\)\][^(]*\(([^)]*)\)', source)
        }
        declared = {
            name: [
                one.__name__ if one.__name__ in sizes.values() else "pointer" for one in parameters
            ]
            for name, (_, parameters) in abi.FUNCTIONS.items()
        }
        self.assertEqual(declared, exported)


class ArchitecturePage(unittest.TestCase):
    def setUp(self):
        self.page = (PROJECT.parent / "docs/concepts/architecture.md").read_text(encoding="utf-8")

    def test_each_test_that_it_names_exists(self):
        named = re.findall(r"`(\w+\.py)::(\w+)`", self.page)
        self.assertTrue(named)
        missing = [
            f"{file}::{name}"
            for file, name in named
            if f"def {name}(" not in (PROJECT / "tests" / file).read_text(encoding="utf-8")
        ]
        self.assertEqual([], missing)

    def test_it_links_to_each_file_with_a_trick(self):
        root = PROJECT.parent
        sources = [*MODULES.values(), *root.glob("src/**/*.py"), *root.glob("src/**/*.cs")]
        with_tricks = [
            path.relative_to(root).as_posix() for path in sources if b"Trick:" in path.read_bytes()
        ]
        self.assertTrue(with_tricks)
        self.assertEqual([], [path for path in with_tricks if f"(../../{path})" not in self.page])
