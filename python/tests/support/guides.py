"""Runs code that is taken from the documentation."""

import functools
import re
import warnings

import torch
from torch.nn import functional
from torch.utils.data import DataLoader

import dpwa
from tests.support.paths import REPOSITORY

GUIDE = REPOSITORY / "docs/guides/trainers.md"


def from_guide(name, **names):
    """Returns a function or a class that the guide defines."""
    blocks = re.findall(r"```python\n(.*?)```", GUIDE.read_text("utf-8"), re.DOTALL)
    (block,) = (block for block in blocks if re.match(rf"(def|class) {name}\(", block))
    names.update(dpwa=dpwa, DataLoader=DataLoader, functional=functional)
    names.update(torch=torch, functools=functools, warnings=warnings)
    exec(block, names)
    return names[name]
