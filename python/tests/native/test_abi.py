"""The declarations of the C interface agree with its header and its exports."""

import re
import runpy

from dpwa._native import abi
from tests.support.sources import PROJECT


def test_the_module_is_generated_from_the_current_header():
    generator = runpy.run_path(str(PROJECT / "generate_abi.py"))
    assert generator["MODULE"].read_text(encoding="utf-8") == generator["generate"](), (
        "run python/generate_abi.py"
    )


def test_the_engine_exports_the_functions_of_the_header_with_the_same_parameters():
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
        name: [one.__name__ if one.__name__ in sizes.values() else "pointer" for one in parameters]
        for name, (_, parameters) in abi.FUNCTIONS.items()
    }
    assert exported == declared
