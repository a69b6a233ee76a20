"""Measures the cost of GPU staging per step, and how often sparse gossip visits each block.

    python3 benchmarks/staging.py [--device simulated | cuda] [--model gpt2 | lora]
                                  [--milliseconds 80 600] [--seconds 20]

Two workers have GPT-2's 498 MB of weights, or the 168 MB of a LoRA for Llama 8B in 448 tensors, and
use the default configuration. Each step runs one kernel that only consumes time, and adds noise to
1/16 of the weights. The loop reads its loss before each update, as the Trainer does, or after it,
or never. Only in the first case is the GPU idle while Dpwa runs on the training thread. The table
shows the worse of the two workers, measured in the second half of training.

The simulated GPU (in python/tests/support) copies with the CPU on the training thread. That time
is not attributed to Dpwa, but it takes a core away from the engine's threads, so use an idle
machine. On a busy one, only the waits and the CPU times are meaningful. Requires Linux, PyTorch and
the package dpwa.
"""

from __future__ import annotations

import argparse
import logging
import multiprocessing
import re
import socket
import statistics
import sys
import time
from collections.abc import Callable, Iterable
from multiprocessing.queues import SimpleQueue
from multiprocessing.synchronize import Barrier
from pathlib import Path
from typing import Optional, Protocol, TypeVar

NORM = [(768,), (768,)]
ATTENTION = [(768, 2304), (2304,), (768, 768), (768,)]
MLP = [(768, 3072), (3072,), (3072, 768), (768,)]
BLOCK = [*NORM, *ATTENTION, *NORM, *MLP]
GPT2 = [(50257, 768), (1024, 768), *(12 * BLOCK), *NORM]

# The inputs and outputs of the seven matrices in a layer of Llama 8B.
MATRICES = [*2 * [(4096, 4096), (4096, 1024), (4096, 14336)], (14336, 4096)]
LORA = 32 * [shape for inputs, outputs in MATRICES for shape in [(16, inputs), (outputs, 16)]]

MODELS = {"gpt2": GPT2, "lora": LORA}
PARTS = 16
FEWEST_STEPS = 48

#: the staging, when the loop reads its loss, and the configuration
WAYS = [
    ("synchronous", "after", "policies: {async_staging: false}\n"),
    ("asynchronous", "before", ""),
    ("asynchronous", "after", ""),
    ("asynchronous", "never", ""),
]


COLUMNS = [
    "kernel",
    "staging",
    "reads its loss",
    "step",
    "waits per step",
    "training thread",
    "its CPU time",
    "other threads' CPU time",
    "copied to the host",
    "copied to the GPU",
    "GPU idle",
    "GPU memory",
    "host memory (page-locked)",
    "sent per step",
    "each block visited every",
]

T = TypeVar("T")

#: Seconds, bytes and counts by name. A real GPU lacks some of them, which are then None.
Measurements = dict[str, Optional[float]]


class Gpu(Protocol):
    def work(self, seconds: float) -> None:
        """Queues a kernel that only consumes time."""

    def counters(self) -> dict[str, float]:
        """Returns the device's statistics so far."""


class RealGpu:
    """A CUDA device. Unlike the simulated one, it has no counters."""

    def __init__(self, index: int) -> None:
        import torch

        self._cuda = torch.cuda
        self._cuda.set_device(index % self._cuda.device_count())
        for _ in range(2):  # the first launch is slow
            began = time.perf_counter()
            self._cuda._sleep(10**8)
            self._cuda.synchronize()
        self._cycles_per_second = 10**8 / (time.perf_counter() - began)

    def work(self, seconds: float) -> None:
        self._cuda._sleep(int(seconds * self._cycles_per_second))

    def counters(self) -> dict[str, float]:
        return {}


def open_gpu(device: str, index: int) -> Gpu:
    if device == "cuda":
        return RealGpu(index)
    sys.path.insert(0, str(Path(__file__).resolve().parents[1] / "python"))
    from tests.support import simulated_gpu

    gpu = simulated_gpu.install("cuda")
    gpu.finds_races = False
    return gpu


def host_memory() -> int:
    totals = Path("/proc/self/smaps_rollup").read_text()
    return 1024 * int(re.search(r"Rss:\s+(\d+)", totals)[1])


def clocks(gpu: Gpu) -> dict[str, float]:
    return {
        "wall": time.perf_counter(),
        "cpu": time.thread_time(),
        "process": time.process_time(),
        **gpu.counters(),
    }


def clocks_since(gpu: Gpu, start: dict[str, float]) -> dict[str, float]:
    return {name: value - start[name] for name, value in clocks(gpu).items()}


