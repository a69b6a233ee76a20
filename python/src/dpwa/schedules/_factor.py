"""Scales an optimizer's settings only for the duration of each step, so that schedulers, logs and checkpoints see the user's values."""

from __future__ import annotations

import ctypes
import functools
import math
from collections.abc import Sequence
from typing import Any, Callable

import torch

from .._native import abi, engine
from .._native.engine import LOGGER
from .._native.library import STATISTICS
from ._hooks import StepHooks
from ._kinds import has_decoupled_decay, is_torchao_adam, kind_of


class StepRates:
    """Applies the engine's scale to the optimizers, and sets all learning rates to 0 while the model is frozen.

    Exchanges give all workers the same weight, so the size of an island also scales its learning rate; see
    :meth:`scale`.

    Args:
        is_scaled: ``False`` to leave the settings unchanged.
        before: Is called with the optimizer before each step, while it still has the user's learning rates.
        after: Is called after each step, when it has them again.
    """

    def __init__(
        self,
        optimizers: Sequence[torch.optim.Optimizer],
        is_scaled: bool,
        before: Callable[[Any], None] = lambda _: None,
        after: Callable[[Any], None] = lambda _: None,
    ) -> None:
        self.is_frozen = False
        self.frozen_steps = 0  #: steps that the last optimizer has taken since the model was frozen
        self._last, self._before, self._after = optimizers[-1], before, after
        kinds = [kind_of(one) if is_scaled else abi.UNSCALED for one in optimizers]
        self.kind = (
            abi.ADAM if abi.ADAM in kinds else kinds[-1]
        )  #: the kind that the engine's scale is for
        self._kinds = dict(zip(optimizers, kinds))
        self._scale, self._size, self._has_told_size = abi.Scale(1, 1), 1.0, False
        self._changed: list[tuple[dict[str, Any], str, Any]] = []
        self._statistics: list[tuple[torch.Tensor, torch.Tensor]] = []
        self._hooks = [StepHooks(one, self._change, self._stepped) for one in optimizers]

    def scale(self, scale: abi.Scale, size: float = 1) -> None:
        """Sets the factors for the next step.

        Args:
            scale: The engine's scale for an optimizer of the :attr:`kind`.
            size: The number of ranks in this worker, divided by the mean over all workers. It weights this worker by its
                batch size: SGD's step is independent of the batch size, and Adam's grows with its square root.
        """
        self._scale, self._size = abi.Scale.from_buffer_copy(scale), size
        if self._size != 1 and not self._has_told_size:
            self._has_told_size = True
            LOGGER.warning(
                "This worker has %.2f times as many ranks as the average worker seen so far, so Dpwa also multiplies Adam's "
                "learning rate by %.2f and SGD's by %.2f. Pass scale_lr=False to disable this.",
                size,
                math.sqrt(size),
                size,
            )

    def freeze(self, models: Sequence[torch.nn.Module]) -> None:
        """Makes further steps no-ops. Each one also restores the running statistics that the forward pass has changed."""
        self.is_frozen, self.frozen_steps = True, 0
        self._statistics = [
            (buffer, buffer.clone())
            for name, buffer in torch.nn.ModuleList(models).named_buffers()
            if name.endswith(STATISTICS)
        ]

    def remove(self) -> None:
        self._restore()
        for hook in self._hooks:
            hook.remove()

    def _change(
        self, optimizer: torch.optim.Optimizer, arguments: tuple[Any, ...], options: dict[str, Any]
    ) -> Any:
        self._before(optimizer)
        self._apply(optimizer)
        closure = options.get("closure") or next(iter(arguments[1:]), None)
        if not self._changed or not callable(closure):
            return None

        # In Lightning, the closure is the whole training step, which may read or set the learning rate.
        @functools.wraps(closure, updated=())
        def with_own_rates() -> Any:
            self._restore()
            try:
                return closure()
            finally:
                self._apply(optimizer)

        if "closure" in options:
            return arguments, {**options, "closure": with_own_rates}
        return (arguments[0], with_own_rates, *arguments[2:]), options

    def _apply(self, optimizer: torch.optim.Optimizer) -> None:
        self._restore()  # in case the previous step raised an exception
        kind, scale = self._kinds[optimizer], self._scale
        size = (
            1 if kind == abi.UNSCALED else self._size if kind == abi.SGD else math.sqrt(self._size)
        )
        for group in optimizer.param_groups:
            if self.is_frozen:
                self._multiply(group, "lr", 0)
                if group.get("lr") is None:
                    optimizer.zero_grad(
                        set_to_none=True
                    )  # this optimizer computes its own learning rate
            elif kind != abi.UNSCALED:
                self._multiply(
                    group, "lr", size * (scale.learning_rate if kind == self.kind else 1)
                )
                if kind == self.kind != abi.SGD and has_decoupled_decay(optimizer, group):
                    self._scale_decay(optimizer, group, scale.weight_decay / size)
                if kind == abi.ADAM and (scale.beta1_phase or scale.beta2_power > 1):
                    self._scale_betas(group)

    def _multiply(self, group: dict[str, Any], key: str, factor: float) -> None:
        if factor != 1 and group.get(key) is not None:
            self._changed.append((group, key, group[key]))
            group[key] = group[key] * factor

    def _scale_decay(
        self, optimizer: torch.optim.Optimizer, group: dict[str, Any], factor: float
    ) -> None:
        own = group.get("weight_decay")
        if not own:
            return
        scaled = own * factor
        if is_torchao_adam(optimizer):
            # It compiles its step again for each new float, but not for a tensor. Its quantized moments accept no tensors as betas.
            scaled = torch.as_tensor(scaled, dtype=torch.float32, device="cpu")
        self._changed.append((group, "weight_decay", own))
        group["weight_decay"] = scaled

    def _scale_betas(self, group: dict[str, Any]) -> None:
        own = group["betas"]
        betas = (ctypes.c_double * len(own))(*map(float, own))
        engine.check(engine.load().dpwa_scale_betas(self._scale, betas))
        if torch.is_tensor(group["lr"]) and betas[0] < own[0]:
            betas[0] = min(
                own[0], round(betas[0], 1)
            )  # such a step is often compiled, and each new float would compile it again
        self._changed.append((group, "betas", own))
        group["betas"] = tuple(
            torch.full_like(old, new) if torch.is_tensor(old) else new
            for old, new in zip(own, betas)
        )

    def _stepped(self, optimizer: torch.optim.Optimizer) -> None:
        self._restore()
        self.frozen_steps += self.is_frozen and optimizer is self._last
        for buffer, values in self._statistics:
            buffer.data.copy_(values)
        self._after(optimizer)

    def _restore(self) -> None:
        while self._changed:
            group, key, value = self._changed.pop()
            group[key] = value
