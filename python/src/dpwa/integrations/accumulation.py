"""Finds the programs whose meaning may depend on their gradient accumulation, which is then not divided among the workers."""
from __future__ import annotations

import dis
import inspect
from collections.abc import Iterable
from typing import Any

from ..data import share_of

# Dpwa knows what the classes of these packages do with the accumulation.
KNOWN = ("transformers.", "lightning.", "pytorch_lightning.", "dpwa.")


def why_loader_keeps(loader: Any) -> str | None:
    share = share_of(loader)
    if share is None or share.is_own:
        return "each worker reads its own data"
    return "the sampler repeats its batches" if share.order.repeats > 1 else None


def why_code_keeps(owners: Iterable[Any], attribute: str, only_if_set: bool = False, harmless: Iterable[str] = ()) -> str | None:
    """Names a method of some objects that uses an attribute of this name. Notebooks have no source files, so this reads the bytecode."""
    for kind in (kind for owner in owners for kind in type(owner).__mro__ if not kind.__module__.startswith(KNOWN)):
        for name, member in vars(kind).items():
            function = member.fget if isinstance(member, property) else member
            code = inspect.isfunction(function) and getattr(inspect.unwrap(function), "__code__", None)
            uses = {one.opname for one in dis.get_instructions(code) if one.argval == attribute} if inspect.iscode(code) else set()
            if name not in harmless and ("STORE_ATTR" in uses if only_if_set else uses):
                return f"{kind.__name__}.{name} uses {attribute}"
    return None
