"""Trains your model with several methods in one process, with virtual time and network."""

from __future__ import annotations

import contextlib
import ctypes
import math
import operator
import random
import sys
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Any, Callable, NamedTuple, SupportsFloat

from ._adapters.simulated import SimulatedModel, wrap_model
from ._native import abi, engine, library
from ._native.callback import Callback
from ._worker.core import as_number
from .methods import MethodCallback, OneWayMethod

if TYPE_CHECKING:
    from torch.optim import Optimizer

    from ._schedules.factor import StepRates

__all__ = ["CurvePoint", "LearningCurve", "SimulatedWorker", "simulate"]

MAX_SECONDS = 1e9

METHODS = ("auto", "ad-psgd", "sparse", "gosgd", "dpwa", "all-reduce", "alone")


@dataclass
class _Scaling:
    """The scaling of the learning rate that the program has chosen for a simulated worker."""

    rates: StepRates | None = None
    ddp_ranks: int = 1
    own_data_size: int = 0

    def take_slope(self) -> abi.Slope:
        return self.rates.take_slope() if self.rates else abi.Slope()


@dataclass
class SimulatedWorker:
    """A worker in :func:`dpwa.simulate`, for which your code chooses data and a learning rate.

    Attributes:
        rank: The rank of the worker, from 0 to ``world_size - 1``.
        world_size: The number of workers, which is 1 for the method ``"alone"``.
        progress: The fraction of the duration that has passed, from 0 to 1. It is updated before
            each step.
        lr_factor: The factor of the learning rate in the current step; see :meth:`scale_lr`.
    """

    rank: int
    world_size: int
    progress: float
    lr_factor: float = 1
    _scaling: _Scaling = field(default_factory=_Scaling, repr=False)

    def scale_lr(self, optimizer: Optimizer, ddp_ranks: int = 1, own_data_size: int = 0) -> None:
        """Scales a PyTorch optimizer in each step as :func:`dpwa.join` does.

        Call it in ``create_worker``. It has no effect in the two baselines.

        Args:
            optimizer (Optimizer): The optimizer of this worker's model.
            ddp_ranks: The number of steps of any workers that make one step of the recipe.
            own_data_size: The size of this worker's own dataset, as with ``divide_data=False``,
                or 0 if the workers share one.
        """
        from ._schedules.factor import StepRates

        self._scaling.rates = StepRates(
            [optimizer], is_scaled=True, measures_slope=not own_data_size
        )
        self._scaling.ddp_ranks = ddp_ranks
        self._scaling.own_data_size = own_data_size


