"""The learning rate state that goes with a model in a state transfer.

A worker that copies a peer's model computes most of its schedule from the progress of the run. Each
worker publishes the rest as a JSON object:

- ``rates``: The learning rates, if they follow a metric or the script sets them itself. They are
  relative to the initial rates, in which workers may differ. A single one stands for all groups.
- ``states``: The numeric attributes of each scheduler that follows a metric.
- ``idle``: The steps or epochs that each scheduler has left out.
- ``shifts``: The step that each scheduler had during the run's first step.
- ``counts``: The update counters of the moving averages.
- ``sizes``: The step sizes that self-tuning optimizers have found.
"""

from __future__ import annotations

import contextlib
import json
from collections.abc import Sequence
from typing import Any, Callable, NamedTuple

import torch

from .._frameworks import torch_internals
from .._native import received
from .follow import Schedule
from .groups import ParamGroup, groups_of, setting_like

# The counters of PyTorch's and ema-pytorch's moving averages. While they are 0, an update would
# overwrite the copied average with the model.
COUNTERS = ("n_averaged", "initted", "step")

# The step sizes of Prodigy and D-Adaptation. Their other scalars belong to the per-weight state,
# which is not copied.
STEP_SIZES = ("d", "d_max")


class _PeerSchedules(NamedTuple):
    """The part of a peer's state that only fits a program with the same schedulers."""

    idle: Sequence[float] = ()
    shifts: Sequence[int] = ()
    rates: Sequence[float] = ()
    states: Sequence[dict[str, Any]] = ()


class TransferredState:
    """Serializes this worker's state, and loads that of a peer.

    Args:
        schedules: The list of the training's schedules, which may still grow.
        averages: The script's moving averages of the model.
    """

    def __init__(
        self,
        optimizers: Sequence[torch.optim.Optimizer],
        schedules: Sequence[Schedule],
        averages: Sequence[object],
    ) -> None:
        self._optimizers = optimizers
        self._schedules = schedules
        self._counters = _AverageCounters(averages)
        self._published: dict[str, Any] | None = None

    def serialize_if_changed(self, follows_progress: bool) -> str | None:
        """Returns the state, or ``None`` if it is the same as in the last call.

        Args:
            follows_progress: Whether any schedule computes the learning rates from the progress.
        """
        metric_schedulers = self._metric_schedulers()
        rates = []
        if metric_schedulers or not follows_progress:
            rates = self._relative_rates()
        state = {
            "rates": rates,
            "states": [_numeric_attributes(scheduler) for scheduler in metric_schedulers],
            "idle": [schedule.idle for schedule in self._schedules],
            "shifts": [schedule.shift for schedule in self._schedules],
            "counts": self._counters.read(),
            "sizes": [group[key] for group, key in self._step_sizes()],
        }
        if state == self._published:
            return None
        self._published = state
        return json.dumps(state)

    def load(self, text: str, catch_up: Callable[[], None]) -> None:
        """Loads as much of a peer's state as fits this program.

        Args:
            text: The JSON that the peer has published, or "".
            catch_up: Steps the schedulers to the position of the run.
        """
        peer = _PeerSchedules()
        # The peer may run another program, even in another language, so the text can be anything.
        with contextlib.suppress(ValueError, TypeError, KeyError, RuntimeError):
            state = json.loads(text)
            peer = self._parse_schedules(state)
            self._counters.write(received.items(state["counts"], received.count))
            sizes = received.items(state["sizes"], _amount)
            for (group, key), size in zip(self._step_sizes(), sizes):
                group[key] = size

        # Catching up depends on the idle steps and the shifts, and would overwrite the rates.
        for schedule, idle in zip(self._schedules, peer.idle):
            schedule.idle = idle
        for schedule, shift in zip(self._schedules, peer.shifts):
            schedule.shift = shift
        catch_up()
        for scheduler, values in zip(self._metric_schedulers(), peer.states):
            # A constructor takes last_epoch only to resume, so it is no setting.
            settings = received.settings_of(scheduler) - {"last_epoch"}
            for key in (_numeric_attributes(scheduler).keys() - settings) & values.keys():
                vars(scheduler)[key] = values[key]
        self._set_relative_rates(peer.rates)

    def _parse_schedules(self, state: dict[str, Any]) -> _PeerSchedules:
        idle = received.items(state["idle"], _amount)
        if len(idle) != len(self._schedules):
            return _PeerSchedules()
        rates = received.items(state["rates"], _amount)
        # A run that a relay has kept from an earlier version has no shifts.
        shifts = received.items(state.get("shifts", []), _shift)
        states = received.items(state["states"], _numbers_by_name)
        return _PeerSchedules(idle, shifts, rates, states)

    def _metric_schedulers(self) -> list[object]:
        return [schedule.scheduler for schedule in self._schedules if schedule.needs_metric]

    def _step_sizes(self) -> list[tuple[ParamGroup, str]]:
        """Returns the group and the key of each step size."""
        return [
            (group, key)
            for group in groups_of(self._optimizers)
            for key in STEP_SIZES
            if isinstance(group.get(key), float)
        ]

    def _relative_rates(self) -> list[float]:
        rates = [float(group["lr"]) / initial for group, initial in self._initial_rates()]
        if len(set(rates)) == 1:
            return rates[:1]
        return rates

    def _set_relative_rates(self, rates: Sequence[float]) -> None:
        groups = self._initial_rates()
        if len(rates) == 1:
            rates = [rates[0]] * len(groups)
        for (group, initial), rate in zip(groups, rates):
            group["lr"] = setting_like(group["lr"], initial * rate)

    def _initial_rates(self) -> list[tuple[ParamGroup, float]]:
        """Returns each group whose learning rate is transferred, with its initial rate."""
        return [
            (group, float(group.get("initial_lr") or optimizer.defaults.get("lr") or 1))
            for optimizer in self._optimizers
            for group in optimizer.param_groups
            if _has_readable_rate(group)
        ]


