"""The constants of the benchmark, and the list of its runs."""

from typing import NamedTuple, TypedDict

WORKERS = 4
PARAMETERS = 804_096
BATCH = 12
CONTEXT = 64
STEP = 0.75  #: seconds to which each forward and backward pass is padded
LONGEST_STEP = 1.1 * STEP  #: a run with a longer mean step time is repeated
BUDGET = 600  #: the training time of a run, in steps
CROSSING = 128  #: the steps that the float32 model needs to cross a link
BYTES_PER_SECOND = 4 * PARAMETERS / (CROSSING * STEP)
LATENCY = 0.01  #: seconds, each way
SNAPSHOTS = 12  #: copies of the weights that are evaluated, evenly spread over the budget


class Run(NamedTuple):
    """A method with its settings. Its name is the key in results.json."""

    method: str
    lr: float
    accumulation: int = 1
    rank: int = 0  #: the rank of PowerSGD's approximation
    start: int = 0  #: start_powerSGD_iter
    averages: int = 0  #: how often PostLocalSGD averages, including once at the end
    layout: str = ""  #: "NAT", in place of four machines that all accept connections
    budget: int = BUDGET

    @property
    def setting(self) -> str:
        changed = [
            f"{key} {getattr(self, key)}"
            for key, default in self._field_defaults.items()
            if getattr(self, key) != default
        ]
        return ", ".join([f"lr {self.lr}", *changed])

    @property
    def name(self) -> str:
        return f"{self.method}: {self.setting}"


class Result(TypedDict, total=False):
    """A run's entry in results.json.

    Times are in seconds. Except for ``start``, they count from the first step of any worker.
    Older entries lack ``start`` and ``joined``.
    """

    start: float  #: from the command to the first step
    joined: float  #: the mean time of the workers' first steps
    trained: float  #: the end of the last backward pass
    ended: float  #: the time of the saved file
    step: float  #: the mean duration of the slowest worker's steps
    updates: int
    samples: int
    bytes_in_training: int
    bytes_in_merge: int
    curve: list[tuple[float, float]]  #: times and validation losses


RUNS = [
    *(Run("alone", lr) for lr in (0.001, 0.002, 0.004, 0.008, 0.016)),
    # The speed-ups are interpolated between these lengths.
    Run("alone", 0.008, budget=3 * BUDGET // 2),
    *(Run("alone", lr, budget=2 * BUDGET) for lr in (0.002, 0.004, 0.008)),
    *(Run("alone", lr, budget=4 * BUDGET) for lr in (0.004, 0.008)),
    *(Run("unlimited", lr) for lr in (0.004, 0.008)),
    Run("ddp", 0.001, accumulation=8),
    Run("ddp", 0.003, accumulation=8),
    Run("ddp", 0.001, accumulation=40),
    Run("powersgd", 0.001, rank=2),
    Run("powersgd", 0.001, rank=4),
    Run("powersgd", 0.002, rank=4, accumulation=2),
    Run("powersgd", 0.001, rank=2, start=2),
    *(Run("localsgd", 0.002, averages=averages) for averages in (1, 2, 3)),
    *(Run("localsgd", 0.008, averages=averages) for averages in (1, 3)),
    Run("dpwa", 0.004),
    Run("dpwa", 0.004, layout="NAT"),
]
