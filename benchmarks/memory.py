"""Measures the memory that two workers need beyond the model itself.

    python3 benchmarks/memory.py [--millions 300] [--device cpu | simulated | cuda]
                                 [--seconds 0.3 0.3] [--duration 30]

The workers exchange bfloat16 weights over TCP, at equal or unequal speeds. Each step adds noise to
1/16 of the weights, and sleeps for the rest of its time. The table has a row for each worker:

- Its resident host memory in bytes per weight: the maximum after the steps, and the kernel's
  high-water mark up to the end of the merge.
- The steps after the first two that have waited for the device to copy.
- The blocks that were reset. The second worker moves one weight of each block away from 0, by too
  little to be published. Gossip only shrinks such progress, so a weight that is 0 again has been
  reset.

Exits with 1 unless the workers have exchanged updates and the final model includes both. The
simulated GPU keeps its memory on the host. The staging buffers on it are subtracted, but the
temporary tensors of its kernels are not. Requires Linux, PyTorch and the package dpwa.
"""

from __future__ import annotations

import argparse
import os
import re
import sys
import tempfile
import time
from multiprocessing.synchronize import Barrier
from pathlib import Path
from unittest import mock

from staging import PARTS, open_gpu, print_row, run_pair

ROWS = 1024
BLOCK = 4096
WARM_UP = 2


def resident(key: str = "VmRSS") -> int:
    status = Path("/proc/self/status").read_text()
    return 1024 * int(re.search(key + r":\s+(\d+)", status)[1])


def background_cpu_seconds() -> float:
    return time.process_time() - time.thread_time()


class Model:
    """Equal layers of random weights. Each row is a block, whose first weight serves as a mark."""

    def __init__(self, millions: float, device: str, index: int) -> None:
        import torch

        def draw(rows: int, deviation: float, seed: int) -> torch.Tensor:
            torch.manual_seed(seed)
            values = deviation * torch.randn(rows, BLOCK) * (torch.arange(BLOCK) > 0)
            return values.to(device, torch.bfloat16)

        self._layer = draw(ROWS, 0.02, seed=0)
        self._noise = draw(2 * ROWS, 1e-3, seed=1 + index)
        layers = round(1e6 * millions / self._layer.numel())
        self.net = torch.nn.ParameterList(self._layer.clone() for _ in range(layers))
        self.tensors = [weights.detach() for weights in self.net]
        self.count = layers * self._layer.numel()

    def add_noise(self, step: int) -> None:
        """Changes all layers in the first step, and a part of them in each later one."""
        import torch

        changed = self.tensors if step == 0 else self.tensors[step % PARTS :: PARTS]
        for weights in changed:
            offset = torch.randint(ROWS, ())
            weights.add_(self._noise[offset:][:ROWS])

    def mark_blocks(self) -> None:
        for weights in self.tensors:
            weights[:, 0] = 1e-9

    def marked_share(self) -> float:
        marks = sum(int(weights[:, 0].count_nonzero()) for weights in self.tensors)
        return marks * BLOCK / self.count


def train(
    index: int, configuration: str, barrier: Barrier, options: argparse.Namespace
) -> tuple[int, dict[str, str]]:
    """Runs one worker, and returns its index and its row of the table."""
    gpu = None if options.device == "cpu" else open_gpu(options.device, index)
    import torch  # only now, because the simulated GPU must be installed first

    from dpwa.adapters.pytorch import DpwaPyTorchAdapter

    torch.set_num_threads(1)
    model = Model(options.millions, "cuda" if gpu else "cpu", index)
    Path("/proc/self/clear_refs").write_text("5")  # resets the high-water mark
    host_before = resident()
    device_before = torch.cuda.memory_allocated() if gpu else 0

    sizes = []  # the additional host memory after each step
    buffers = 0
    averaged = 0
    synchronous = 0
    with (
        DpwaPyTorchAdapter(model.net, f"w{index + 1}", configuration) as dpwa,
        mock.patch("torch.cuda.synchronize", wraps=torch.cuda.synchronize) as synchronize,
    ):
        dpwa.update_send()
        barrier.wait()
        start = time.monotonic()
        cpu_before = background_cpu_seconds()
        while time.monotonic() < start + options.duration:
            step = len(sizes)
            model.add_noise(step)
            if index == 1 and step == WARM_UP:
                model.mark_blocks()
            time.sleep(max(0, start + (step + 1) * options.seconds[index] - time.monotonic()))

            synchronize.reset_mock()
            outcome = dpwa.step(1.0).outcome
            if outcome == "averaged":
                averaged += 1
            if synchronize.called and step >= WARM_UP:
                synchronous += 1
            if options.device == "simulated":
                buffers = torch.cuda.memory_allocated() - device_before
            sizes.append(resident() - host_before - buffers)

        duration = time.monotonic() - start
        cores = (background_cpu_seconds() - cpu_before) / duration
        device = torch.cuda.max_memory_allocated() - device_before if gpu else 0
        marked = model.marked_share()
        status = dpwa.status()

        barrier.wait()
        ended = time.monotonic()
        result = dpwa.final_merge()
        merge = time.monotonic() - ended
        peak = resident("VmHWM") - host_before - buffers
        with tempfile.TemporaryDirectory() as folder:
            result.save(Path(folder, "layer.pt"), lambda path: torch.save(model.tensors[0], path))

    if not averaged or result.missing:
        sys.exit("The workers have not exchanged updates, or the final model lacks one of them.")
    if index == 0 and marked > 0.01:
        sys.exit("The marked weights were published, so a reset would not show.")
    return index, {
        "step": f"{duration / len(sizes):.1f} s",
        "host memory in training": f"{max(sizes) / model.count:.2f}",
        "peak": f"{peak / model.count:.2f}",
        "GPU memory": f"{device / 1e6:.0f} MB",
        "background cores": f"{cores:.2f}",
        "upload": f"{8 * status['bytesSent'] / duration / 1e6:.0f} Mbit/s",
        "steps per visit": f"{status['decisions']['stepsPerVisit']:.1f}",
        "synchronous steps": f"{synchronous} of {len(sizes) - WARM_UP}" if gpu else "–",
        "blocks reset": f"{1 - marked:.2%}" if index == 1 else "–",
        "final merge": f"{merge:.0f} s",
    }


def main() -> None:
    parser = argparse.ArgumentParser(
        description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    parser.add_argument("--millions", type=float, default=300, help="the number of weights")
    parser.add_argument("--device", choices=["cpu", "simulated", "cuda"], default="cpu")
    parser.add_argument(
        "--seconds",
        type=float,
        nargs=2,
        default=[0.3, 0.3],
        help="the duration of each worker's steps",
    )
    parser.add_argument(
        "--duration", type=float, default=30, help="the duration of the training in seconds"
    )
    options = parser.parse_args()
    if options.device == "simulated":
        # Otherwise, glibc would keep the freed memory of the device, which would count as ours.
        os.environ["MALLOC_MMAP_THRESHOLD_"] = "131072"

    # As in a run with a plan, only the saver gets the final model. This loop has none, because it
    # ends by the clock.
    rows = dict(run_pair(train, "transport: tcp\nfinal_model: saver\n", options))
    print_row(rows[0].keys())
    print_row(["---"] * len(rows[0]))
    print_row(rows[0].values())
    print_row(rows[1].values())


if __name__ == "__main__":
    main()
