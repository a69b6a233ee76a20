"""Estimates the gradient norm and the token count of a batch of which a worker has only a part.

With a divided accumulation (see ``accumulation``), an optimizer step sees one part of the recipe's
batch. Clipping and the mean over tokens are not linear, so applying them to each part would change
the objective. The worker's last steps therefore stand in for the other parts.

All values stay on their device, because reading one would make the step wait for the GPU.
"""

from __future__ import annotations

import math
from collections import Counter, deque
from collections.abc import Iterable
from typing import Any, Callable

import torch
from torch import Tensor

from .._adapters.shards import is_distributed
from .._frameworks.torch_internals import multiply_each

# A limit that clips nothing. With infinity, a norm that has overflowed would turn finite gradients
# into NaN.
NO_LIMIT = torch.finfo(torch.float32).max

# The token count is the mean over this many batches of the recipe, so that it hardly depends on
# the current part.
COUNTED_BATCHES = 16


@torch.no_grad()
def scale_gradients(parameters: Iterable[Tensor], factor: Tensor | float) -> None:
    """Multiplies the gradients in place. They may be sharded, or on several devices."""
    groups: dict[tuple[torch.device, torch.dtype], list[Tensor]] = {}
    for parameter in parameters:
        gradient: Any = parameter.grad
        if gradient is None:
            continue
        if is_distributed(gradient):
            gradient = gradient.to_local()
        groups.setdefault((gradient.device, gradient.dtype), []).append(gradient)

    for (device, _), gradients in groups.items():
        multiply_each(gradients, factor.to(device) if isinstance(factor, Tensor) else factor)


class WholeBatchClipping:
    """Clips by an estimate of the whole batch's gradient norm.

    Clipping by a part's own norm would cut the large gradients of rare samples, which the whole
    batch dilutes. The estimate is √(mean of the last ``split`` squared norms / ``split``). It is
    exact if the gradients of the parts are orthogonal, as noise is, and too low by √``split`` if
    they are equal.

    Args:
        model: The model that is trained. The gradients of other models are clipped as usual.
        split: The number of parts of a batch.
    """

    def __init__(self, model: torch.nn.Module, split: int) -> None:
        self._parameters = set(model.parameters())
        self._split = split
        #: The factor by which the gradients have yet to be multiplied in this step.
        self.missing_scale = 1
        # How often each kind of call has occurred in this step, and the recent squared norms of
        # each call. See _history_of_call().
        self._calls: Counter[tuple[int, bool]] = Counter()
        self._squares: dict[tuple[int, bool, int], deque[Tensor]] = {}

    def begin_step(self) -> None:
        self._calls.clear()

    def clip(
        self,
        clip_grad_norm: Callable[..., Tensor],
        parameters: Tensor | Iterable[Tensor],
        max_norm: float,
        *arguments: object,
        **options: object,
    ) -> Tensor:
        """Replaces PyTorch's function, which is the first argument. Returns the estimated norm."""
        group = [parameters] if isinstance(parameters, Tensor) else list(parameters)
        with_gradients = [one for one in group if one.grad is not None]
        if self._parameters.isdisjoint(with_gradients):
            return clip_grad_norm(group, max_norm, *arguments, **options)

        own_norm: Any = clip_grad_norm(group, NO_LIMIT, *arguments, **options)
        if is_distributed(own_norm):
            own_norm = own_norm.full_tensor()
        is_clipped = math.isfinite(max_norm)
        squares = self._history_of_call(group, is_clipped)
        norm = self._estimate(squares, own_norm.float() * self.missing_scale)
        if is_clipped:
            scale_gradients(with_gradients, (max_norm / (norm + 1e-6)).clamp(max=1))
        return norm

    def _history_of_call(self, group: list[Tensor], is_clipped: bool) -> deque[Tensor]:
        """Counts a call, and returns the squared norms of the same call in the last steps.

        A step may clip several groups of parameters, clip one twice, or read a norm by clipping at
        infinity. These norms must not mix, so a call is identified by its first parameter, by
        whether it clips, and by the number of such calls in the step so far.
        """
        kind = (id(group[0]), is_clipped)
        self._calls[kind] += 1
        return self._squares.setdefault((*kind, self._calls[kind]), deque(maxlen=self._split))

    def _estimate(self, squares: deque[Tensor], own_norm: Tensor) -> Tensor:
        # In float16, some steps overflow and are skipped. Their norms must not reach later steps.
        square = own_norm.square()
        is_finite = square.isfinite()
        squares.append(torch.where(is_finite, square, math.nan))
        estimate = (torch.stack(list(squares)).nanmean() / self._split).sqrt()
        return torch.where(is_finite, estimate, own_norm)


class WholeBatchTokens:
    """Gives every token the same weight, in the gradient and in the logged loss.

    If each part were divided by its own count, a token of a short answer would weigh more than a
    token of a long one.

    Args:
        split: The number of parts of a batch.
    """

    def __init__(self, split: int) -> None:
        self._split = split
        self._counts: deque[Tensor] = deque(maxlen=COUNTED_BATCHES * split)
        #: The last result of count().
        self._whole_count: Tensor | None = None
        self._loss_sums: deque[Tensor] = deque(maxlen=split)
        self._loss_counts: deque[Tensor] = deque(maxlen=split)

    def count(self, own_count: Tensor | int) -> Tensor | int:
        """Records the tokens of the next part, and returns the estimate for a whole batch.

        The estimate is at least 1, and has the type and the shape of ``own_count``.
        """
        self._counts.append(torch.as_tensor(own_count))
        total = torch.stack(list(self._counts)).sum(0)
        self._whole_count = (total * self._split // len(self._counts)).clamp(min=1)
        return self._whole_count if isinstance(own_count, Tensor) else int(self._whole_count)

    def mean_loss(self, loss: Tensor) -> Tensor:
        """Returns the loss per token of the last ``split`` parts, or NaN if they have no tokens.

        Parts whose loss is not finite are left out.

        Args:
            loss: The loss of the current part, which has been divided by the result of
                :meth:`count`. It grows with the length of the part, so a log of it would be much
                noisier than that of one process.
        """
        assert self._whole_count is not None
        is_finite = loss.isfinite()
        # With DataParallel, a count has one equal element for each device.
        self._loss_sums.append(torch.where(is_finite, loss * self._whole_count.float().mean(), 0))
        self._loss_counts.append(torch.where(is_finite, self._counts[-1].float().mean(), 0))
        return torch.stack(list(self._loss_sums)).sum() / torch.stack(list(self._loss_counts)).sum()
