"""The template that an unchanged Accelerate script must follow, and the refusal of all others.

docs/reference/frameworks.md#accelerate-scripts has this contract for users::

    model, optimizer, loader, scheduler = accelerator.prepare(model, optimizer, loader, scheduler)
    global_step = 0
    for epoch in range(math.ceil(args.max_train_steps / steps_per_epoch)):
        for batch in loader:
            with accelerator.accumulate(model):
                accelerator.backward(model(**batch).loss)
                optimizer.step()
                scheduler.step()
                optimizer.zero_grad()
            if accelerator.sync_gradients:
                global_step += 1
            if global_step >= args.max_train_steps:
                break

This module checks what is known when the loop begins. ``worker`` checks the steps.
"""

from __future__ import annotations

import dataclasses
import math
from typing import TYPE_CHECKING, Any

import torch
from torch.optim.lr_scheduler import LRScheduler
from torch.utils.data import DataLoader

from ..._data import length_of
from ..._native.engine import ConfigurationError
from ..._process.options import with_environment
from ..._schedules.watch import outermost
from .variables import Variables

if TYPE_CHECKING:
    from accelerate import Accelerator

LENGTH = "max_train_steps"
COUNTERS = ("global_step", "completed_steps")

# Some scripts of diffusers index these lists with the position in their loop. In a worker, that
# is not the position of the batch.
CACHES_BY_POSITION = (
    "latents_cache",
    "cond_latents_cache",
    "prompt_embeds_cache",
    "t5_prompt_cache",
    "cached_text_embeddings",
    "bundle_cache",
)

# The scripts that have this variable index all their caches by sample, which is right in a worker.
CACHE_BY_SAMPLE = "instance_latents_cache"

# kohya keeps its text encoders in a list.
MAX_LISTED_MODELS = 4

EDITS = """\
To make it a worker, add these lines, as docs/guides/frameworks.md#accelerate explains:

    import dpwa
    dpwa.init()  # before you create the Accelerator
    loader = dpwa.join(model, optimizer, loader, steps=STEPS, scheduler=scheduler, ddp_ranks=1)
    for batch in loader:  # in place of the loops over epochs and batches, and without a break
        ...
    loader.finish()  # before you save the model

If these steps only prepare the training, set DPWA_REQUIRE_JOIN=0."""


class OtherScriptError(ConfigurationError):
    """The script does not follow the template."""

    def __init__(self, reason: str, remedy: str = EDITS) -> None:
        super().__init__(f"This Accelerate script cannot run unchanged, because {reason}. {remedy}")


@dataclasses.dataclass
class Prepared:
    """The objects that the script has got from ``accelerator.prepare()``."""

    models: list[torch.nn.Module] = dataclasses.field(default_factory=list)
    optimizers: list[torch.optim.Optimizer] = dataclasses.field(default_factory=list)
    schedulers: list[Any] = dataclasses.field(default_factory=list)
    #: The first loader, which the template trains on.
    loader: DataLoader | None = None

    def add(self, value: object) -> None:
        known = [*self.models, *self.optimizers, *self.schedulers]
        if any(value is one for one in known):
            return
        if isinstance(value, torch.nn.Module):
            self.models.append(value)
        elif isinstance(value, torch.optim.Optimizer):
            self.optimizers.append(value)
        elif type(value).__name__ == "AcceleratedScheduler":
            self.schedulers.append(value)
        elif isinstance(value, DataLoader) and self.loader is None:
            self.loader = value


@dataclasses.dataclass(frozen=True)
class Script:
    """What a script of the template would do in one process.

    Attributes:
        counter: The name of the variable that counts the optimizer steps.
        first_step: Its value before the loop, which is not 0 after a resume.
        first_epoch: The epoch with which the loop begins.
    """

    models: list[torch.nn.Module]
    optimizer: torch.optim.Optimizer
    schedulers: list[Any]
    loader: DataLoader
    steps: int
    steps_per_epoch: int
    accumulation: int
    counter: str
    first_step: int
    first_epoch: int
    output_dir: str | None

    @property
    def epochs(self) -> int:
        """The number of epochs, of which the last may be partial."""
        return math.ceil(self.steps / self.steps_per_epoch)


def find_variables() -> Variables:
    """Returns the variables of the function that has the training loop."""
    variables = Variables.of_caller_with(COUNTERS)
    if variables is None:
        raise OtherScriptError(f"its loop has no counter named {' or '.join(COUNTERS)}")
    return variables


