"""Trains your model with several methods in one process, on the virtual time and network of Dpwa's simulator."""

from __future__ import annotations

import contextlib
import ctypes
import math
import operator
import random
import sys
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any, Callable, NamedTuple

from ._native import abi, engine, library
from ._native.callback import Callback
from .adapters._simulated import SimulatedModel, wrap_model
from .methods import MethodCallback, OneWayMethod
from .worker import _number

METHODS = ("auto", "ad-psgd", "sparse", "gosgd", "dpwa", "all-reduce", "alone")


@dataclass
class SimulatedWorker:
    """The place of a worker in :func:`dpwa.simulate`, from which your code chooses its data and its learning rate.

    Attributes:
        rank: The rank of the worker, from 0 to ``world_size - 1``.
        world_size: The number of workers, which is 1 for the method ``"alone"``.
        progress: The fraction of the duration that has passed, from 0 to 1. It is updated before each step.
        lr_factor: The factor of the learning rate in the current step; see :meth:`scale_lr`.
    """

    rank: int
    world_size: int
    progress: float
    lr_factor: float = 1
    _rates: Any = field(default=None, init=False, repr=False)
    _ddp_ranks: int = field(default=1, init=False, repr=False)

    def scale_lr(self, optimizer: Any, ddp_ranks: int = 1) -> None:
        """Scales a PyTorch optimizer in each step as :func:`dpwa.join` does, except in the two baselines. Call it in ``create_worker``.

        Args:
            optimizer (Optimizer): The optimizer of this worker's model.
            ddp_ranks: The number of steps of any workers that make one step of the recipe.
        """
        from .schedules._factor import StepRates

        self._rates, self._ddp_ranks = StepRates([optimizer], is_scaled=True), ddp_ranks


class CurvePoint(NamedTuple):
    """A measurement of all running workers in :func:`dpwa.simulate`.

    Attributes:
        time: The virtual time in seconds.
        steps: The steps that all workers together have taken.
        loss: The mean loss of the steps since the previous point, or NaN if there were none.
        evaluation: The mean of ``evaluate`` over the workers, or NaN without that function.
        consensus_distance: The root mean square of the models' Euclidean distances from their average.
        bytes_sent: The bytes that all workers together have sent.
    """

    time: float
    steps: int
    loss: float
    evaluation: float
    consensus_distance: float
    bytes_sent: int


@dataclass(frozen=True)
class LearningCurve:
    """The result of one method in :func:`dpwa.simulate`. ``str(curve)`` is a summary in one line.

    Attributes:
        method: The name of the method.
        time: The times of the measurements, from 0 to the duration. They are the same for all methods. This list and the
            following ones hold the fields of :class:`dpwa.CurvePoint`, ready to be plotted.
        steps: The steps of all workers.
        loss: The training loss.
        evaluation: The result of ``evaluate``.
        consensus_distance: The distance between the workers' models.
        bytes_sent: The bytes that all workers have sent.
        merged: The measurement after the final merge.
        model: The model after the final merge, which a real run would save.
    """

    method: str
    time: list[float]
    steps: list[int]
    loss: list[float]
    evaluation: list[float]
    consensus_distance: list[float]
    bytes_sent: list[int]
    merged: CurvePoint
    model: Any = field(repr=False, compare=False)

    def __str__(self) -> str:
        result = (
            f"loss {self.loss[-1]:.4g}"
            if math.isnan(self.merged.evaluation)
            else f"final evaluation {self.merged.evaluation:.4g}"
        )
        return f"{self.method}: {result} after {self.steps[-1]:,} steps, {self.bytes_sent[-1] / 1e6:,.1f} MB sent"