class _AverageCounters:
    """The tensors in which moving averages count their updates."""

    def __init__(self, averages: Sequence[object]) -> None:
        self._attributes = [
            (average, name)
            for average in averages
            for name in COUNTERS
            if torch.is_tensor(getattr(average, name, None))
        ]
        self._counts: list[int] = []
        self._versions: list[tuple[int, int]] = []

    def read(self) -> list[int]:
        """Returns the counts. They are cached, because reading a tensor waits for the GPU."""
        counters = [getattr(average, name) for average, name in self._attributes]
        versions = [_version_of(counter) for counter in counters]
        if versions != self._versions:
            self._counts = [int(counter) for counter in counters]
            self._versions = versions
        return self._counts

    def write(self, counts: Sequence[int]) -> None:
        for (average, name), count in zip(self._attributes, counts):
            getattr(average, name).fill_(count)


def _version_of(counter: torch.Tensor) -> tuple[int, int]:
    """Returns a value that changes when a counter is replaced or modified."""
    if counter.is_inference():  # PyTorch does not track the version of such a tensor.
        return id(counter), int(counter)
    return id(counter), torch_internals.tensor_version(counter)


def _amount(value: object) -> float:
    amount = float(received.number(value))
    if not 0 <= amount <= received.MAX_COUNT:
        raise received.MalformedError(f"{amount} is out of range")
    return amount


def _shift(value: object) -> int:
    shift = received.number(value)
    if shift not in (-1, 0, 1):
        raise received.MalformedError(f"{shift} is out of range")
    return int(shift)


def _numbers_by_name(values: Any) -> dict[str, float]:  # noqa: ANN401 (any JSON)
    return {key: received.scalar(value) for key, value in dict(values).items()}


def _numeric_attributes(scheduler: object) -> dict[str, float]:
    return {key: value for key, value in vars(scheduler).items() if isinstance(value, (int, float))}


def _has_readable_rate(group: ParamGroup) -> bool:
    """Returns whether the learning rate can be read in every step without waiting for a GPU."""
    rate = group.get("lr")
    if isinstance(rate, torch.Tensor):
        return rate.device.type == "cpu"  # That is where torchao keeps it.
    return isinstance(rate, (int, float))
