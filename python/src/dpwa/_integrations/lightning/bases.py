"""The base classes of ``DpwaStrategy``, which are known only when its constructor runs.

A finished strategy looks its methods up in this order::

    the user's subclass, if any
    DpwaStrategy
    OneProcess              or, in an island:   AllRanks
    SingleDeviceStrategy                        DDPStrategy, ModelParallelStrategy or a subclass
"""

from __future__ import annotations

import contextlib
import functools
from typing import TYPE_CHECKING, Callable

import torch
from lightning_utilities.core.rank_zero import rank_zero_only

from ... import launch
from ..._patches.members import replaced
from ..._patches.ranks import Rank
from ..._process import identity, machine
from . import internals, package

# In a class that derives from LateBase, super() reaches the strategy that inherit_from() adds.
if TYPE_CHECKING:
    from lightning.pytorch import Trainer
    from lightning.pytorch.strategies import Strategy
    from lightning.pytorch.strategies import Strategy as LateBase
else:
    LateBase = object


def choose_base(given: Strategy | None) -> Strategy:
    """Returns the Lightning strategy to extend. If the user has given one, this forms an island."""
    strategies = package.module("strategies")
    if given is None:
        if identity.is_island():
            return strategies.DDPStrategy()
        return strategies.SingleDeviceStrategy()

    if not _suits_island(given):
        raise TypeError(
            f"An island cannot use the strategy {given!r}. Pass a DDPStrategy with the default "
            "start_method, or a ModelParallelStrategy with fully_shard."
        )
    launch.init(island=True)
    return given


def _suits_island(strategy: Strategy) -> bool:
    strategies = package.module("strategies")
    if isinstance(strategy, strategies.DeepSpeedStrategy):  # a subclass of DDPStrategy
        return False
    is_supported = isinstance(strategy, (strategies.DDPStrategy, strategies.ModelParallelStrategy))
    return is_supported and internals.start_method(strategy) == "popen"


def inherit_from(base: Strategy, strategy: object) -> None:
    """Gives a new ``DpwaStrategy`` the class and the settings of ``base``.

    Trick: this replaces the class of an existing object, because the usual means fall short.

    - Lightning tests a strategy with ``isinstance``, so wrapping ``base`` is not enough.
    - Users could not subclass a factory function.
    - ``__new__`` sees only the arguments of a user's subclass, and not the strategy that this
      subclass will pass to ``super().__init__()``.
    """
    mixin: type = AllRanks if identity.is_island() else OneProcess
    own_class: type = type(strategy)
    base_class: type = type(base)
    strategy.__class__ = _combine(own_class, mixin, base_class)
    vars(strategy).update(vars(base))


def without_dpwa(strategy: Strategy) -> Strategy:
    """Returns the base of a ``DpwaStrategy``, with the settings that its Trainer has given it."""
    base_class: type = type(strategy).__bases__[-1]
    base: Strategy
    if isinstance(strategy, AllRanks):
        base = object.__new__(base_class)
        vars(base).update(vars(strategy))
        return base

    # OneProcess computes its device, which the base takes only in its constructor.
    base = base_class(
        device=strategy.root_device,
        accelerator=strategy.accelerator,
        checkpoint_io=strategy.checkpoint_io,
        precision_plugin=strategy.precision_plugin,
    )
    assert strategy.lightning_module is not None
    base.connect(strategy.lightning_module)
    return base


@functools.cache
def _combine(own: type, mixin: type, base: type) -> type:
    if issubclass(own, mixin):
        return own  # it is already combined, as in type(strategy)()
    metaclass = type(base)
    return metaclass(own.__name__, (own, mixin, base), {"__module__": own.__module__})


class OneProcess(LateBase):
    """Adapts a ``SingleDeviceStrategy`` for a worker that is a single process."""

    strategy_name = "dpwa"

    # Trick: the Trainer hands its devices to any strategy that has this attribute, although it is
    # meant for parallel ones. The user thus need not name a device.
    parallel_devices: list[torch.device] | None = None

    @property
    def root_device(self) -> torch.device:
        if self.parallel_devices:
            return self.parallel_devices[0]
        return super().root_device

    def all_gather(
        self, tensor: torch.Tensor, group: object = None, sync_grads: bool = False
    ) -> torch.Tensor:
        # A script that was written for DDP runs with a process group of one rank. It expects a
        # leading dimension for the ranks, which SingleDeviceStrategy does not add.
        if identity.has_process_group():
            return tensor.unsqueeze(0)
        return tensor

    def _prepare_data(self, prepare: Callable[[], object]) -> None:
        """Runs the program's ``prepare_data`` hooks in one worker of this machine."""
        # That worker need not be the main process, so rank_zero_only must let it through.
        with replaced(rank_zero_only, "rank", 0):
            machine.run_once(prepare)


class AllRanks(LateBase):
    """Adapts a parallel strategy for an island. Its ranks and collectives span only the island."""

    def set_world_ranks(self) -> None:
        super().set_world_ranks()
        # Lightning has just set this to the rank in the island, so every island would log.
        rank_zero_only.rank = Rank(identity.is_main_process)  # type: ignore[attr-defined]

    def setup(self, trainer: Trainer) -> None:
        super().setup(trainer)
        # Lightning lets DDP broadcast the weights on a side stream, and does not wait for that.
        # Dpwa is about to read them.
        device = super().root_device
        if device.type == "cuda":
            torch.cuda.synchronize(device)

    def _prepare_data(self, prepare: Callable[[], object]) -> None:
        """Runs the program's ``prepare_data`` hooks in one island of this machine at a time."""
        # The preparation contains a barrier, so all ranks must enter it together. One of them
        # therefore holds the machine's lock for the whole island.
        turn = machine.turn() if self.local_rank == 0 else contextlib.nullcontext()
        with replaced(rank_zero_only, "rank", self.global_rank), turn:
            prepare()
