"""Gossip methods of your own.

They compute on NumPy arrays; the rest of the package does not need NumPy.
"""

from __future__ import annotations

import abc
import copy
import ctypes
import math
from typing import TYPE_CHECKING, Any, Callable

from ._native import abi, engine
from ._native.callback import Callback
from ._native.log import LOGGER

if TYPE_CHECKING:
    from numpy import ndarray
    from numpy.random import Generator
    from numpy.typing import ArrayLike

__all__ = ["OneWayMethod", "WeightBlock"]


class OneWayMethod(abc.ABC):
    """The base class for gossip methods that send messages without waiting for a response.

    Dpwa divides the model into blocks of up to 4,096 values of one tensor. It passes each block to
    :meth:`visit` in turn, and each message of a peer to :meth:`receive`. It also provides the
    connections, the pacing, the copies from and to a GPU, late joins and the final merge. Pass an
    instance as ``method=`` to :func:`dpwa.join`, or to :func:`dpwa.simulate`.

    The calls come from several threads, but only one at a time. A message can be lost or late, but
    arrives at most once and intact. An exception in a call is raised again in your training loop,
    at the end of the current or the next step.

    Attributes:
        name: The name that ``dpwa status`` shows. Workers average only if their names are equal.
            Default: the name of the class.
        visit_interval: The number of steps in which each block should be visited once. Dpwa takes
            longer if visits would slow training down; see :attr:`dpwa.WeightBlock.steps`. Default:
            1.
        requires_common_model: Whether the method needs all workers to have nearly the same model.
            If so, a worker that is far behind, or has started from other weights, copies a peer's
            anchor instead of receiving its messages. Default: ``True``.

    Example::

        class HalfwayAveraging(dpwa.OneWayMethod):
            def visit(self, block, weights):
                block.set_anchor(weights)
                if block.random.random() * weights.nbytes < block.budget:
                    block.send_to_one(weights)

            def receive(self, peer, block, message):
                change = (numpy.frombuffer(message, numpy.float32) - block.anchor) / 2
                block.add(change)
                block.set_anchor(block.anchor + change)
    """

    visit_interval: int = 1
    requires_common_model: bool = True
    name: str = ""

    def __init_subclass__(cls, **options: Any) -> None:
        super().__init_subclass__(**options)
        cls.name = vars(cls).get("name", cls.__name__)

    def reset(self, blocks: int) -> None:  # noqa: B027 (a method without state needs none)
        """Resets the method's own state.

        It is called before all other calls, and whenever the model has been replaced.

        Args:
            blocks: The number of blocks.
        """

    @abc.abstractmethod
    def visit(self, block: WeightBlock, weights: ndarray) -> None:
        """Visits a block of this worker's model, to send messages about it.

        It is not called while no peer is connected, or if the block has diverged.

        Args:
            block: The block. It is valid only during the call.
            weights: Its live weights as a read-only float32 array of shape ``(block.length,)``,
                which you may keep. They are finite, and include all changes that have been queued.
        """

    @abc.abstractmethod
    def receive(self, peer: str, block: WeightBlock, message: bytes) -> bool | None:
        """Receives a peer's message about a block.

        Args:
            peer: The name of the worker that has sent the message.
            block: The block. It is valid only during the call.
            message: The message.

        Returns:
            ``False`` if the message is malformed, which Dpwa logs. Otherwise, ``True`` or ``None``.
        """


class _Lease:
    """The right to use a block. It ends with the engine's call, but a method may keep the block."""

    has_ended = False


