"""Scales an optimizer's settings for the number of workers; see ``docs/concepts/recipes.md``.

The settings are changed just before each step and restored right after it, so that schedulers, logs
and checkpoints only ever see the script's values.
"""

from __future__ import annotations

import contextlib
import functools
import math
from collections.abc import Iterator, Sequence
from typing import Any, Callable

import torch
from torch.optim import Optimizer

from .._native import abi
from .._native.library import STATISTICS
from .._native.log import LOGGER
from ..factors import StepFactors, scaled_betas
from .foreign import ForeignOptimizer
from .groups import ParamGroup, setting_like
from .hooks import StepArguments, StepHooks
from .kinds import has_decoupled_decay, is_torchao_adam, kind_of
from .slope import SlopeProbe


class StepRates:
    """Applies the engine's scale to the optimizers, or stops them from changing a frozen model.

    Args:
        is_scaled: ``False`` to leave the settings unchanged.
        measures_slope: Whether the engine may raise the learning rate by the slope of the loss.
            That needs a single optimizer of PyTorch, so it has no effect with others.
        before: Is called before each step, while the optimizer still has the script's settings.
        after: Is called after each step, when it has them again.

    Attributes:
        kind: The kind of optimizer for which the engine computes its scale.
        is_frozen: Whether :meth:`freeze` has been called.
        frozen_steps: The number of steps that the last optimizer has taken since then.
    """

    def __init__(
        self,
        optimizers: Sequence[Optimizer],
        is_scaled: bool,
        measures_slope: bool = False,
        before: Callable[[Optimizer], None] = lambda _: None,
        after: Callable[[Optimizer], None] = lambda _: None,
    ) -> None:
        self._last_optimizer = optimizers[-1]
        self._before = before
        self._after = after

        kinds = [kind_of(optimizer) if is_scaled else abi.UNSCALED for optimizer in optimizers]
        self.kind = abi.ADAM if abi.ADAM in kinds else kinds[-1]
        self._kinds = dict(zip(optimizers, kinds))
        self._scale = abi.Scale(learning_rate=1, weight_decay=1, boost=1)
        self._relative_size = 1.0
        self._has_warned_of_size = False
        # The schedule of a foreign optimizer cannot be seen, and its gradients may not exist yet.
        is_readable = len(optimizers) == 1 and not isinstance(optimizers[0], ForeignOptimizer)
        self._probe = SlopeProbe(optimizers[0]) if measures_slope and is_readable else None
        #: the group, the key and the script's value of each setting that is currently overridden
        self._overridden: list[tuple[ParamGroup, str, object]] = []

        self.is_frozen = False
        self.frozen_steps = 0
        #: each buffer with running statistics, and its value when the model was frozen
        self._statistics: list[tuple[torch.Tensor, torch.Tensor]] = []

        # torch.compile(optimizer.step) traces a closure, and would lose these methods' effects.
        methods = self._restore, self._measure_slope, self._apply
        self._uncompiled = [torch.compiler.disable(method) for method in methods]
        self._hooks = [
            StepHooks(optimizer, self._before_step, self._after_step) for optimizer in optimizers
        ]

    def scale(self, scale: abi.Scale, size: float = 1) -> None:
        """Sets the factors for the next step.

        Args:
            scale: The engine's scale for an optimizer of the :attr:`kind`.
            size: The number of ranks in this worker, divided by the mean over all workers.
        """
        self._scale = abi.Scale.from_buffer_copy(scale)
        self._relative_size = size
        if size != 1 and not self._has_warned_of_size:
            self._has_warned_of_size = True
            LOGGER.warning(
                "This worker has %.2f times as many ranks as the average worker seen so far, so "
                "Dpwa also multiplies Adam's learning rate by %.2f and SGD's by %.2f. Pass "
                "scale_lr=False to disable this.",
                size,
                math.sqrt(size),
                size,
            )

    def take_slope(self) -> abi.Slope:
        """Returns what has been measured since the last call, for the engine's next scale."""
        return self._probe.take() if self._probe else abi.Slope()

    def freeze(self, models: Sequence[torch.nn.Module]) -> None:
        """Makes further steps no-ops, which also undo any change to the running statistics."""
        self.is_frozen = True
        self.frozen_steps = 0
        every = torch.nn.ModuleList(models)
        # Keras keeps its statistics in frozen parameters.
        tensors = [*every.named_buffers(), *every.named_parameters()]
        self._statistics = [
            (tensor, tensor.detach().clone())
            for name, tensor in tensors
            if name.endswith(STATISTICS)
        ]

    @contextlib.contextmanager
    def marked_step(self, optimizer: ForeignOptimizer) -> Iterator[StepFactors]:
        """Does around a block what the hooks do around the step of one of PyTorch's optimizers."""
        if not self._hooks:
            yield StepFactors(learning_rate=1, weight_decay=1, adam=None)
            return
        self._before(optimizer)
        self._apply(optimizer)
        (group,) = optimizer.param_groups
        adam = self._scale if self._scales_betas(self._kinds[optimizer]) else None
        factors = StepFactors(group["lr"], group["weight_decay"], adam)
        self._restore()
        yield factors
        self._after_step(optimizer)

    def remove(self) -> None:
        """Restores the script's settings, and removes the hooks from the optimizers."""
        self._restore()
        while self._hooks:
            self._hooks.pop().remove()
        if self._probe:
            self._probe.free()

    def _before_step(
        self, optimizer: Optimizer, args: tuple[Any, ...], kwargs: dict[str, Any]
    ) -> StepArguments | None:
        self._before(optimizer)
        self._restore()  # The previous step may have raised an exception before it could.

        # The first positional argument is the optimizer itself.
        closure = kwargs.get("closure") or next(iter(args[1:]), None)
        if not callable(closure):
            self._measure_slope()
        self._apply(optimizer)
        if not callable(closure) or not (self._overridden or self._scale.needs_slope):
            return None
        closure = self._with_script_settings(closure, optimizer)
        if "closure" in kwargs:
            return args, {**kwargs, "closure": closure}
        return (args[0], closure, *args[2:]), kwargs

    def _with_script_settings(
        self, closure: Callable[[], object], optimizer: Optimizer
    ) -> Callable[[], object]:
        """Wraps a closure. Lightning's is the whole training step, which may use the settings."""
        restore, measure_slope, apply = self._uncompiled

        @functools.wraps(closure, updated=())
        def wrapper() -> object:
            restore()
            try:
                loss = closure()
                measure_slope()
                return loss
            finally:
                apply(optimizer)

        return wrapper

    def _measure_slope(self) -> None:
        """Call it when the gradients are complete, and the optimizer has the script's settings."""
        if self._probe is None:
            return
        if self.is_frozen or not self._scale.needs_slope:
            self._probe.forget()
            return
        self._probe.measure()
        if self._probe.has_schedule_risen:
            self._scale.learning_rate /= self._scale.boost
            self._scale.weight_decay *= self._scale.boost
            self._scale.boost = 1

    def _after_step(self, optimizer: Optimizer) -> None:
        self._restore()
        if self.is_frozen and optimizer is self._last_optimizer:
            self.frozen_steps += 1
        for buffer, frozen_value in self._statistics:
            buffer.data.copy_(frozen_value)
        self._after(optimizer)

    def _apply(self, optimizer: Optimizer) -> None:
        """Overrides the settings. Call it while the optimizer has those of the script."""
        kind = self._kinds[optimizer]
        if self.is_frozen:
            self._disable(optimizer)
        elif kind != abi.UNSCALED:
            self._scale_settings(optimizer, kind)

    def _disable(self, optimizer: Optimizer) -> None:
        for group in optimizer.param_groups:
            if group.get("lr") is None:
                # This optimizer computes its own learning rate, so it must not get any gradients.
                optimizer.zero_grad(set_to_none=True)
            else:
                self._scale_rate(group, 0)

    def _scale_settings(self, optimizer: Optimizer, kind: int) -> None:
        scale = self._scale
        size_factor = self._size_factor(kind)
        rate_factor = size_factor
        scales_decay = False
        if kind == self.kind:
            rate_factor *= scale.learning_rate
            scales_decay = kind != abi.SGD
        scales_betas = self._scales_betas(kind)

        for group in optimizer.param_groups:
            self._scale_rate(group, rate_factor)
            if scales_decay and has_decoupled_decay(optimizer, group):
                self._scale_decay(optimizer, group, scale.weight_decay / size_factor)
            if scales_betas and "betas" in group:
                self._scale_betas(group)

    def _scales_betas(self, kind: int) -> bool:
        return kind == abi.ADAM and (self._scale.beta1_phase != 0 or self._scale.beta2_power > 1)

    def _size_factor(self, kind: int) -> float:
        """Returns the factor for the learning rate that weights this worker by its batch size.

        Exchanges give all workers the same weight, although a larger island trains on more samples.
        SGD's step is independent of the batch size, and Adam's already grows with its square root.
        """
        if kind == abi.SGD:
            return self._relative_size
        return math.sqrt(self._relative_size)

    def _scale_rate(self, group: ParamGroup, factor: float) -> None:
        if factor != 1 and group.get("lr") is not None:
            self._override(group, "lr", group["lr"] * factor)

    def _scale_decay(self, optimizer: Optimizer, group: ParamGroup, factor: float) -> None:
        decay = group.get("weight_decay")
        if not decay:
            return
        scaled = decay * factor
        if is_torchao_adam(optimizer):
            # torchao compiles its step again for each new float, but not for a new tensor.
            scaled = torch.as_tensor(scaled, dtype=torch.float32, device="cpu")
        self._override(group, "weight_decay", scaled)

    def _scale_betas(self, group: ParamGroup) -> None:
        betas = group["betas"]
        scaled = scaled_betas(self._scale, betas)
        if torch.is_tensor(group["lr"]) and scaled[0] < betas[0]:
            # Such a step is often compiled, and each new float would compile it again. torchao's
            # quantized moments accept no tensors as betas, so rounding limits the number of values.
            scaled[0] = min(betas[0], round(scaled[0], 1))
        self._override(group, "betas", tuple(map(setting_like, betas, scaled)))

    def _override(self, group: ParamGroup, key: str, value: object) -> None:
        self._overridden.append((group, key, group[key]))
        group[key] = value

    def _restore(self) -> None:
        while self._overridden:
            group, key, value = self._overridden.pop()
            group[key] = value
