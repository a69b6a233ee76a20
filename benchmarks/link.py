"""Trains a large model over slow links, with each PyTorch worker in its own network namespace.

    python3 benchmarks/link.py [--megabytes 250] [--mbit 100] [--round-trip 40] [--steps 160] [--workers 2] [--cut 5]

The model has bfloat16 weights and uses AdamW. Each step sleeps for half a second, in place of waiting for a GPU. All workers except the
first join late, and the links are cut for a few seconds during the final merge. Prints the link utilization in the second half of
training, and the latency that other traffic sees. Exits with 1 unless all workers have averaged and end with the same model.

Requires Linux, root, iproute2, PyTorch and the package dpwa. The host's own network is not affected.
"""
import argparse
import contextlib
import fcntl
import hashlib
import heapq
import itertools
import json
import logging
import os
import re
import select
import statistics
import struct
import subprocess
import sys
import threading
import time
from pathlib import Path

STEP, LATE_BY, CUT_AFTER, QUEUE, BURST = 0.5, 15, 3, 0.05, 65536


def train(name, workers, megabytes, steps):
    """Runs a worker until the common clock has reached so many steps. Tells the parent its events, as lines of JSON."""
    import torch
    from dpwa.adapters.pytorch import DpwaPyTorchAdapter

    logging.basicConfig(level=logging.INFO, format=f"{name} | %(message)s")
    torch.set_num_threads(1)
    torch.manual_seed(1)
    net = torch.nn.Sequential(*(torch.nn.Linear(1000, 1000, bias=False, dtype=torch.bfloat16) for _ in range(megabytes // 2)))
    optimizer = torch.optim.AdamW(net.parameters(), 3e-4)
    noise = torch.randn(2_000_000, dtype=torch.bfloat16)

    def learn(layers):
        for layer in layers:
            layer.weight.grad = noise[torch.randint(1_000_000, ()):][:1_000_000].view(1000, 1000)
        optimizer.step()
        optimizer.zero_grad()

    learn(net)
    torch.manual_seed(int(name[1:]))
    before, lost, averaged, clock, has_told = memory(), [], 0, 0, False
    addresses = ", ".join(f"{{name: w{i}, host: 10.0.0.{i}, port: 23700}}" for i in range(1, workers + 1))
    with DpwaPyTorchAdapter(net, name, f"workers: [{addresses}]\n", optimizer=optimizer) as dpwa:
        dpwa.update_send()
        tell(event="training")
        while clock < steps:
            # Two cores have no time for all layers in each step.
            began = time.monotonic()
            learn(net[len(lost) % 16::16])
            time.sleep(max(0, began + STEP - time.monotonic()))
            began = time.monotonic()
            result = dpwa.step(1.0)
            lost.append(time.monotonic() - began)
            averaged, clock = averaged + (result.outcome == "averaged"), result.clock
            if not has_told and clock >= steps / 2:
                has_told = True
                tell(event="half")
        training, decisions, began = memory() - before, dpwa.status()["decisions"], time.monotonic()
        tell(event="merging")
        missing = dpwa.final_merge(wait=60).missing
        merge, merging = time.monotonic() - began, memory() - before
    digest = hashlib.sha256()
    for weight in net.parameters():
        digest.update(weight.detach().view(torch.int16).numpy())
    tell(event="done", name=name, steps=len(lost), averaged=averaged, every=decisions.get("stepsPerAverage", 0), merge=merge,
         gain=decisions.get("outerGain", 0), median=statistics.median(lost), mean=statistics.mean(lost), missing=missing,
         model=digest.hexdigest()[:12], memory=[copies / megabytes for copies in (training, merging, memory() - before)])


def memory():
    """Returns the megabytes of this process."""
    return int(re.search(r"Rss:\s+(\d+)", Path("/proc/self/smaps_rollup").read_text()).group(1)) * 1024 / 1e6


def tell(**event):
    print(json.dumps(event), flush=True)


class Links:
    """Joins network namespaces. The kernel limits the rate of each uplink. A thread delays the packets, because not every kernel has netem,
    and limits the downlinks. Each direction has a queue of 50 ms."""

    def __init__(self, stack, machines, mbit, round_trip):
        self.is_cut, self.names = False, [f"dpwa-link-{os.getpid()}-{i + 1}" for i in range(machines)]
        self.rate, self.delivered = mbit * 1e6 / 8, 0
        ends = [self._machine(stack, name, i + 1, mbit) for i, name in enumerate(self.names)]
        self._is_open, carrier = True, threading.Thread(target=self._carry, args=(ends, round_trip / 2000))
        carrier.start()
        stack.callback(carrier.join)
        stack.callback(setattr, self, "_is_open", False)

    @staticmethod
    def _machine(stack, name, number, mbit):
        set_interface, tun_without_header, device = 0x400454CA, 0x1001, f"dpwa{os.getpid()}-{number}"
        end = os.open("/dev/net/tun", os.O_RDWR)
        fcntl.ioctl(end, set_interface, struct.pack("16sH", device.encode(), tun_without_header))
        run(f"ip netns add {name}")
        stack.callback(run, f"ip netns delete {name}")
        run(f"ip -n {name} link set lo up")
        run(f"ip link set {device} netns {name}")
        run(f"ip -n {name} address add 10.0.0.{number}/24 dev {device}")
        run(f"ip -n {name} link set {device} mtu 9000 up")
        run(f"tc -n {name} qdisc add dev {device} root tbf rate {mbit}mbit burst {BURST} latency {1000 * QUEUE:.0f}ms")
        return end

    def _carry(self, ends, delay):
        packets, free, order = [], [0.0] * len(ends), itertools.count()
        while self._is_open:
            for end in select.select(ends, [], [], max(0, packets[0][0] - time.monotonic()) if packets else 0.1)[0]:
                packet, now = os.read(end, 65536), time.monotonic()
                is_ipv4, receiver = packet[0] >> 4 == 4, packet[19] - 1
                if is_ipv4 and 0 <= receiver < len(ends) and free[receiver] < now + QUEUE + 2 * BURST / self.rate:
                    free[receiver] = max(now, free[receiver]) + len(packet) / self.rate
                    heapq.heappush(packets, (free[receiver] + delay, next(order), ends[receiver], packet))
            while packets and packets[0][0] <= time.monotonic():
                *_, end, packet = heapq.heappop(packets)
                if not self.is_cut:
                    self.delivered += os.write(end, packet)


def knock(stack, namespace):
    """Starts a process that connects to a closed port of the second machine five times a second, and prints the round trips."""
    program = ("import socket, time\nwhile True:\n began = time.monotonic(); socket.socket().connect_ex(('10.0.0.2', 9)); "
               "print(time.monotonic() - began, flush=True); time.sleep(0.2)")
    process = subprocess.Popen(["ip", "netns", "exec", namespace, sys.executable, "-c", program], stdout=subprocess.PIPE)
    stack.callback(process.kill)
    return process


def run(command):
    subprocess.run(command.split(), check=True)


def main(options):
    with contextlib.ExitStack() as stack:
        link, workers = Links(stack, options.workers, options.mbit, options.round_trip), []
        for i, namespace in enumerate(link.names):
            time.sleep(LATE_BY if i == 1 else 0)
            command = ["ip", "netns", "exec", namespace, sys.executable, *sys.argv, "--name", f"w{i + 1}"]
            workers.append(subprocess.Popen(command, stdout=subprocess.PIPE))
            stack.callback(workers[-1].kill)
            workers[-1].stdout.readline()
        for worker in workers:
            worker.stdout.readline()
        began, before, other_traffic = time.monotonic(), link.delivered, knock(stack, link.names[0])
        workers[0].stdout.readline()
        utilization = (link.delivered - before) / (time.monotonic() - began) / link.rate / len(workers)
        other_traffic.kill()
        waits = sorted(float(line) for line in other_traffic.stdout)
        before = link.delivered
        if len(waits) < 20:
            sys.exit("The training ended too soon after the last worker had joined. Use more --steps.")
        for worker in workers[1:]:
            worker.stdout.readline()
        for pause, link.is_cut in ((CUT_AFTER, False), (options.cut, True), (0, False)) if options.cut else ():
            print(f"-- the links are {'cut' if link.is_cut else 'up'}", flush=True)
            time.sleep(pause)
        results = [json.loads(worker.stdout.readline() or sys.exit("A worker has failed.")) for worker in workers]
    for r in results:
        print(f"{r['name']}: averaged in {r['averaged']} of {r['steps']} steps, the whole model every {r['every']:.0f} steps, "
              f"outer gain {r['gain']:.1f}. "
              f"Overhead per step: {1000 * r['median']:.0f} ms (mean {1000 * r['mean']:.0f}). The merge took {r['merge']:.0f} s.\n"
              "    Model copies in memory during training, after the merge and after close: {:.1f}, {:.1f}, {:.1f}.".format(*r["memory"]),
              f"Model hash: {r['model']}")
    print(f"Link utilization: {utilization:.0%}. Round-trip time of other traffic: {1000 * statistics.median(waits):.0f} ms",
          f"(at most {1000 * waits[-1]:.0f}). The merge sent {(link.delivered - before) / options.megabytes / 1e6:.1f} models.")
    return len({r["model"] for r in results}) == 1 and all(r["averaged"] and not r["missing"] for r in results)


if __name__ == "__main__":
    parser = argparse.ArgumentParser(description=__doc__.splitlines()[0])
    for option, default in (("--megabytes", 250), ("--mbit", 100), ("--round-trip", 40), ("--steps", 160), ("--workers", 2), ("--cut", 5)):
        parser.add_argument(option, type=int, default=default)
    parser.add_argument("--name", help=argparse.SUPPRESS)
    arguments = parser.parse_args()
    if arguments.name:
        train(arguments.name, arguments.workers, arguments.megabytes, arguments.steps)
    else:
        sys.exit(0 if main(arguments) else 1)
