"""Machines with slow links: network namespaces whose packets a thread carries, because not every kernel has netem."""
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

DEVICE, MTU, QUEUED_PACKETS = "wan", 1500, 24
UP, DOWN = 0, 1


class Machine:
    """A network namespace with one link. A machine behind NAT accepts no connections."""

    def __init__(self, stack, number, is_behind_nat):
        self.address, self.is_behind_nat, self.free_at = f"10.0.0.{number}", is_behind_nat, [0.0, 0.0]
        self._name = name = f"dpwa-{uuid.uuid4().hex[:8]}"
        set_interface, tun_without_header = 0x400454CA, 0x1001
        self.tun = stack.enter_context(open("/dev/net/tun", "r+b", buffering=0))
        fcntl.ioctl(self.tun, set_interface, struct.pack("16sH", name.encode(), tun_without_header))
        ip(f"netns add {name}")
        stack.callback(ip, f"netns delete {name}")
        ip(f"link set {name} netns {name} name {DEVICE}")
        for command in ("link set lo up", f"address add {self.address}/24 dev {DEVICE}", f"link set {DEVICE} mtu {MTU} up"):
            ip(f"-n {name} {command}")
        ip(f"-n {name} route replace 10.0.0.0/24 dev {DEVICE} congctl cubic")  # Linux's default, whatever the host uses.

    def command(self, *arguments):
        """Returns a command line that runs on this machine. Its own PID namespace keeps Dpwa from bypassing the link by shared memory."""
        return ["ip", "netns", "exec", self._name, "unshare", "--pid", "--fork", "--mount-proc", "--kill-child", *map(str, arguments)]


class Network:
    """Limits the upload and the download of each machine to `rate` bytes per second, headers included. `latency` is in seconds."""

    def __init__(self, stack: contextlib.ExitStack, behind_nat, rate, latency):
        self.machines = [Machine(stack, i + 1, is_behind_nat) for i, is_behind_nat in enumerate(behind_nat)]
        self.sent = []  #: the time and the size of each packet that has left a machine
        self._rate, self._latency, self._is_open = rate, latency, True
        carrier = threading.Thread(target=self._carry)
        carrier.start()
        stack.callback(carrier.join)
        stack.callback(setattr, self, "_is_open", False)

    def _carry(self):
        sources, packets, order = {machine.tun: machine for machine in self.machines}, [], itertools.count()
        while self._is_open:
            for tun in select.select(sources, [], [], max(0, packets[0][0] - time.monotonic()) if packets else 0.1)[0]:
                packet = os.read(tun.fileno(), MTU)
                if (target := self._target(packet)) and (due := self._enqueue(sources[tun], UP, packet, time.monotonic())):
                    self.sent.append((due, len(packet)))
                    heapq.heappush(packets, (due + self._latency, next(order), UP, target, packet))
            while packets and packets[0][0] <= time.monotonic():
                due, _, passed, target, packet = heapq.heappop(packets)
                if passed == DOWN:
                    target.tun.write(packet)
                elif due := self._enqueue(target, DOWN, packet, due):
                    heapq.heappush(packets, (due, next(order), DOWN, target, packet))

    def _target(self, packet):
        if packet[0] >> 4 != 4 or not 0 < packet[19] <= len(self.machines):
            return None
        target, is_tcp_syn = self.machines[packet[19] - 1], packet[9] == 6 and packet[33] & 0x12 == 0x02
        return None if is_tcp_syn and target.is_behind_nat else target

    def _enqueue(self, machine, direction, packet, now):
        """Returns when the packet will have passed one direction of a link, or None if the queue is full."""
        if machine.free_at[direction] > now + QUEUED_PACKETS * MTU / self._rate:
            return None
        machine.free_at[direction] = max(now, machine.free_at[direction]) + len(packet) / self._rate
        return machine.free_at[direction]


def ip(command):
    subprocess.run(["ip", *command.split()], check=True)
