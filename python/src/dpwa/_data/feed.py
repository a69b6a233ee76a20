"""Connects the batches of a loader to the plan of the run."""

from __future__ import annotations

import enum
from collections.abc import Iterable, Sequence
from typing import Any

from .._islands.group import current_island
from .._native import abi
from .._native.abi import Plan
from .._native.engine import ConfigurationError
from .._native.log import LOGGER
from .._process.identity import WorkerInfo
from ..worker import Worker
from .divide import divide
from .draws import Draws
from .loaders import batch_size_of, innermost, install, share_of
from .orders import ComputedOrder
from .share import Share
from .streams import StreamOrder, StreamState

# Before its first step, a loop that reads ahead takes the batches of up to this many further steps.
MAX_LOOKAHEAD = 8


class DataMode(enum.IntEnum):
    """How the workers of a run divide its data."""

    #: All workers have the same indexed dataset, and the engine chooses their samples.
    DIVIDED = abi.DIVIDED
    #: All workers have the same stream, and the engine chooses their items.
    STREAM = abi.STREAM
    #: Each worker has its own dataset, and the length of the run is given in epochs.
    OWN_DATA = abi.OWN_DATA
    #: The script chooses the samples, and the engine only counts them.
    COUNTED = abi.COUNTED


class Feed:
    """Describes the data of a training, and tells the engine which batches the script trains on.

    :func:`dpwa.join` or an integration creates the feed. Its methods are called in this order:

    1. :meth:`prepare_plan` and :meth:`begin`, when the worker enters the run.
    2. :meth:`begin_pass`, before each iteration over the loader.
    3. :meth:`consume` for each batch that reaches the model, and :meth:`end_step` for each step.
    4. :meth:`end`.

    Args:
        loader: A loader returned by :func:`divide`, or ``None`` if the script chooses its samples.
        epochs: The length of the run in epochs, or ``None`` if it is given in steps.
        accumulation: The number of batches per optimizer step in the script's recipe.
        is_own: Whether the script has said that each worker has its own dataset.
        is_read_fully: ``False`` if a pass ends before the loader is exhausted. Each worker then
            reads a fixed shard.
        steps_after_pass: Whether the last batch of a pass triggers an optimizer step even if the
            accumulation is incomplete.
        steps_per_epoch: The global steps in an epoch, or ``None`` if the loader has no length.
        whole: The script's loader over the whole dataset, if it has called :func:`dpwa.join`.
        split: The number of steps, of any workers, into which the accumulation is divided.
        is_on_policy: Whether the model generates its own data, so that its loss has no trend.
        parts: All training loaders of a framework, which may have more than one.

    Attributes:
        accumulation: The number of batches in one step of this worker, after the ``split``.
        workers_per_step: The steps of any workers that count as one global step, or 0 for the
            world size. Set it before the plan is created.
        given_ddp_ranks: The option ``ddp_ranks``, which all workers must share. Unlike
            ``workers_per_step``, it does not depend on the island or the accumulation.
        divides_accumulation: Whether the options let Dpwa divide the accumulation, or ``None`` if
            they make no difference. All workers must agree on this too.
        share: The sampler through which the engine can choose the samples, if there is one.
        stream: The order of that share if it reads a stream; otherwise, ``None``.
        parts: A feed for each of the ``parts`` if there is no share. These feeds only serve to
            compare the workers' data and batch sizes.
        has_own_data: Whether ``is_own`` is set, or the script's sampler already shards the data.
        mode: How the workers divide the data. It is ``COUNTED`` until :meth:`begin`.
        has_begun_pass: Whether the script has started to iterate over the loader.
        has_consumed: Whether a drawn batch has been consumed since the last step.
        held: The short batches that :func:`dpwa.join` holds back until the script's epoch ends.
    """

    def __init__(
        self,
        loader: object = None,
        *,
        epochs: float | None = None,
        accumulation: int = 1,
        is_own: bool = False,
        is_read_fully: bool = True,
        steps_after_pass: bool = True,
        steps_per_epoch: int | None = None,
        whole: object = None,
        split: int = 1,
        is_on_policy: bool = False,
        parts: Sequence[object] = (),
    ) -> None:
        self.loader: Any = loader
        self.whole: Any = whole
        self.epochs = epochs
        self.accumulation = accumulation // split
        self.split = split
        self.steps_per_epoch = steps_per_epoch
        self.steps_after_pass = steps_after_pass
        self.is_own = is_own
        self.is_on_policy = is_on_policy
        self.workers_per_step = 0.0
        self.given_ddp_ranks: int | None = None
        self.divides_accumulation: bool | None = None

        self.share = share_of(loader) if is_read_fully else None
        self.stream: StreamOrder | None = None
        self.parts: list[Feed] = []
        self.has_own_data = is_own
        if self.share is None:
            self.parts = [Feed(part, is_own=is_own) for part in parts]
        else:
            self.has_own_data = is_own or self.share.is_own
            if isinstance(self.share.order, StreamOrder):
                self.stream = self.share.order

        self.mode = DataMode.COUNTED
        self._island = current_island()
        self._draws = Draws(self.share, self._island)
        self._drawn_share: Share | None = None  #: the share, while the engine chooses its samples
        self._samples_per_step = 0

        self.has_begun_pass = False
        self.has_consumed = False
        self.held: list[Any] = []
        self._batches_in_pass = 0
        self._batches_in_step = 0  #: consumed and not skipped
        self._ahead = 0  #: the consumed batches that the script keeps for later steps
        self._is_first_step_of_loop = False

    @property
    def engine_chooses(self) -> bool:
        """Whether the engine chooses the samples. If not, it only counts the steps."""
        return self._drawn_share is not None

    @property
    def is_common_stream(self) -> bool:
        """Whether all workers have the same stream."""
        return self.stream is not None

    @property
    def has_epochs(self) -> bool:
        """Whether the run has epochs. With a stream, they end where the engine finds its end."""
        if self.steps_per_epoch is not None:
            return True
        return self.is_common_stream and self.engine_chooses

    @property
    def reads_loader(self) -> bool:
        """``False`` in the ranks of an island that receive their batches from its rank 0."""
        return not self._draws.is_dispatched or self._island.rank == 0

    @property
    def planned_stream(self) -> StreamOrder | None:
        """The stream, if the plan divides it among the workers and this process reads it."""
        if self.mode is DataMode.STREAM and self.reads_loader:
            return self.stream
        return None

    def batch_size(self) -> int:
        """Returns the samples in one batch of this worker. An unknown size counts as 1."""
        if self.share is not None:
            return self.share.samples_per_batch
        loader = innermost(self.loader)
        if loader is None:
            return 1
        return max(1, batch_size_of(loader)) * self._island.size

    # Entering the run.

    def engine_will_choose(
        self, world_size: int, saved_data: int | None, needs_position: bool
    ) -> bool:
        """Returns whether the engine will choose the samples.

        Args:
            saved_data: The :class:`DataMode` in the checkpoint, if there is one.
            needs_position: Whether the position in a stream must be known, in order to resume or
                to find the end of an epoch.
        """
        if self.share is None:
            return False
        if self.has_own_data:
            return world_size > 1 and self.epochs is not None
        if max(world_size, self._island.size, self.workers_per_step) > 1:
            return True

        # A single worker uses its loader unchanged, unless it needs the engine's ledger.
        if saved_data == DataMode.DIVIDED:
            return True
        return self.is_common_stream and needs_position

    def prepare_plan(
        self, steps: int | None, world_size: int, saved_data: int | None, is_resumed: bool
    ) -> None:
        """Decides whether the engine chooses the samples. Call it before ``plan_for``.

        Args:
            steps: The number of global steps, or ``None`` for epochs of an unknown length.
            saved_data: The :class:`DataMode` in the checkpoint, if there is one.
        """
        chooses = self.engine_will_choose(
            world_size, saved_data, needs_position=is_resumed or steps is None
        )
        self._drawn_share = self.share if chooses else None
        if chooses and world_size > 1:
            self._require_no_repeated_stream()

    def _require_no_repeated_stream(self) -> None:
        if self.stream is None or self.share is None or not self.reads_loader:
            return
        if self.stream.repeats_batches(self.share.samples_per_batch):
            raise ConfigurationError(
                "This stream repeats its batches, as that of GRPO does with num_iterations or "
                "steps_per_generation. The workers would divide it between the repeats, so some "
                "samples would never be trained on. Use a dataset with a length instead of a "
                "stream; for example, load it without streaming=True."
            )

    def begin(self, worker: Worker, plan: Plan, stream_state: StreamState | None) -> None:
        """Declares the plan to the engine. ``stream_state`` comes from a checkpoint."""
        if self.engine_chooses:
            install(self.loader)
            if stream_state:
                self._resume_stream(stream_state)
        worker.core.begin_plan(plan)
        self._draws.connect(worker, plan)
        self.mode = DataMode(plan.data)
        self._samples_per_step = plan.batch

    def _resume_stream(self, state: StreamState) -> None:
        if self.stream is None or not self.reads_loader:
            return
        is_same_stream = self.stream.resume(state)
        if not is_same_stream:
            LOGGER.warning(
                "The stream begins with other samples than when the checkpoint was written. Dpwa "
                "skips the samples that the run has read, so if your script skips them too, or "
                "restores the stream's state, remove that."
            )

    # Training.

    def begin_pass(self) -> None:
        """Starts a pass. Batches that the last pass has only prefetched will be drawn again."""
        self.has_begun_pass = True
        self._batches_in_pass = 0
        if self._drawn_share is not None:
            self._draws.begin_pass(self._drawn_share)

    def begin_loop(self) -> None:
        """Starts a loop of the script, which may put a prefetcher between the loader and itself."""
        self._is_first_step_of_loop = True
        self._ahead %= self.accumulation  # the last loop has dropped any batches for whole steps

    def consume(self) -> bool:
        """Records that the current step trains on the next batch of the pass.

        Returns:
            Whether it is the last batch of an epoch, which may be short.

        Raises:
            TypeError: If the loader has produced the batch without Dpwa's sampler.
        """
        share = self._drawn_share
        if share is None:
            return False
        if not self._draws.has_drawn and self.reads_loader:
            raise TypeError(
                f"The batches of this {type(self.loader).__name__} do not come from Dpwa's "
                "sampler, so every worker would train on the whole dataset. Use a loader that "
                "reads its batch_sampler anew in each iteration, or shard the data yourself and "
                "pass divide_data=False."
            )
        self.has_consumed = True
        self._batches_in_pass += 1
        self._batches_in_step += 1
        # If the sampler repeats each batch, a draw is only consumed with its last repeat.
        if self._batches_in_pass % share.order.repeats == 0:
            self._draws.count_consumed()
        return self._draws.pop_ends_epoch()

    def skip(self, batches: int = 1, is_held: bool = False) -> None:
        """Records that the current step does not train on some of its consumed batches.

        Args:
            is_held: Whether a later step will train on them, for which the run then waits.
        """
        self._batches_in_step -= batches
        share = self._drawn_share
        if share is not None:
            draws = int(batches / share.order.repeats)
            self._draws.skip(draws * share.samples_per_batch, is_held)

    def _undo_skip(self, batches: int, is_held: bool = False) -> None:
        """Records that the current step trains on batches that have counted as skipped."""
        self.skip(-batches, is_held)

    def release(self) -> list[Any]:
        """Returns one of the :attr:`held` batches, repeated often enough to fill a step."""
        self._undo_skip(1, is_held=True)
        self.has_consumed = True
        return [self.held.pop()] * self.accumulation

    def forget(self) -> None:
        """Gives back all batches since the last step as unread. Call :meth:`begin_pass` next."""
        self._draws.discard(including_consumed=True)
        self.has_consumed = False
        self._batches_in_step = 0
        self._ahead = 0
        self.held = []

    def end_step(self) -> tuple[int, int]:
        """Returns the draws that the step has consumed, and the samples that the script chose."""
        # A script that reads ahead takes more batches than a step trains on. These count as skipped
        # until a later step takes no batch, and therefore must have trained on them.
        self._follow_lookahead()
        if not self.has_consumed:
            self._undo_skip(self.accumulation)
        elif self._batches_in_step > self.accumulation:
            self.skip(self._batches_in_step - self.accumulation)
        self.has_consumed = False
        self._batches_in_step = 0
        chosen_by_script = 0 if self.engine_chooses else self._samples_per_step
        return self._draws.take_consumed(keeps=self._ahead), chosen_by_script

    def _follow_lookahead(self) -> None:
        """Updates the number of batches that wait in the script's prefetcher.

        The engine learns of them only with their step, or it would end the run before that.
        """
        excess = self._batches_in_step - self.accumulation
        share = self._drawn_share
        if not self.has_consumed:
            self._ahead = max(0, self._ahead - self.accumulation)
        elif self._is_first_step_of_loop and share is not None and share.order.repeats == 1:
            is_lookahead = 0 < excess <= MAX_LOOKAHEAD * self.accumulation
            self._ahead += excess if is_lookahead else 0
        self._is_first_step_of_loop = False

    def has_run_out(self) -> bool:
        """Returns whether the last draw had no unread samples. All ranks of an island call it."""
        return self._draws.has_run_out()

    def stream_state(self) -> StreamState | None:
        """Returns the state of the stream for a checkpoint."""
        stream = self.planned_stream
        if stream is None:
            return None
        return stream.state()

    # After the training.

    def end(self) -> None:
        """Stops drawing from the engine, and closes the stream."""
        self._draws.disconnect()
        self._drawn_share = None
        if self.stream is not None:
            self.stream.close()

    def over_all_data(self) -> Iterable[Any]:
        """Returns the script's loader, or one like it whose shuffled order needs no memory."""
        if self.has_own_data or self._island.size > 1:
            return self.whole
        if self.share is None or not isinstance(self.share.order, ComputedOrder):
            return self.whole
        only_worker = WorkerInfo(rank=0, world_size=1, local_rank=0)
        loader = divide(self.whole, only_worker, seed=self.share.seed)
        install(loader)
        return loader