def read_script(
    accelerator: Accelerator, prepared: Prepared, variables: Variables, has_loaded_state: bool
) -> Script:
    """Describes the script at the start of its loop, or raises an ``OtherScriptError``."""
    values = variables.read()
    _require_one_process(accelerator)
    _require_no_cache_by_position(values)
    if len(prepared.optimizers) != 1:
        raise OtherScriptError(f"it has prepared {len(prepared.optimizers)} optimizers, not one")
    steps = _number(values, LENGTH)
    if steps < 1:
        raise OtherScriptError(f"it has no number of steps in {LENGTH} or args.{LENGTH}")
    assert prepared.loader is not None
    batches = length_of(prepared.loader)
    if not batches:
        raise OtherScriptError("its loader has no length")

    # Older scripts accumulate by themselves, and do not tell Accelerate.
    accumulation = max(
        accelerator.gradient_accumulation_steps, _number(values, "gradient_accumulation_steps")
    )
    steps_per_epoch = math.ceil(batches / accumulation)
    if 0 < _number(values, "num_train_epochs") * steps_per_epoch < steps:
        raise OtherScriptError(f"its num_train_epochs end before its {LENGTH}")

    counter = next(name for name in COUNTERS if name in values)
    first_step = values[counter]
    if type(first_step) is not int:
        raise OtherScriptError(f"its {counter} is not an int")

    optimizer = prepared.optimizers[0]
    output_dir = _setting(values, "output_dir")
    return Script(
        models=_trained_models(prepared.models, optimizer),
        optimizer=optimizer,
        schedulers=prepared.schedulers or _unprepared_schedulers(values),
        loader=prepared.loader,
        steps=steps,
        steps_per_epoch=steps_per_epoch,
        accumulation=accumulation,
        counter=counter,
        first_step=first_step,
        first_epoch=_first_epoch(values, first_step, steps_per_epoch, has_loaded_state),
        output_dir=output_dir if isinstance(output_dir, str) else None,
    )


def find_frozen_models(
    values: dict[str, Any], averages: list[object]
) -> dict[str, torch.nn.Module]:
    """Returns the models among a script's variables that it does not train, such as its VAE."""
    named = {}
    for name, value in values.items():
        if type(value) in (list, tuple) and len(value) <= MAX_LISTED_MODELS:
            named.update({f"{name}.{index}": part for index, part in enumerate(value)})
        else:
            named[name] = value
    return {
        name: model
        for name, model in named.items()
        if isinstance(model, torch.nn.Module)
        and not (model.training and any(one.requires_grad for one in model.parameters()))
        and not any(model is average for average in averages)
    }


def _setting(values: dict[str, Any], name: str) -> object:
    """Returns a variable, or else the field of ``args`` with that name; ``None`` without either."""
    if values.get(name) is not None:
        return values[name]
    return getattr(values.get("args"), name, None)


def _number(values: dict[str, Any], name: str) -> int:
    """Returns a setting that is a whole number, or else 0."""
    value = _setting(values, name)
    return value if isinstance(value, int) else 0


def _require_one_process(accelerator: Accelerator) -> None:
    if accelerator.num_processes > 1:
        raise OtherScriptError(
            f"this worker consists of {accelerator.num_processes} processes",
            "Start one worker for each GPU, with: dpwa run --workers N accelerate launch "
            "--num_processes 1 ...",
        )
    if with_environment().get("ddp_ranks", 1) != 1:
        raise OtherScriptError(
            "DPWA_DDP_RANKS is set", f"Remove it, and multiply {LENGTH} by that number instead."
        )


def _require_no_cache_by_position(values: dict[str, Any]) -> None:
    if CACHE_BY_SAMPLE in values:
        return
    for name in CACHES_BY_POSITION:
        if length_of(values.get(name)):
            raise OtherScriptError(
                f"it looks up {name} by the position in its loop, where a worker has other images "
                "than when that cache was filled",
                "Turn the cache off: remove --cache_latents and --caption_column. Or edit the "
                "script, so that its dataset returns the cached tensors with each image.",
            )


def _trained_models(
    models: list[torch.nn.Module], optimizer: torch.optim.Optimizer
) -> list[torch.nn.Module]:
    """Returns the models that have the optimizer's parameters. Scripts prepare frozen ones too."""
    missing = {id(weight) for group in optimizer.param_groups for weight in group["params"]}
    trained = []
    for model in models:
        weights = {id(weight) for weight in model.parameters()}
        if weights & missing:
            trained.append(model)
            missing -= weights
    if missing:
        raise OtherScriptError("its optimizer has parameters that are in no prepared model")
    return trained


def _unprepared_schedulers(values: dict[str, Any]) -> list[Any]:
    return list(outermost({one for one in values.values() if isinstance(one, LRScheduler)}))


def _first_epoch(
    values: dict[str, Any], first_step: int, steps_per_epoch: int, has_loaded_state: bool
) -> int:
    """The counter alone does not tell the epoch, because kohya resumes with a counter of 0."""
    epoch = values.get("epoch")
    if not isinstance(epoch, int):
        return first_step // steps_per_epoch
    if first_step or has_loaded_state:
        return epoch
    if epoch > 1:  # some scripts count from 1
        raise OtherScriptError(
            f"it begins with epoch {epoch}, but has not loaded a state",
            "Resume from a state that the script has saved, or lower the number of epochs instead.",
        )
    return 0
