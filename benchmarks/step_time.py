"""Compares the time of a step in two installations of Dpwa, beside PyTorch's DDP with gloo.

Install each version into its own folder, for example with ``pip install --no-deps --target``::

    python benchmarks/step_time.py old/ new/ [--rounds 5] [--width 1024]

Two workers train an MLP with default settings: on one machine, and over TCP between two network
namespaces that a veth pair connects without any limit. That needs Linux, root and iproute2. The
programs take turns, and each figure is the median of the rounds.
"""

from __future__ import annotations

import argparse
import contextlib
import os
import statistics
import subprocess
import sys
import tempfile
import time
import uuid
from pathlib import Path
from typing import NamedTuple

from slow_link.network import ip

WARMUP_STEPS = 50
STEPS = 300
BATCH_SIZE = 64
PORT = 23700
DEVICE = "lan"


class Machine(NamedTuple):
    namespace: str
    address: str


class Row(NamedTuple):
    place: str
    method: str


ROWS = [
    Row("one machine", "ad-psgd"),  # through shared memory
    Row("one machine", "sparse"),
    Row("TCP", "ad-psgd"),
    Row("TCP", "sparse"),
]


def meet(place: str, rank: int) -> None:
    """Waits for the other worker, so that each timed step has a peer."""
    Path(f"{place}{rank}").touch()
    while not Path(f"{place}{1 - rank}").exists():
        time.sleep(0.001)


def train(rank: int, width: int, config: str | None) -> None:
    """Prints the seconds per step of one worker: of Dpwa with a configuration, or else of DDP."""
    import torch
    from torch import nn

    torch.set_num_threads(1)
    torch.manual_seed(0)
    model = nn.Sequential(*(one for _ in range(3) for one in (nn.Linear(width, width), nn.Tanh())))
    optimizer = torch.optim.SGD(model.parameters(), lr=0.01)
    with contextlib.ExitStack() as stack:
        if config is None:
            store = f"file://{Path.cwd() / 'store'}"
            torch.distributed.init_process_group("gloo", store, world_size=2, rank=rank)
            stack.callback(torch.distributed.destroy_process_group)
            model, worker = nn.parallel.DistributedDataParallel(model), None
        else:
            from dpwa.adapters.pytorch import DpwaPyTorchAdapter

            worker = stack.enter_context(DpwaPyTorchAdapter(model, f"w{rank + 1}", config))
        torch.manual_seed(rank)
        meet("start", rank)
        times = []
        for _ in range(WARMUP_STEPS + STEPS):
            inputs = torch.randn(BATCH_SIZE, width)
            optimizer.zero_grad()
            loss = nn.functional.mse_loss(model(inputs), inputs)
            loss.backward()
            optimizer.step()
            if worker is not None:
                worker.step(loss.item())
            times.append(time.perf_counter())
        meet("end", rank)
    print((times[-1] - times[WARMUP_STEPS - 1]) / STEPS)


def create_machines(stack: contextlib.ExitStack) -> list[Machine]:
    machines = [Machine(f"dpwa-{uuid.uuid4().hex[:8]}", f"10.0.0.{number}") for number in (1, 2)]
    for machine in machines:
        ip(f"netns add {machine.namespace}")
        stack.callback(ip, f"netns delete {machine.namespace}")
    first, second = (f"name {DEVICE} netns {machine.namespace}" for machine in machines)
    ip(f"link add {first} type veth peer {second}")
    for name, address in machines:
        ip(f"-n {name} address add {address}/24 dev {DEVICE}")
        ip(f"-n {name} link set {DEVICE} up")
        ip(f"-n {name} link set lo up")
    return machines


def measure(machines: list[Machine], width: int, method: str, installation: Path | None) -> float:
    """Returns the mean milliseconds per step of two workers. Without an installation, of DDP."""
    is_local = machines[0] == machines[1]
    config = f"method: {method}\ntransport: {'auto' if is_local else 'tcp'}\nworkers:\n"
    for rank, machine in enumerate(machines):
        config += f"- {{name: w{rank + 1}, host: {machine.address}, port: {PORT + rank}}}\n"
    program = [sys.executable, str(Path(__file__).resolve()), "--worker", f"{width}"]
    with tempfile.TemporaryDirectory() as home:
        variables = {
            **os.environ,
            "HOME": home,
            "PYTHONPATH": f"{installation or ''}",
            "GLOO_SOCKET_IFNAME": "lo" if is_local else DEVICE,
        }
        workers = [
            subprocess.Popen(
                ["ip", "netns", "exec", name, *program, f"{rank}", config if installation else ""],
                cwd=home,
                env=variables,
                stdout=subprocess.PIPE,
            )
            for rank, (name, _) in enumerate(machines)
        ]
        return 1000 * statistics.mean(float(worker.communicate()[0]) for worker in workers)


def main() -> None:
    parser = argparse.ArgumentParser(
        description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    parser.add_argument("old", type=Path)
    parser.add_argument("new", type=Path)
    parser.add_argument("--rounds", type=int, default=5)
    parser.add_argument("--width", type=int, default=1024, help="1024 gives a model of 13 MB")
    args = parser.parse_args()

    print(f"{'ms per step':<24}{'gloo':>8}{'old':>8}{'new':>8}{'new / old':>11}  range")
    with contextlib.ExitStack() as stack:
        two = create_machines(stack)
        places = {"one machine": [two[0]._replace(address="127.0.0.1")] * 2, "TCP": two}
        for place, method in ROWS:
            programs = {"gloo": None, "old": args.old.resolve(), "new": args.new.resolve()}
            times: dict[str, list[float]] = {name: [] for name in programs}
            for _ in range(args.rounds):
                for name, installation in programs.items():
                    times[name].append(measure(places[place], args.width, method, installation))
                programs = dict(reversed(programs.items()))
            medians = "".join(f"{statistics.median(values):8.2f}" for values in times.values())
            ratios = sorted(new / old for old, new in zip(times["old"], times["new"]))
            spread = f"{statistics.median(ratios):11.2f}  {ratios[0]:.2f} to {ratios[-1]:.2f}"
            print(f"{f'{place}, {method}':<24}{medians}{spread}", flush=True)


if __name__ == "__main__":
    if sys.argv[1:2] == ["--worker"]:
        train(rank=int(sys.argv[3]), width=int(sys.argv[2]), config=sys.argv[4] or None)
    else:
        main()