class WeightBlock:
    """A block of the model during a call of a :class:`dpwa.OneWayMethod`, with its operations.

    Besides the live weights, each worker has one copy of the model in host memory, the *anchor*.
    Dpwa sets it to the weights at the start, after a load, and while no peer is connected. A worker
    that joins late copies it, and a model with a NaN is restored from it, so the method must keep
    it close to the weights.

    Methods compute in float32, but the anchor has the model's dtype. Changes of the live weights
    are queued, and take effect in order at the end of a step. All operations raise ``ValueError``
    if an array has the wrong length or is not finite.

    Attributes:
        index (int): The index of the block, which is the same in all workers.
        length (int): The number of values in the block.
        tensor (str): The name of the tensor that the block is part of.
        workers (int): The number of workers that are connected, including this one.
        rank (int): The rank of this worker, which is its index in :attr:`names`.
        steps (int): In a visit, the number of steps since the block's last visit; otherwise, 0.
        budget (float): In a visit, the number of bytes that you can send to each peer for this
            block; otherwise, 0. A message to all counts once, and an answer counts towards the
            visits. Keep to it on average, or messages are delayed and then dropped.
        random (numpy.random.Generator): This worker's random number generator. Use it to keep
            simulations reproducible.
    """

    def __init__(self, call: abi.Call, random: Generator, lease: _Lease) -> None:
        self.index = call.index
        self.length = call.length
        self.tensor = call.tensor.decode()
        self.workers = call.workers
        self.rank = call.rank
        self.steps = call.steps
        self.budget = call.budget
        self.random = random
        self._lease = lease
        self._engine = engine.load()

    @property
    def names(self) -> list[str]:
        """The names of all workers of the run in rank order.

        They include this one and those that are not connected.
        """
        text = ctypes.c_char_p()
        self._call(self._engine.dpwa_block_names, text)
        return (text.value or b"").decode().splitlines()

    @property
    def anchor(self) -> ndarray:
        """A read-only float32 copy of the anchor's current values, of shape ``(length,)``."""
        values = (ctypes.c_float * self.length)()
        self._call(self._engine.dpwa_block_anchor, values, self.length)
        return _array(bytes(values))

    def set_anchor(self, values: ArrayLike, indices: ArrayLike | None = None) -> None:
        """Sets the anchor, rounded to the model's dtype.

        Args:
            values: The new values.
            indices: Their positions in the block. Default: all.
        """
        if indices is not None:
            whole = self.anchor.copy()
            whole[indices] = values
            values = whole
        self._call(self._engine.dpwa_block_set_anchor, *_floats(values))

    def add(self, change: ArrayLike) -> None:
        """Queues ``x += change`` for all live weights of the block.

        A running variance falls by at most half.
        """
        self._call(self._engine.dpwa_block_add, *_floats(change))

    def update(self, indices: ArrayLike, scale: float, offsets: ArrayLike) -> None:
        """Queues ``x[indices] = scale * x[indices] + offsets`` for some live weights of the block.

        Args:
            indices: The positions in the block, as integers.
            scale: The factor, from 0 to 1.
            offsets: One offset for each index.
        """
        import numpy

        positions = numpy.asarray(indices)
        values, count = _floats(offsets)
        are_integers = positions.size == 0 or positions.dtype.kind in "iu"
        if positions.size != count or not are_integers:
            raise ValueError(
                f"Expected {count} integer indices, one for each offset, but got {positions.size} "
                f"of {positions.dtype}."
            )
        # A huge index could wrap around into the block as an int32. Clipping keeps it invalid.
        clipped = positions.astype(numpy.int64).clip(-1, self.length).astype(numpy.int32)
        array = (ctypes.c_int32 * count).from_buffer_copy(clipped.tobytes())
        self._call(self._engine.dpwa_block_update, array, scale, values, count)

    def send_to_all(self, message: bytes | ndarray) -> None:
        """Sends a message of up to 64 KiB about this block to all peers.

        An array is sent as its bytes.
        """
        self._send(abi.TO_ALL, None, message)

    def send_to_one(self, message: bytes | ndarray) -> bool:
        """Like :meth:`send_to_all`, to one random peer that is directly connected.

        It is the same for all blocks of a step.

        Returns:
            ``False`` if no peer is available, so that the message is not sent.
        """
        return self._send(abi.TO_ONE, None, message)

    def send_to(self, peer: str, message: bytes | ndarray) -> bool:
        """Like :meth:`send_to_all`, to the peer with this name.

        That can be the sender of the message that you are receiving.

        Returns:
            ``False`` if that peer is not directly connected, so that the message is not sent.
        """
        if not isinstance(peer, str):
            raise TypeError(
                f"A peer must be a name, but got {peer!r}. For a rank, pass block.names[rank]."
            )
        return self._send(abi.TO_NAMED, peer.encode(), message)

    def is_outlier(self, change: float) -> bool:
        """Returns whether a change that a peer proposes is far larger than usual for this tensor.

        If so, you should ignore it. Dpwa logs such a rejection, and ends it if large changes keep
        coming.

        Args:
            change: The largest absolute difference between a proposed value and the anchor.
        """
        is_outlier = ctypes.c_int32()
        self._call(self._engine.dpwa_block_is_outlier, float(change), is_outlier)
        return bool(is_outlier.value)

    def _send(self, recipients: int, peer: bytes | None, message: bytes | ndarray) -> bool:
        is_sent = ctypes.c_int32()
        try:
            data = memoryview(message).tobytes()
        except TypeError:
            raise TypeError(
                f"A message must be bytes or a NumPy array, but got {type(message).__name__}."
            ) from None
        self._call(self._engine.dpwa_block_send, recipients, peer, data, len(data), is_sent)
        return bool(is_sent.value)

    def _call(self, function: Callable[..., int], *arguments: object) -> None:
        if self._lease.has_ended:
            raise RuntimeError(
                "A block can be used only during the call of visit() or receive() that has "
                "passed it."
            )
        status = function(*arguments)
        if status != abi.OK:
            engine.raise_if_failed(status, self._engine.dpwa_error().decode())


