"""Generates the Python API reference as Markdown pages for docfx.

    python docs/site/python_api.py OUTPUT

The tables in docs/reference/python-api.md decide which names get a page, and how the navigation
groups them. Griffe reads the signatures and the Google-style docstrings without importing the
package, so this needs neither PyTorch nor the compiled engine. It fails on a public name that the
tables omit, on a reference to an undocumented name, and on a documented argument that does not
exist.
"""

from __future__ import annotations

import json
import logging
import re
import sys
import textwrap
from collections.abc import Iterable, Iterator
from pathlib import Path

import griffe

REPOSITORY = Path(__file__).resolve().parents[2]
INDEX = (REPOSITORY / "docs" / "reference/python-api.md").read_text("utf-8")
ROW = re.compile(r"^\| `(dpwa[\w.]+)`", re.MULTILINE)
ROLE = re.compile(r":(\w+):`(~?)([\w.]+)`")
NAMES = ROW.findall(INDEX)

# Longer signatures are wrapped, so that they need no scroll bar.
SIGNATURE_WIDTH = 76


class FailOnWarning(logging.Handler):
    def emit(self, record: logging.LogRecord) -> None:
        sys.exit(record.getMessage())


def link(reference: re.Match[str], page: str) -> str:
    """Converts a Sphinx role such as :meth:`~dpwa.Worker.step` to a link.

    docfx then checks the anchor.
    """
    role, is_short, target = reference.groups()
    name = target if target.startswith("dpwa.") else f"{page}.{target}"
    parent, _, member = name.rpartition(".")
    if name not in NAMES and parent not in NAMES:
        sys.exit(
            f"The documentation of {page} refers to {target}, which is not listed in "
            "docs/reference/python-api.md."
        )
    label = member if is_short else target
    if role in ("func", "meth"):
        label += "()"
    return f"[`{label}`]({name}.md)" if name in NAMES else f"[`{label}`]({parent}.md#{member})"


def code(text: str) -> str:
    return f"```python\n{text}\n```"


def signature(name: str, function: griffe.Function) -> str:
    parts = []
    for parameter in function.parameters:
        if parameter.kind is griffe.ParameterKind.keyword_only and "*" not in parts:
            parts.append("*")
        if parameter.kind is griffe.ParameterKind.var_keyword:
            parts.append(f"**{parameter.name}")
        elif parameter.name != "self" and not parameter.name.startswith("_"):
            default = "" if parameter.default is None else f"={parameter.default}"
            parts.append(parameter.name + default)
    listed = ", ".join(parts)
    if len(name + listed) > SIGNATURE_WIDTH:
        listed = "\n" + textwrap.indent(textwrap.fill(listed, SIGNATURE_WIDTH - 4), "    ") + "\n"
    return code(f"{name}({listed})")


def type_of(annotation: griffe.Expr | str | None) -> str:
    """Returns a type as readers write it, or an empty string if it says nothing."""
    text = str(annotation).replace("os.PathLike[str]", "PathLike")
    if text in ("None", "Any", "T"):
        return ""
    return f'<span class="py-type">{text}</span>'.replace("[", r"\[").replace("|", r"\|")


def field(title: str, items: Iterable[str]) -> str:
    bullets = "\n".join("- " + " ".join(item.split()) for item in items)
    return f'<p class="py-field">{title}</p>\n\n{bullets}'


def named(item: griffe.DocstringNamedElement, anchor: str = "") -> str:
    kind = type_of(item.annotation)
    name = item.name.replace("*", r"\*")
    suffix = f" ({kind})" if kind else ""
    return f"{anchor}**{name}**{suffix} &ndash; {item.description}"


def unnamed(item: griffe.DocstringElement) -> str:
    parts = [type_of(item.annotation), item.description]
    return " &ndash; ".join(part for part in parts if part)