def train(
    index: int,
    configuration: str,
    barrier: Barrier,
    device: str,
    model: str,
    seconds: float,
    steps: int,
    reads_loss: str,
) -> Measurements:
    gpu = open_gpu(device, index)
    import torch

    from dpwa.adapters.pytorch import DpwaPyTorchAdapter

    logging.disable()
    torch.set_num_threads(1)
    torch.manual_seed(0)
    net = torch.nn.ParameterList(
        torch.empty(shape, device="cuda").uniform_(-0.05, 0.05) for shape in MODELS[model]
    )
    parts = list(zip(*(tensor.detach().view(-1).tensor_split(PARTS) for tensor in net)))
    torch.manual_seed(1 + index)
    noise = 1e-3 * torch.randn(max(map(len, parts[0])) + steps, device="cuda")

    on_device = torch.cuda.memory_allocated()
    on_host = host_memory()
    rows = []
    with DpwaPyTorchAdapter(net, f"w{index + 1}", configuration) as dpwa:
        dpwa.update_send()
        barrier.wait()
        for step in range(steps):
            if step == steps // 2:
                torch.cuda.reset_peak_memory_stats()
                sent = dpwa.status()["bytesSent"]
                first = clocks(gpu)
            gpu.work(seconds)
            changed = parts[step % PARTS]
            torch._foreach_add_(changed, [noise[step : step + len(part)] for part in changed])
            loss = net[1].detach()[0, 0].clone()
            if reads_loss == "before":
                loss.item()
            before = clocks(gpu)
            dpwa.step(loss)
            rows.append(clocks_since(gpu, before))
            if reads_loss == "after":
                loss.item()

        total = clocks_since(gpu, first)
        last = gpu.counters()
        measured = steps - steps // 2
        second_half = rows[steps // 2 :]
        mean = {name: statistics.mean(row[name] for row in second_half) for name in rows[0]}
        status = dpwa.status()
        # The simulated GPU keeps its buffers on the host, where they must not count.
        simulated = torch.cuda.memory_allocated() - on_device if last else 0
        result = {
            "step": total["wall"] / measured,
            "waits": mean.get("waits"),
            "thread": mean["wall"] - mean.get("emulated", 0) - mean.get("waited", 0),
            "cpu": mean["cpu"] - mean.get("emulated_cpu", 0),
            "background": (total["process"] - total["cpu"]) / measured,
            "to_host": mean.get("bytes_to_host"),
            "to_device": mean.get("bytes_to_device"),
            "idle": total["idle"] / total["wall"] if last else None,
            "device": torch.cuda.max_memory_allocated() - on_device,
            "pinned": last.get("pinned_bytes"),
            "host": host_memory() - on_host - simulated,
            "sent": (status["bytesSent"] - sent) / measured,
            "visit": status["decisions"]["stepsPerVisit"],
        }
        barrier.wait()
    return result


def report(results: SimpleQueue[T], function: Callable[..., T], *arguments: object) -> None:
    results.put(function(*arguments))


def run_pair(function: Callable[..., T], settings: str, *arguments: object) -> tuple[T, T]:
    """Calls ``function(index, configuration, barrier, *arguments)`` in two processes."""
    with (
        socket.create_server(("127.0.0.1", 0)) as one,
        socket.create_server(("127.0.0.1", 0)) as other,
    ):
        ports = [probe.getsockname()[1] for probe in (one, other)]
    addresses = "workers:\n" + "".join(
        f"- {{name: w{i + 1}, host: 127.0.0.1, port: {port}}}\n" for i, port in enumerate(ports)
    )

    spawn = multiprocessing.get_context("spawn")
    barrier = spawn.Barrier(2)
    results = spawn.SimpleQueue()
    workers = [
        spawn.Process(
            target=report,
            args=(results, function, index, addresses + settings, barrier, *arguments),
            daemon=True,
        )
        for index in range(2)
    ]
    for worker in workers:
        worker.start()
    while any(worker.is_alive() for worker in workers):
        if any(worker.exitcode for worker in workers):
            sys.exit("A worker has failed.")
        time.sleep(0.2)
    if any(worker.exitcode for worker in workers):
        sys.exit("A worker has failed.")
    return results.get(), results.get()


def measure(
    device: str, model: str, settings: str, seconds: float, steps: int, reads_loss: str
) -> Measurements:
    """Returns the worse of the two workers' values for each measurement."""
    first, second = run_pair(train, settings, device, model, seconds, steps, reads_loss)
    return {
        name: None if value is None else max(value, second[name]) for name, value in first.items()
    }


def format_optional(value: float | None, scale: float, pattern: str) -> str:
    return "–" if value is None else pattern.format(value * scale)


def format_cells(result: Measurements, kernel_seconds: float) -> list[str]:
    def with_share(seconds: float) -> str:
        return f"{1000 * seconds:.1f} ms, {100 * seconds / kernel_seconds:.1f} %"

    pinned = format_optional(result["pinned"], 1e-6, "{:.0f}")
    return [
        f"{1000 * result['step']:.0f} ms",
        format_optional(result["waits"], 1, "{:.1f}"),
        with_share(result["thread"]),
        with_share(result["cpu"]),
        f"{1000 * result['background']:.1f} ms",
        format_optional(result["to_host"], 1e-6, "{:.1f} MB"),
        format_optional(result["to_device"], 1e-6, "{:.1f} MB"),
        format_optional(result["idle"], 100, "{:.1f} %"),
        f"{result['device'] / 1e6:.0f} MB",
        f"{result['host'] / 1e6:,.0f} MB ({pinned})",
        f"{result['sent'] / 1e6:.1f} MB",
        f"{result['visit']:.0f} steps",
    ]


def print_row(cells: Iterable[str]) -> None:
    print(f"| {' | '.join(cells)} |", flush=True)


def main() -> None:
    parser = argparse.ArgumentParser(
        description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    parser.add_argument("--device", choices=["simulated", "cuda"], default="simulated")
    parser.add_argument("--model", choices=MODELS, default="gpt2")
    parser.add_argument(
        "--milliseconds",
        type=float,
        nargs="+",
        default=[80, 600],
        help="the step durations to measure",
    )
    parser.add_argument("--seconds", type=float, default=20, help="the duration of each run")
    options = parser.parse_args()

    print_row(COLUMNS)
    print("|---" * len(COLUMNS) + "|")
    for milliseconds in options.milliseconds:
        seconds = milliseconds / 1000
        steps = max(FEWEST_STEPS, round(options.seconds / seconds))
        for staging, reads_loss, settings in WAYS:
            result = measure(options.device, options.model, settings, seconds, steps, reads_loss)
            cells = format_cells(result, seconds)
            print_row([f"{milliseconds:.0f} ms", staging, reads_loss, *cells])


if __name__ == "__main__":
    main()