def simulate(
    create_worker: Callable[[SimulatedWorker], tuple[Any, Callable[[], Any]]],
    methods: Iterable[str | OneWayMethod] | Mapping[str, str | OneWayMethod],
    *,
    workers: int = 4,
    duration: float = 60,
    step_time: float = 0.1,
    speeds: Sequence[float] = (),
    bandwidth: float | None = None,
    latency: float = 0.001,
    message_loss: float = 0,
    outages: Iterable[tuple[int, float, float | None]] = (),
    pauses: Iterable[tuple[int, float, float]] = (),
    evaluate: Callable[[Any], Any] | None = None,
    points: int = 20,
    seed: int = 1,
    config: str | None = None,
) -> dict[str, LearningCurve]:
    """Trains your model with several methods in virtual time, and returns a learning curve for each.

    All workers run on the calling thread, with the same exchange code as in real training. Every worker of every method
    starts from the same weights. The global random number generators of Python, NumPy and PyTorch are seeded for each
    method and restored afterwards, so the same arguments give the same curves.

    Unlike :func:`dpwa.join`, it does not shard your data or repair your optimizer after a NaN, and it scales your learning rate
    only with ``SimulatedWorker.scale_lr``. It averages the parameters that are trainable from the start, and the running statistics.

    Args:
        create_worker: A function that takes a :class:`dpwa.SimulatedWorker`, and returns a new model and a function that
            trains it on one batch and returns the loss. The model is a PyTorch module, a NumPy array or a dictionary of
            arrays. It is called for each worker of each method, and again when a worker restarts.
        methods: The methods, or a dictionary from the names of the curves to methods. Each is a
            :class:`dpwa.OneWayMethod`, of which each worker gets a deep copy, the name of a built-in method, or a baseline.
            With ``"all-reduce"``, the running workers average their models after each step, at the pace of the slowest.
            With ``"alone"``, one worker trains at the speed 1, without outages.
        workers: The number of workers.
        duration: How long the workers train, in seconds of virtual time.
        step_time: The duration of a step in seconds. It varies by ±5%.
        speeds: The relative speed of each worker, in rank order. Workers that are not listed have the speed 1, so ``[0.1]``
            makes rank 0 ten times slower than the others.
        bandwidth: The bandwidth of each worker's link in each direction, in Mbit/s. Default: unlimited.
        latency: The one-way latency in seconds.
        message_loss: The probability that a message is lost, after which its connection times out.
        outages: Tuples ``(rank, start, end)``, in seconds. The worker is killed at the start. At the end, a new process
            starts from the initial weights and catches up with its peers. A start of 0 simulates a late join, and an end of
            ``None`` a worker that never returns.
        pauses: Like ``outages``, but the process is suspended, as when a laptop sleeps, and wakes up with its old model.
        evaluate: A function that takes a model and returns a number, such as the validation loss. A module is in evaluation
            mode during the call, and computes no gradients.
        points: The number of measurements after the one at the start, at equal intervals.
        seed: The seed for your code, the step durations, the choice of peers and the network.
        config: Further settings for the gossip methods as YAML text, such as ``"exchange_every: 4"``.

    Returns:
        The curve of each method by its name, in the order of ``methods``.

    Raises:
        ValueError: If an argument is out of range, a method is unknown, or two methods have the same name.
        ConfigurationError: If ``config`` is invalid, or does not fit a method.

    Example::

        curves = dpwa.simulate(create_worker, ["sparse", "all-reduce", MyMethod()], workers=4, bandwidth=10)
        for name, curve in curves.items():
            pyplot.plot(curve.time, curve.loss, label=name)
    """
    if not (
        0 <= latency < 1e9
        and (bandwidth is None or bandwidth > 0)
        and 0 < duration < 1e9
        and 0 < step_time < 1e9
        and points >= 1
    ):
        raise ValueError(
            "The duration, step_time, bandwidth and points must be positive, and the latency at least 0."
        )
    if isinstance(speeds, Mapping) or not isinstance(config, (str, type(None))):
        raise TypeError("speeds must be a list in rank order, and config must be YAML text.")
    seed = operator.index(seed)
    periods = [
        abi.Outage(rank, is_pause, start, math.inf if end is None else end)
        for is_pause, listed in enumerate((outages, pauses))
        for rank, start, end in listed
    ]
    settings = dict(
        workers=workers,
        points=points,
        seed=seed,
        duration=duration,
        step_time=step_time,
        latency=latency,
        bytes_per_second=0 if bandwidth in (None, math.inf) else bandwidth * 1e6 / 8,
        message_loss=message_loss,
        speeds=(ctypes.c_double * len(speeds))(*speeds),
        speed_count=len(speeds),
        outages=(abi.Outage * len(periods))(*periods),
        outage_count=len(periods),
        config=config.encode() if config else None,
    )
    curves = {}
    for name, method in _by_name(methods).items():
        with _seeded(seed):
            curves[name] = _Trainers(abi.Simulation(**settings), create_worker, evaluate).run(
                name, method
            )
    return curves


