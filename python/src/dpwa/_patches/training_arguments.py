"""Makes ``TrainingArguments`` save in the run's main process. Its rank and world size come from accelerate."""
from typing import Any

from .._process import identity
from . import versions

PATCHED = ("should_save", "main_process_first")


def patch(module: Any, _: identity.WorkerInfo) -> None:
    arguments = module.TrainingArguments
    versions.require("transformers", arguments, PATCHED)
    arguments.should_save = property(lambda _: identity.is_main_process())
    arguments.main_process_first = lambda *_, **__: identity.main_process_first()
