"""The modules of the package, for the tests that read its sources."""

from tests.support.paths import REPOSITORY

PROJECT = REPOSITORY / "python"
SOURCES = PROJECT / "src"


def name_of(path):
    return ".".join(path.relative_to(SOURCES).with_suffix("").parts).removesuffix(".__init__")


MODULES = {name_of(path): path for path in SOURCES.rglob("*.py")}