class _Trainers(Callback):
    """Creates, trains and evaluates the models of one simulation when the engine asks for it."""

    def __init__(
        self,
        simulation: abi.Simulation,
        create: Callable[..., Any],
        evaluate: Callable[[Any], Any] | None,
    ) -> None:
        super().__init__(simulation, "call")
        self._create, self._evaluate = create, evaluate
        self._method: MethodCallback | None = None
        self._workers: dict[int, tuple[SimulatedWorker, SimulatedModel, Callable[[], Any]]] = {}
        self._models: list[
            SimulatedModel
        ] = []  #: including those of killed workers, whose memory the engine may still use
        self._constants: dict[str, Any] = {}
        self._last_evaluated = 0

    def run(self, name: str, method: str | MethodCallback) -> LearningCurve:
        self.request.method = (method if isinstance(method, str) else name).encode()
        if not isinstance(method, str):
            self._method, self.request.custom_method = method, ctypes.pointer(method.request)
        points = (abi.Point * (self.request.points + 2))()
        engine.check(self.call(engine.load().dpwa_simulate, self.request, points))
        if self._method:
            self._method.raise_error()

        *measured, merged = (_read(point) for point in points)
        columns: Any = map(list, zip(*measured))
        model = self._workers[self._last_evaluated][
            1
        ].load()  # the last request was for a running worker, after the merge
        return LearningCurve(
            name, **dict(zip(CurvePoint._fields, columns)), merged=merged, model=model
        )

    def _answer(self, request: abi.Simulation) -> None:
        request.answer = abi.REFUSED  # a task that has failed ends the simulation
        if self._errors:
            return
        if self._method:
            self._method.raise_error()
        if request.task == abi.CREATE:
            self._start_worker(request)
        elif request.task == abi.TRAIN:
            worker, model, step = self._workers[request.rank]
            worker.progress, worker.lr_factor = request.progress, request.scale.learning_rate
            if worker._rates:
                worker._rates.scale(request.scale)
            model.load()
            request.value = _number(step())
            model.store()
        else:
            engine.pass_messages()
            self._last_evaluated = request.rank
            if self._evaluate:
                with _seeded(
                    request.seed
                ):  # so that the number of points does not change the training
                    request.value = _number(self._workers[request.rank][1].evaluate(self._evaluate))
        request.answer = abi.DONE

    def _start_worker(self, request: abi.Simulation) -> None:
        worker = SimulatedWorker(request.rank, request.world_size, request.progress)
        created = self._create(worker)
        if not (isinstance(created, tuple) and len(created) == 2 and callable(created[1])):
            raise TypeError(
                "create_worker must return a model, and a function that trains it on one batch and returns the loss."
            )
        model = wrap_model(created[0])
        if any(model.addresses & other.addresses for other in self._models):
            raise ValueError(
                "Two simulated workers share their weights. Create a new model in each call of create_worker."
            )
        model.share_constants(self._constants)
        self._models.append(model)
        self._workers[worker.rank] = worker, model, created[1]
        request.optimizer, request.ddp_ranks = (
            worker._rates.kind if worker._rates else abi.UNSCALED,
            worker._ddp_ranks,
        )
        request.tensors, request.memory, request.count = (
            library.describe(model.tensors),
            model.memory,
            len(model.tensors),
        )


def _read(point: abi.Point) -> CurvePoint:
    """Uses one object for NaN, so that equal curves compare equal."""
    values = (getattr(point, name) for name in CurvePoint._fields)
    return CurvePoint._make(math.nan if math.isnan(value) else value for value in values)


def _by_name(methods: Any) -> dict[str, str | MethodCallback]:
    """Checks all methods before the first one runs."""
    if isinstance(methods, (str, OneWayMethod)):
        methods = [methods]
    named: dict[str, str | MethodCallback] = {}
    for label, method in (
        methods.items() if isinstance(methods, Mapping) else ((None, one) for one in methods)
    ):
        if isinstance(method, str) and method not in METHODS:
            raise ValueError(
                f"Unknown method '{method}'. The available methods are {', '.join(METHODS)}."
            )
        checked = method if isinstance(method, str) else MethodCallback(method, is_copied=True)
        name = (
            str(label) if label is not None else method if isinstance(method, str) else method.name
        )
        if name in named:
            raise ValueError(
                f"Two methods have the name '{name}'. Pass a dictionary from the names of the curves to the methods."
            )
        named[name] = checked
    return named


@contextlib.contextmanager
def _seeded(seed: int) -> Iterator[None]:
    """Seeds the global generators of the libraries that the script has imported, and restores them afterwards."""
    with contextlib.ExitStack() as restore:
        restore.callback(random.setstate, random.getstate())
        random.seed(seed)
        if numpy := sys.modules.get("numpy"):
            restore.callback(numpy.random.set_state, numpy.random.get_state())
            numpy.random.seed(seed % 2**32)
        if torch := sys.modules.get("torch"):
            restore.enter_context(
                torch.random.fork_rng(
                    range(torch.cuda.device_count()) if torch.cuda.is_initialized() else []
                )
            )
            torch.manual_seed(seed)
        yield