def body(item: griffe.Object, page: str) -> Iterator[str]:
    """Yields the sections of a docstring as Markdown."""
    # Links come first, because the parser would take the colon of a role for the end of a type.
    linked = ROLE.sub(lambda reference: link(reference, page), item.docstring.value)
    sections = griffe.Docstring(linked, parent=item).parse(
        "google", warn_missing_types=False, returns_multiple_items=False, returns_named_value=False
    )
    for section in sections:
        kind = section.kind.value
        value = section.value
        if kind == "text":
            text, _, example = value.partition("Example::")
            yield text
            if example:
                yield '<p class="py-field">Example</p>\n\n' + code(textwrap.dedent(example).strip())
        elif kind == "parameters":
            yield field("Parameters", map(named, value))
        elif kind == "attributes":
            yield field("Attributes", (named(one, f'<a id="{one.name}"></a>') for one in value))
        elif kind in ("returns", "yields"):
            yield field(kind.title(), map(unnamed, value))
        elif kind == "raises":
            yield field(
                "Raises", (f"**{one.annotation}** &ndash; {one.description}" for one in value)
            )
        else:
            sys.exit(
                f"The docstring of {item.path} has a section of the unsupported kind '{kind}'."
            )


def is_documented(member: griffe.Object) -> bool:
    if not member.docstring or member.name.startswith("_"):
        return False
    return ":meta private:" not in member.docstring.value


def page_of(name: str, item: griffe.Object) -> Iterator[str]:
    """Yields the blocks of the page for a function or a class."""
    yield f"# {name.rpartition('.')[2]}"
    constructor = item.members.get("__init__") if item.is_class else item
    # Users do not construct the classes whose docstring has no arguments, such as results.
    is_called = item.is_function or "Args:" in item.docstring.value
    prefix = "class " if item.is_class else ""
    yield signature(prefix + name, constructor) if is_called else code(prefix + name)
    yield from body(item, name)
    members = [one for one in item.members.values() if is_documented(one)]
    for title, is_method in ("Properties", False), ("Methods", True):
        chosen = [one for one in members if one.is_function == is_method]
        if chosen:
            yield f"## {title}"
        for member in chosen:
            yield f"### {member.name}"
            own = f"{item.name}.{member.name}"
            if member.is_function:
                yield signature(own, member)
            else:
                yield code(f"{own}: {member.annotation}")
            yield from body(member, name)


def navigation() -> str:
    entries = [{"name": "Overview", "href": "index.md"}]
    for section in INDEX.split("\n## ")[1:]:
        entries.append({"name": section.partition("\n")[0]})
        entries += [
            {"name": name.rpartition(".")[2], "href": f"{name}.md"} for name in ROW.findall(section)
        ]
    return json.dumps(entries, indent=2)  # JSON is valid YAML


def main(output: Path) -> None:
    logging.getLogger("griffe").addHandler(FailOnWarning(logging.WARNING))
    package = griffe.load(
        "dpwa", search_paths=[REPOSITORY / "python" / "src"], allow_inspection=False
    )
    if missing := {f"dpwa.{name}" for name in package.exports} - set(NAMES):
        sys.exit(
            f"Add these public names to docs/reference/python-api.md: {', '.join(sorted(missing))}"
        )

    output.mkdir(parents=True)
    for name in NAMES:
        item = package[name.removeprefix("dpwa.")]
        text = "\n\n".join(page_of(name, item.final_target if item.is_alias else item))
        (output / f"{name}.md").write_text(text + "\n", "utf-8")

    # The committed index cannot link to pages that exist only on the site, so the site redirects it
    # to this copy.
    index = re.sub(r"\]\((?=[\w-]+\.md)", "](~/docs/reference/", INDEX)
    index = index.replace("](../", "](~/docs/")
    (output / "index.md").write_text(ROW.sub(r"| [`\1`](\1.md)", index), "utf-8")
    (output / "toc.yml").write_text(navigation(), "utf-8")


if __name__ == "__main__":
    main(Path(sys.argv[1]))
