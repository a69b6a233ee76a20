"""Measures whether the loss still falls in the direction in which the weights have recently moved.

The engine turns that into a factor of the learning rate; see ``docs/concepts/recipes.md``.
"""

from __future__ import annotations

import collections
import math

import torch
from torch import Tensor
from torch.optim import Optimizer

from .._adapters.shards import has_plain_memory
from .._frameworks.torch_internals import local_tensor
from .._native import abi
from .._native.log import LOGGER

# The sample has about this many weights at most. Only the sign of the result counts, and the noise
# of a batch changes that more often than the choice of the weights does.
SAMPLE_SIZE = 65_536


class SlopeProbe:
    """Multiplies the gradient of each step with the displacement of the weights in an earlier one.

    That step is ``abi.SLOPE_LAG`` before the last, because consecutive batches may share samples,
    which makes the last step look downhill at any learning rate. The probe keeps a sample of the
    weights for each step since then, and reads none of the optimizer's state.

    Attributes:
        has_schedule_risen: Whether any group's learning rate has risen since :meth:`take`.
    """

    def __init__(self, optimizer: Optimizer) -> None:
        self.has_schedule_risen = False
        self._optimizer = optimizer
        self._is_readable = True  #: the engine stops asking when it learns that this is False
        self._rates: list[float] = []
        self._weights: collections.deque[Tensor] = collections.deque(maxlen=abi.SLOPE_LAG + 2)
        self._slope: Tensor | None = None
        #: a slope on its way from a GPU, and the event of its arrival
        self._in_flight: tuple[Tensor, torch.cuda.Event] | None = None

    def measure(self) -> None:
        """Call it before the optimizer changes the weights, when the gradients are complete."""
        try:
            self._compare_rates()
            self._multiply()
        except Exception as error:  # Tensors can be of any kind, and none may end the training.
            self._is_readable = False
            LOGGER.warning(
                "Dpwa cannot measure the slope of the loss, so it will not raise a learning rate "
                "that is too low. If yours is, pass --lr-factor. The reason is: %s",
                error,
            )

    def forget(self) -> None:
        """Call it in place of :meth:`measure`, so that no displacement spans several steps."""
        self._weights.clear()

    def free(self) -> None:
        """Drops what it holds of a GPU. A forked loader aborts if its garbage has such objects."""
        self.forget()
        self._slope = None
        self._in_flight = None

    def take(self) -> abi.Slope:
        """Returns the measurement of this step. From a GPU, the value is that of the one before."""
        slope = abi.Slope(self._is_readable, self.has_schedule_risen, self._take_value())
        self.has_schedule_risen = False
        return slope

    def _compare_rates(self) -> None:
        rates = [_read_rate(group["lr"]) for group in self._optimizer.param_groups]
        is_new_group = len(rates) > len(self._rates)
        if is_new_group or any(new > old for new, old in zip(rates, self._rates)):
            self.has_schedule_risen = True
        self._rates = rates

    @torch.no_grad()
    def _multiply(self) -> None:
        weights, gradients = _sample(_readable_pairs(self._optimizer))
        last = self._weights[-1] if self._weights else weights
        if (last.shape, last.device) != (weights.shape, weights.device):
            self.forget()
        self._weights.append(weights)
        if len(self._weights) != self._weights.maxlen:
            return
        displacement = self._weights[1] - self._weights[0]
        self._slope = torch.sum(gradients * displacement)

        # A GradScaler lets a fused optimizer step after an overflow, and tells it so in this way.
        overflows = getattr(self._optimizer, "found_inf", None)
        if isinstance(overflows, Tensor):
            self._slope = self._slope.masked_fill(overflows.to(weights.device).sum() > 0, math.nan)

    def _take_value(self) -> float:
        slope, self._slope = self._slope, None
        if slope is not None and not slope.is_cuda:
            return float(slope)

        # Reading this step's value would wait for the GPU, so it is only sent on its way.
        value = math.nan
        if self._in_flight is not None:
            arrived, event = self._in_flight
            event.synchronize()
            value = float(arrived)
        self._in_flight = None if slope is None else _send_to_host(slope)
        return value


def _readable_pairs(optimizer: Optimizer) -> list[tuple[Tensor, Tensor | None]]:
    """Returns this rank's part of the trained parameters on one device, with their gradients."""
    pairs: list[tuple[Tensor, Tensor | None]] = []
    for group in optimizer.param_groups:
        for parameter in group["params"]:
            weights = local_tensor(parameter)
            is_trained = parameter.requires_grad and parameter.is_floating_point()
            if not (is_trained and has_plain_memory(weights)):
                continue
            if not pairs or weights.device == pairs[0][0].device:
                pairs.append((weights, _gradient_of(parameter, weights)))
    if not pairs:
        raise TypeError("the optimizer has no ordinary tensors")
    return pairs


def _gradient_of(parameter: Tensor, weights: Tensor) -> Tensor | None:
    """Returns the gradient if there is one, and it is laid out in memory as the weights are."""
    if parameter.grad is None:
        return None
    gradient = local_tensor(parameter.grad)
    if not has_plain_memory(gradient):
        return None
    is_alike = (gradient.shape, gradient.stride()) == (weights.shape, weights.stride())
    return gradient if is_alike else None


def _sample(pairs: list[tuple[Tensor, Tensor | None]]) -> tuple[Tensor, Tensor]:
    """Returns evenly spaced weights and their gradients, as two vectors in float32."""
    # An odd stride does not stay in a few columns of a matrix whose width is a power of two.
    stride = sum(weights.numel() for weights, _ in pairs) // SAMPLE_SIZE | 1
    all_weights = []
    all_gradients = []
    for weights, gradient in pairs:
        # Unlike flatten(), as_strided() does not copy a tensor in the channels-last format.
        count = math.ceil(weights.numel() / stride)
        all_weights.append(weights.as_strided((count,), (stride,)))
        if gradient is None:
            all_gradients.append(weights.new_zeros(count))
        else:
            all_gradients.append(gradient.as_strided((count,), (stride,)))
    return torch.cat(all_weights).float(), torch.cat(all_gradients).float()


def _read_rate(rate: float | Tensor | None) -> float:
    if isinstance(rate, Tensor) and rate.device.type != "cpu":
        raise TypeError("reading a learning rate from the GPU would delay each step")
    return float(rate or 0)


def _send_to_host(value: Tensor) -> tuple[Tensor, torch.cuda.Event]:
    target = torch.empty((), dtype=value.dtype, device="cpu", pin_memory=True)
    target.copy_(value, non_blocking=True)
    event = torch.cuda.Event()
    event.record(torch.cuda.current_stream(value.device))
    return target, event
