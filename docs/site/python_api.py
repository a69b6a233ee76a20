"""Generates the Python API reference as Markdown pages for docfx: python docs/site/python_api.py OUTPUT

The tables in docs/reference/python-api.md decide which names get a page, and how the navigation groups them.
Griffe reads the signatures and the Google-style docstrings without importing the package, so this needs neither PyTorch nor the compiled
engine. It fails on a public name that the tables omit, on a reference to an undocumented name, and on a documented argument that does
not exist.
"""
import json
import logging
import re
import sys
import textwrap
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
    def emit(self, record):
        sys.exit(record.getMessage())


def link(reference, page):
    """Converts a Sphinx role such as :meth:`~dpwa.Worker.step` to a link. docfx then checks the anchor."""
    role, is_short, target = reference.groups()
    name = target if target.startswith("dpwa.") else f"{page}.{target}"
    parent, _, member = name.rpartition(".")
    if name not in NAMES and parent not in NAMES:
        sys.exit(f"The documentation of {page} refers to {target}, which is not listed in docs/reference/python-api.md.")
    label = (member if is_short else target) + ("()" if role in ("func", "meth") else "")
    return f"[`{label}`]({name}.md)" if name in NAMES else f"[`{label}`]({parent}.md#{member})"


def code(text):
    return f"```python\n{text}\n```"


def signature(name, function):
    parts = []
    for parameter in function.parameters:
        if parameter.kind is griffe.ParameterKind.keyword_only and "*" not in parts:
            parts.append("*")
        if parameter.kind is griffe.ParameterKind.var_keyword:
            parts.append(f"**{parameter.name}")
        elif parameter.name != "self" and not parameter.name.startswith("_"):
            parts.append(parameter.name + ("" if parameter.default is None else f"={parameter.default}"))
    listed = ", ".join(parts)
    if len(name + listed) > SIGNATURE_WIDTH:
        listed = "\n" + textwrap.indent(textwrap.fill(listed, SIGNATURE_WIDTH - 4), "    ") + "\n"
    return code(f"{name}({listed})")


def type_of(annotation):
    """Returns a type as readers write it, or an empty string if it says nothing."""
    text = str(annotation).replace("os.PathLike[str]", "PathLike")
    return "" if text in ("None", "Any", "T") else f'<span class="py-type">{text}</span>'.replace("[", r"\[").replace("|", r"\|")


def field(title, items):
    return f'<p class="py-field">{title}</p>\n\n' + "\n".join("- " + " ".join(item.split()) for item in items)


def named(item, anchor=""):
    kind = type_of(item.annotation)
    name = item.name.replace("*", r"\*")
    return f"{anchor}**{name}**{kind and f' ({kind})'} &ndash; {item.description}"


def body(item, page):
    """Yields the sections of a docstring as Markdown."""
    # Links come first, because the parser would take the colon of a role for the end of a type.
    docstring = griffe.Docstring(ROLE.sub(lambda reference: link(reference, page), item.docstring.value), parent=item)
    for section in docstring.parse("google", warn_missing_types=False, returns_multiple_items=False, returns_named_value=False):
        kind, value = section.kind.value, section.value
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
            yield field(kind.title(), (" &ndash; ".join(filter(None, [type_of(one.annotation), one.description])) for one in value))
        elif kind == "raises":
            yield field("Raises", (f"**{one.annotation}** &ndash; {one.description}" for one in value))
        else:
            sys.exit(f"The docstring of {item.path} has a section of the unsupported kind '{kind}'.")


def is_documented(member):
    return member.docstring and not member.name.startswith("_") and ":meta private:" not in member.docstring.value


def page_of(name, item):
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
        if chosen := [one for one in members if one.is_function == is_method]:
            yield f"## {title}"
        for member in chosen:
            yield f"### {member.name}"
            own = f"{item.name}.{member.name}"
            yield signature(own, member) if member.is_function else code(f"{own}: {member.annotation}")
            yield from body(member, name)


def navigation():
    entries = [{"name": "Overview", "href": "index.md"}]
    for section in INDEX.split("\n## ")[1:]:
        entries.append({"name": section.partition("\n")[0]})
        entries += [{"name": name.rpartition(".")[2], "href": f"{name}.md"} for name in ROW.findall(section)]
    return json.dumps(entries, indent=2)  # JSON is valid YAML


def main(output):
    logging.getLogger("griffe").addHandler(FailOnWarning(logging.WARNING))
    package = griffe.load("dpwa", search_paths=[REPOSITORY / "python" / "src"], allow_inspection=False)
    if missing := {f"dpwa.{name}" for name in package.exports} - set(NAMES):
        sys.exit(f"Add these public names to docs/reference/python-api.md: {', '.join(sorted(missing))}")

    output.mkdir(parents=True)
    for name in NAMES:
        item = package[name.removeprefix("dpwa.")]
        text = "\n\n".join(page_of(name, item.final_target if item.is_alias else item))
        (output / f"{name}.md").write_text(text + "\n", "utf-8")

    # The committed index cannot link to pages that exist only on the site, so the site redirects it to this copy.
    index = re.sub(r"\]\((?=[\w-]+\.md)", "](~/docs/reference/", INDEX).replace("](../", "](~/docs/")
    (output / "index.md").write_text(ROW.sub(r"| [`\1`](\1.md)", index), "utf-8")
    (output / "toc.yml").write_text(navigation(), "utf-8")


if __name__ == "__main__":
    main(Path(sys.argv[1]))
