"""Machines with slow links.

Each is a network namespace. A thread carries the packets between them, because not every kernel has
netem.
"""

from __future__ import annotations

import contextlib
import fcntl
import heapq
import itertools
import os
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

# The directions of a machine's link.
UP = 0
DOWN = 1

# From linux/if_tun.h.
TUNSETIFF = 0x400454CA
TUN_WITHOUT_HEADER = 0x1001


class Machine:
    """A network namespace with one link. A machine behind NAT accepts no connections."""

    def __init__(self, stack: contextlib.ExitStack, number: int, is_behind_nat: bool) -> None:
        name = f"dpwa-{uuid.uuid4().hex[:8]}"
        self._name = name
        self.address = f"10.0.0.{number}"
        self.is_behind_nat = is_behind_nat
        self.free_at = [0.0, 0.0]  #: for each direction, the time at which its queue will be empty

        self.tun = stack.enter_context(open("/dev/net/tun", "r+b", buffering=0))
        fcntl.ioctl(self.tun, TUNSETIFF, struct.pack("16sH", name.encode(), TUN_WITHOUT_HEADER))
        ip(f"netns add {name}")
        stack.callback(ip, f"netns delete {name}")
        ip(f"link set {name} netns {name} name {DEVICE}")
        ip(f"-n {name} link set lo up")
        ip(f"-n {name} address add {self.address}/24 dev {DEVICE}")
        ip(f"-n {name} link set {DEVICE} mtu {MTU} up")
        # Use Linux's default congestion control, whatever the host uses.
        ip(f"-n {name} route replace 10.0.0.0/24 dev {DEVICE} congctl cubic")

    def command(self, *arguments: str) -> list[str]:
        """Returns a command line that runs on this machine.

        Its own PID namespace keeps Dpwa from bypassing the link by shared memory.
        """
        unshare = ["unshare", "--pid", "--fork", "--mount-proc", "--kill-child"]
        return ["ip", "netns", "exec", self._name, *unshare, *arguments]


class Transit(NamedTuple):
    """A packet on its way. It passes its sender's uplink, and then its target's downlink."""

    due: float  #: the time at which it will have passed the current link
    order: int  #: breaks ties
    direction: int
    target: Machine
    packet: bytes


class Network:
    """Limits the upload and the download of each machine.

    `rate` is in bytes per second, headers included. `latency` is in seconds.
    """

    def __init__(
        self, stack: contextlib.ExitStack, behind_nat: list[bool], rate: float, latency: float
    ) -> None:
        self.machines = [
            Machine(stack, i + 1, is_behind_nat) for i, is_behind_nat in enumerate(behind_nat)
        ]
        self.sent = []  #: the time and the size of each packet that has left a machine
        self._rate = rate
        self._latency = latency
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
                self._send(sources[tun], os.read(tun.fileno(), MTU))
            while self._in_flight and self._in_flight[0].due <= time.monotonic():
                self._advance(heapq.heappop(self._in_flight))

    def _send(self, source: Machine, packet: bytes) -> None:
        target = self._target(packet)
        if target is None:
            return
        due = self._enqueue(source, UP, packet, time.monotonic())
        if due is not None:
            self.sent.append((due, len(packet)))
            self._schedule(due + self._latency, UP, target, packet)

    def _advance(self, transit: Transit) -> None:
        if transit.direction == DOWN:
            transit.target.tun.write(transit.packet)
            return
        due = self._enqueue(transit.target, DOWN, transit.packet, transit.due)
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
        if is_tcp_syn and target.is_behind_nat:
            return None
        return target

    def _enqueue(self, machine: Machine, direction: int, packet: bytes, now: float) -> float | None:
        """Returns when the packet will have passed a link, or None if the queue is full."""
        if machine.free_at[direction] > now + QUEUED_PACKETS * MTU / self._rate:
            return None
        machine.free_at[direction] = max(now, machine.free_at[direction]) + len(packet) / self._rate
        return machine.free_at[direction]


def ip(command: str) -> None:
    subprocess.run(["ip", *command.split()], check=True)
