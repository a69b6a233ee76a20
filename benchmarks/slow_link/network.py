"""Machines with slow, long or lossy lines.

Each is a network namespace with one line to a common center, so the pings of two machines add up.
A thread carries the packets between them, because not every kernel has netem.
"""

from __future__ import annotations

import contextlib
import fcntl
import heapq
import itertools
import os
import random
import select
import struct
import subprocess
import threading
import time
import uuid
from typing import NamedTuple

DEVICE = "wan"
MTU = 1500
QUEUED_PACKETS = 24

# The directions of a machine's line.
UP = 0
DOWN = 1

# From linux/if_tun.h.
TUNSETIFF = 0x400454CA
TUN_WITHOUT_HEADER = 0x1001


class Line(NamedTuple):
    """A machine's connection. Times are in seconds, and rates in bytes per second, with headers."""

    ping: float
    up: float
    down: float
    queue: float  #: the longest wait in a router, which drops further packets
    loss: float = 0  #: the probability that a packet is lost, in each direction
    jitter: float = 0  #: the range over which the delay varies; packets stay in order
    is_behind_nat: bool = False  #: whether the machine accepts no connections
    forbids_bbr: bool = False  #: whether a program cannot choose another congestion control

    @classmethod
    def symmetric(cls, rate: float, ping: float, is_behind_nat: bool = False) -> Line:
        """Returns a line without loss, whose routers have short queues."""
        return cls(ping, rate, rate, QUEUED_PACKETS * MTU / rate, is_behind_nat=is_behind_nat)


class Machine:
    """A network namespace with one line."""

    def __init__(self, stack: contextlib.ExitStack, number: int, line: Line) -> None:
        name = f"dpwa-{uuid.uuid4().hex[:8]}"
        self._name = name
        self.address = f"10.0.0.{number}"
        self.line = line
        self.sent = []  #: the time and the size of each packet that has left the machine
        self._free_at = [0.0, 0.0]  # for each direction, the time at which its queue will be empty
        self._last_arrival = [0.0, 0.0]

        self.tun = stack.enter_context(open("/dev/net/tun", "r+b", buffering=0))
        fcntl.ioctl(self.tun, TUNSETIFF, struct.pack("16sH", name.encode(), TUN_WITHOUT_HEADER))
        os.set_blocking(self.tun.fileno(), False)
        ip(f"netns add {name}")
        stack.callback(ip, f"netns delete {name}")
        ip(f"link set {name} netns {name} name {DEVICE}")
        ip(f"-n {name} link set lo up")
        ip(f"-n {name} address add {self.address}/24 dev {DEVICE}")
        ip(f"-n {name} link set {DEVICE} mtu {MTU} txqueuelen 10000 up")
        # Use Linux's default congestion control, whatever the host uses.
        control = "lock cubic" if line.forbids_bbr else "cubic"
        ip(f"-n {name} route replace 10.0.0.0/24 dev {DEVICE} congctl {control}")

    def command(self, *arguments: str) -> list[str]:
        """Returns a command line that runs on this machine.

        Its own PID namespace keeps Dpwa from bypassing the link by shared memory.
        """
        unshare = ["unshare", "--pid", "--fork", "--mount-proc", "--kill-child"]
        return ["ip", "netns", "exec", self._name, *unshare, *arguments]

    def carry(self, direction: int, size: int, now: float) -> float | None:
        """Returns when a packet will have crossed the line, or None if it is lost."""
        line = self.line
        if self._free_at[direction] > now + line.queue or random.random() < line.loss:
            return None
        rate = line.up if direction == UP else line.down
        self._free_at[direction] = max(now, self._free_at[direction]) + size / rate
        delay = line.ping / 2 + line.jitter * (random.random() - 0.5)
        arrival = max(self._free_at[direction] + delay, self._last_arrival[direction])
        self._last_arrival[direction] = arrival
        return arrival


class Transit(NamedTuple):
    """A packet on its way. It passes its sender's uplink, and then its target's downlink."""

    due: float  #: the time at which it will have passed the current link
    order: int  #: breaks ties
    direction: int
    target: Machine
    packet: bytes


class Network:
    """Has a machine for each line, and carries their packets."""

    def __init__(self, stack: contextlib.ExitStack, lines: list[Line]) -> None:
        self.machines = [Machine(stack, i + 1, line) for i, line in enumerate(lines)]
        self._is_open = True
        self._in_flight: list[Transit] = []  # a heap
        self._order = itertools.count()

        carrier = threading.Thread(target=self._carry)
        carrier.start()
        stack.callback(carrier.join)
        stack.callback(setattr, self, "_is_open", False)

    def _carry(self) -> None:
        sources = {machine.tun: machine for machine in self.machines}
        while self._is_open:
            timeout = 0.1
            if self._in_flight:
                timeout = max(0, self._in_flight[0].due - time.monotonic())
            readable, _, _ = select.select(sources, [], [], timeout)
            for tun in readable:
                while packet := tun.read(MTU):
                    self._send(sources[tun], packet)
            while self._in_flight and self._in_flight[0].due <= time.monotonic():
                self._advance(heapq.heappop(self._in_flight))

    def _send(self, source: Machine, packet: bytes) -> None:
        target = self._target(packet)
        if target is None:
            return
        due = source.carry(UP, len(packet), time.monotonic())
        if due is not None:
            source.sent.append((due, len(packet)))
            self._schedule(due, UP, target, packet)

    def _advance(self, transit: Transit) -> None:
        if transit.direction == DOWN:
            transit.target.tun.write(transit.packet)
            return
        due = transit.target.carry(DOWN, len(transit.packet), transit.due)
        if due is not None:
            self._schedule(due, DOWN, transit.target, transit.packet)

    def _schedule(self, due: float, direction: int, target: Machine, packet: bytes) -> None:
        heapq.heappush(self._in_flight, Transit(due, next(self._order), direction, target, packet))

    def _target(self, packet: bytes) -> Machine | None:
        """Returns the machine that receives an IP packet, or None if the packet is dropped."""
        version = packet[0] >> 4
        if version != 4:
            return None
        number = packet[19]  # the last byte of the destination address
        if not 0 < number <= len(self.machines):
            return None
        target = self.machines[number - 1]
        is_tcp_syn = packet[9] == 6 and packet[33] & 0x12 == 0x02
        if is_tcp_syn and target.line.is_behind_nat:
            return None
        return target


def ip(command: str) -> None:
    subprocess.run(["ip", *command.split()], check=True)