class MethodCallback(Callback[abi.Method]):
    """Passes the engine's calls to a method.

    Args:
        is_copied: ``True`` to give each simulated process its own deep copy of the method.
    """

    def __init__(self, method: OneWayMethod, is_copied: bool = False) -> None:
        _validate(method)
        # If NumPy is missing, fail here, and not later in a thread of the engine.
        import numpy.random  # noqa: F401

        self._method = method
        self._is_copied = is_copied
        # A simulation has an instance of the method for each process, which the engine numbers.
        self._methods: dict[int, OneWayMethod] = {}
        self._generators: dict[int, Generator] = {}
        request = abi.Method(
            method.visit_interval, method.requires_common_model, name=method.name.encode()
        )
        super().__init__(request, "call", attempts=math.inf)

    def log_error(self) -> None:
        """Logs an exception of the method with its traceback, in place of :meth:`raise_error`."""
        try:
            self.raise_error()
        except Exception:
            LOGGER.exception(
                "The method %s failed after this worker's last step.", self._method.name
            )

    def _answer(self, request: abi.Method) -> None:
        request.answer = abi.DONE  # set first, so that a call that raises is not repeated
        call = request.current
        method = self._method_of(request.instance)
        if call.event == abi.RESET:
            method.reset(call.length)
            return

        lease = _Lease()
        block = WeightBlock(call, self._generator_of(request.instance, call.seed), lease)
        data = ctypes.string_at(call.data, call.bytes)
        try:
            if call.event == abi.VISIT:
                method.visit(block, _array(data))
                return
            is_valid = method.receive(call.peer.decode(), block, data)
            if is_valid is not None and not is_valid:
                request.answer = abi.REFUSED
        finally:
            lease.has_ended = True

    def _method_of(self, instance: int) -> OneWayMethod:
        if not self._is_copied:
            return self._method
        if instance not in self._methods:
            self._methods[instance] = copy.deepcopy(self._method)
        return self._methods[instance]

    def _generator_of(self, instance: int, seed: int) -> Generator:
        if instance not in self._generators:
            from numpy.random import default_rng

            self._generators[instance] = default_rng(seed)
        return self._generators[instance]


def _validate(method: object) -> None:
    expected = "A method must be a name, or an instance of a subclass of dpwa.OneWayMethod."
    if isinstance(method, type):
        raise TypeError(f"{expected} Pass {method.__name__}() instead of the class.")
    if not isinstance(method, OneWayMethod):
        raise TypeError(f"{expected} Got {type(method).__name__}.")
    interval = method.visit_interval
    if not (hasattr(interval, "__index__") and 1 <= interval < 2**31):
        raise ValueError(
            f"The visit_interval of {method.name} must be a positive integer, but is {interval!r}."
        )


def _array(data: bytes) -> ndarray:
    import numpy

    return numpy.frombuffer(data, numpy.float32)


def _floats(values: ArrayLike) -> tuple[ctypes.Array[ctypes.c_float], int]:
    import numpy

    array = numpy.asarray(values, numpy.float32)
    return (ctypes.c_float * array.size).from_buffer_copy(array.tobytes()), array.size