class CurvePoint(NamedTuple):
    """A measurement of all running workers in :func:`dpwa.simulate`.

    Attributes:
        time: The virtual time in seconds.
        steps: The steps that all workers together have taken.
        loss: The mean loss of the steps since the previous point, or NaN if there were none.
        evaluation: The mean of ``evaluate`` over the workers, or NaN without that function.
        consensus_distance: The root mean square of the models' Euclidean distances from their
            average.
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
        time: The times of the measurements, from 0 to the duration. They are the same for all
            methods. This list and the following ones hold the fields of :class:`dpwa.CurvePoint`,
            ready to be plotted.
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
        if math.isnan(self.merged.evaluation):
            result = f"loss {self.loss[-1]:.4g}"
        else:
            result = f"final evaluation {self.merged.evaluation:.4g}"
        megabytes = self.bytes_sent[-1] / 1e6
        return f"{self.method}: {result} after {self.steps[-1]:,} steps, {megabytes:,.1f} MB sent"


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
    gpu: bool = False,
    message_loss: float = 0,
    outages: Iterable[tuple[int, float, float | None]] = (),
    pauses: Iterable[tuple[int, float, float]] = (),
    evaluate: Callable[[Any], Any] | None = None,
    points: int = 20,
    seed: int = 1,
    config: str | None = None,
) -> dict[str, LearningCurve]:
    """Trains your model with several methods in virtual time, and returns their learning curves.

    All workers run on the calling thread, with the same exchange code as in real training. Every
    worker of every method starts from the same weights. The global random number generators of
    Python, NumPy and PyTorch are seeded for each method and restored afterwards, so the same
    arguments give the same curves.

    Unlike :func:`dpwa.join`, it does not shard your data or repair your optimizer after a NaN, and
    it scales your learning rate only with ``SimulatedWorker.scale_lr``. It averages the parameters
    that are trainable from the start, and the running statistics.

    Args:
        create_worker: A function that takes a :class:`dpwa.SimulatedWorker`, and returns a new
            model and a function that trains it on one batch and returns the loss. The model is a
            PyTorch module, a NumPy array or a dictionary of arrays. It is called for each worker of
            each method, and again when a worker restarts.
        methods: The methods, or a dictionary from the names of the curves to methods. Each is a
            :class:`dpwa.OneWayMethod`, of which each worker gets a deep copy, the name of a
            built-in method, or a baseline. With ``"all-reduce"``, the running workers average their
            models after each step, at the pace of the slowest. With ``"alone"``, one worker trains
            at the speed 1, without outages.
        workers: The number of workers.
        duration: How long the workers train, in seconds of virtual time.
        step_time: The duration of a step in seconds. It varies by ±5%.
        speeds: The relative speed of each worker, in rank order. Workers that are not listed have
            the speed 1, so ``[0.1]`` makes rank 0 ten times slower than the others.
        bandwidth: The bandwidth of each worker's link in each direction, in Mbit/s. Default:
            unlimited.
        latency: The one-way latency in seconds.
        gpu: Whether the workers exchange their weights as on a GPU, where updates leave half a step
            later than on a CPU. This does not move your model.
        message_loss: The probability that a message is lost, after which its connection times out.
        outages: Tuples ``(rank, start, end)``, in seconds. The worker is killed at the start. At
            the end, a new process starts from the initial weights and catches up with its peers. A
            start of 0 simulates a late join, and an end of ``None`` a worker that never returns.
        pauses: Like ``outages``, but the process is suspended, as when a laptop sleeps, and wakes
            up with its old model.
        evaluate: A function that takes a model and returns a number, such as the validation loss. A
            module is in evaluation mode during the call, and computes no gradients.
        points: The number of measurements after the one at the start, at equal intervals.
        seed: The seed for your code, the step durations, the choice of peers and the network.
        config: Further settings for the gossip methods as YAML text, such as
            ``"exchange_every: 4"``.

    Returns:
        The curve of each method by its name, in the order of ``methods``.

    Raises:
        ValueError: If an argument is out of range, a method is unknown, or two methods have the
            same name.
        ConfigurationError: If ``config`` is invalid, or does not fit a method.

    Example::

        methods = ["sparse", "all-reduce", MyMethod()]
        curves = dpwa.simulate(create_worker, methods, workers=4, bandwidth=10)
        for name, curve in curves.items():
            pyplot.plot(curve.time, curve.loss, label=name)
    """
    if bandwidth is None:
        bandwidth = math.inf
    has_valid_network = 0 <= latency < MAX_SECONDS and bandwidth > 0
    has_valid_times = 0 < duration < MAX_SECONDS and 0 < step_time < MAX_SECONDS
    if not (has_valid_network and has_valid_times and points >= 1):
        raise ValueError(
            "The duration, step_time, bandwidth and points must be positive, and the latency at "
            "least 0."
        )
    if isinstance(speeds, Mapping) or not isinstance(config, (str, type(None))):
        raise TypeError("speeds must be a list in rank order, and config must be YAML text.")
    seed = operator.index(seed)
    periods = [*_periods(outages, is_pause=False), *_periods(pauses, is_pause=True)]
    settings = dict(
        workers=workers,
        points=points,
        seed=seed,
        gpu=gpu,
        duration=duration,
        step_time=step_time,
        latency=latency,
        bytes_per_second=0 if bandwidth == math.inf else bandwidth * 1e6 / 8,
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
            trainers = _Trainers(abi.Simulation(**settings), create_worker, evaluate)
            curves[name] = trainers.run(name, method)
    return curves


class _Process(NamedTuple):
    """A simulated worker, from its start until it is killed."""

    worker: SimulatedWorker
    scaling: _Scaling
    model: SimulatedModel
    step: Callable[[], SupportsFloat | None]

    def train(self, progress: float, scale: abi.Scale) -> float:
        """Takes one step, and returns its loss."""
        self.worker.progress = progress
        self.worker.lr_factor = scale.learning_rate
        if self.scaling.rates:
            self.scaling.rates.scale(scale)
        self.model.load()
        loss = as_number(self.step())
        self.model.store()
        return loss


class _Trainers(Callback[abi.Simulation]):
    """Creates, trains and evaluates the models of one simulation when the engine asks for it."""

    def __init__(
        self,
        simulation: abi.Simulation,
        create: Callable[[SimulatedWorker], object],
        evaluate: Callable[[Any], SupportsFloat] | None,
    ) -> None:
        super().__init__(simulation, "call")
        self._create = create
        self._evaluate = evaluate
        self._method: MethodCallback | None = None
        self._processes: dict[int, _Process] = {}  #: by rank
        #: all models, including those of killed workers, whose memory the engine may still use
        self._models: list[SimulatedModel] = []
        self._constants: dict[str, Any] = {}
        self._last_evaluated = 0

    def run(self, name: str, method: str | MethodCallback) -> LearningCurve:
        if isinstance(method, str):
            self.request.method = method.encode()
        else:
            self.request.method = name.encode()
            self.request.custom_method = ctypes.pointer(method.request)
            self._method = method
        # There are two more points: at the start, and after the final merge.
        points = (abi.Point * (self.request.points + 2))()
        engine.check(self.call(engine.load().dpwa_simulate, self.request, points))
        if self._method:
            self._method.raise_error()

        *measured, merged = map(_read, points)
        columns = {key: [getattr(point, key) for point in measured] for key in CurvePoint._fields}
        # The engine's last request was to evaluate a running worker after the final merge.
        final = self._processes[self._last_evaluated].model
        final.load()
        return LearningCurve(name, **columns, merged=merged, model=final.model)

    def _answer(self, request: abi.Simulation) -> None:
        request.answer = abi.REFUSED  # set first, so that a task that raises ends the simulation
        if self._errors:
            return
        if self._method:
            self._method.raise_error()
        if request.task == abi.CREATE:
            self._start_worker(request)
        elif request.task == abi.TRAIN:
            process = self._processes[request.rank]
            request.value = process.train(request.progress, request.scale)
            request.slope = process.scaling.take_slope()
        else:
            self._evaluate_worker(request)
        request.answer = abi.DONE

    def _start_worker(self, request: abi.Simulation) -> None:
        scaling = _Scaling()
        worker = SimulatedWorker(
            request.rank, request.world_size, request.progress, _scaling=scaling
        )
        created = self._create(worker)
        if not (isinstance(created, tuple) and len(created) == 2 and callable(created[1])):
            raise TypeError(
                "create_worker must return a model, and a function that trains it on one batch "
                "and returns the loss."
            )
        model = wrap_model(created[0])
        if any(model.addresses & other.addresses for other in self._models):
            raise ValueError(
                "Two simulated workers share their weights. Create a new model in each call of "
                "create_worker."
            )
        model.share_constants(self._constants)
        self._models.append(model)
        self._processes[worker.rank] = _Process(worker, scaling, model, step=created[1])

        request.optimizer = scaling.rates.kind if scaling.rates else abi.UNSCALED
        request.ddp_ranks = scaling.ddp_ranks
        request.own_data_size = scaling.own_data_size
        request.slope = scaling.take_slope()
        request.tensors = library.describe(model.tensors)
        request.memory = model.memory
        request.count = len(model.tensors)

    def _evaluate_worker(self, request: abi.Simulation) -> None:
        engine.pass_messages()
        self._last_evaluated = request.rank
        if not self._evaluate:
            return
        # An evaluation may draw random numbers, but the number of points must not change the
        # training.
        with _seeded(request.seed):
            request.value = as_number(self._processes[request.rank].model.evaluate(self._evaluate))


def _periods(
    periods: Iterable[tuple[int, float, float | None]], is_pause: bool
) -> Iterator[abi.Outage]:
    for rank, start, end in periods:
        yield abi.Outage(rank, is_pause, start, math.inf if end is None else end)


def _read(point: abi.Point) -> CurvePoint:
    """Uses one object for NaN, so that equal curves compare equal."""
    values = (getattr(point, name) for name in CurvePoint._fields)
    return CurvePoint._make(math.nan if math.isnan(value) else value for value in values)


def _by_name(
    methods: Iterable[str | OneWayMethod] | Mapping[str, str | OneWayMethod],
) -> dict[str, str | MethodCallback]:
    """Checks all methods before the first one runs, and returns them by the name of their curve."""
    labeled: Iterable[tuple[object, str | OneWayMethod]]
    if isinstance(methods, (str, OneWayMethod)):
        labeled = [(None, methods)]
    elif isinstance(methods, Mapping):
        labeled = methods.items()
    else:
        labeled = ((None, method) for method in methods)

    named: dict[str, str | MethodCallback] = {}
    for label, method in labeled:
        checked = _check_method(method)
        if label is None:
            label = method if isinstance(method, str) else method.name
        name = str(label)
        if name in named:
            raise ValueError(
                f"Two methods have the name '{name}'. Pass a dictionary from the names of the "
                "curves to the methods."
            )
        named[name] = checked
    return named


def _check_method(method: str | OneWayMethod) -> str | MethodCallback:
    if not isinstance(method, str):
        return MethodCallback(method, is_copied=True)
    if method not in METHODS:
        raise ValueError(
            f"Unknown method '{method}'. The available methods are {', '.join(METHODS)}."
        )
    return method


@contextlib.contextmanager
def _seeded(seed: int) -> Iterator[None]:
    """Seeds the global generators of the imported libraries, and restores them afterwards."""
    with contextlib.ExitStack() as restore:
        restore.callback(random.setstate, random.getstate())
        random.seed(seed)
        if numpy := sys.modules.get("numpy"):
            restore.callback(numpy.random.set_state, numpy.random.get_state())
            numpy.random.seed(seed % 2**32)
        if torch := sys.modules.get("torch"):
            devices = range(torch.cuda.device_count()) if torch.cuda.is_initialized() else []
            restore.enter_context(torch.random.fork_rng(devices))
            torch.manual_seed(seed)
        yield
