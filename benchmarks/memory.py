"""Measures what two workers need beyond the model itself if they exchange bfloat16 weights over TCP, at equal or unequal speeds.

    python3 benchmarks/memory.py [--millions 300] [--device cpu | simulated | cuda] [--seconds 0.3 0.3] [--duration 30]

Each step adds noise to 1/16 of the weights, and sleeps for the rest of its time. The table has a row for each worker:

- Its resident host memory in bytes per weight: the maximum after the steps, and the kernel's high-water mark up to the end of the merge.
- The steps after the first two that have waited for the device to copy.
- The blocks that were reset. The second worker moves one weight of each block away from 0, by too little to be published. Gossip only
  shrinks such progress, so a weight that is 0 again has been reset.

Exits with 1 unless the workers have exchanged updates and the final model includes both. The simulated GPU keeps its memory on the host.
The staging buffers on it are subtracted, but the temporary tensors of its kernels are not. Requires Linux, PyTorch and the package dpwa.
"""
import argparse
import os
import re
import sys
import tempfile
import time
from pathlib import Path
from unittest import mock

from staging import PARTS, open_gpu, run_pair

ROWS, BLOCK, WARM_UP = 1024, 4096, 2


def resident(key="VmRSS"):
    return 1024 * int(re.search(key + r":\s+(\d+)", Path("/proc/self/status").read_text())[1])


def train(index, configuration, barrier, options):
    gpu = None if options.device == "cpu" else open_gpu(options.device, index)
    import torch

    from dpwa.adapters.pytorch import DpwaPyTorchAdapter

    def on_device():
        return torch.cuda.memory_allocated() if gpu else 0

    def draw(rows, deviation, seed):
        torch.manual_seed(seed)
        return (deviation * torch.randn(rows, BLOCK) * (torch.arange(BLOCK) > 0)).to("cuda" if gpu else "cpu", torch.bfloat16)

    torch.set_num_threads(1)
    layer, noise, seconds = draw(ROWS, 0.02, seed=0), draw(2 * ROWS, 1e-3, seed=1 + index), options.seconds[index]
    net = torch.nn.ParameterList(layer.clone() for _ in range(round(1e6 * options.millions / layer.numel())))
    tensors, count = [weights.detach() for weights in net], len(net) * layer.numel()
    Path("/proc/self/clear_refs").write_text("5")  # resets the high-water mark
    before, model, sizes, averaged, synchronous = resident(), on_device(), [], 0, 0
    with (DpwaPyTorchAdapter(net, f"w{index + 1}", configuration) as dpwa,
          mock.patch("torch.cuda.synchronize", wraps=torch.cuda.synchronize) as synchronize):
        dpwa.update_send()
        barrier.wait()
        start, cpu = time.monotonic(), time.process_time() - time.thread_time()
        while (began := time.monotonic()) < start + options.duration:
            for weights in tensors[len(sizes) % PARTS::PARTS] if sizes else tensors:
                weights.add_(noise[torch.randint(ROWS, ()):][:ROWS])
            for weights in tensors if index == 1 and len(sizes) == WARM_UP else ():
                weights[:, 0] = 1e-9
            time.sleep(max(0, start + (len(sizes) + 1) * seconds - time.monotonic()))
            synchronize.reset_mock()
            averaged += dpwa.step(1.0).outcome == "averaged"
            synchronous += synchronize.called and len(sizes) >= WARM_UP
            buffers = on_device() - model if options.device == "simulated" else 0
            sizes.append(resident() - before - buffers)
        cores = (time.process_time() - time.thread_time() - cpu) / (began - start)
        device = torch.cuda.max_memory_allocated() - model if gpu else 0
        marked = sum(int(weights[:, 0].count_nonzero()) for weights in tensors) * BLOCK / count
        status = dpwa.status()
        barrier.wait()
        ended = time.monotonic()
        result = dpwa.final_merge()
        merge, peak = time.monotonic() - ended, resident("VmHWM") - before - buffers
        with tempfile.TemporaryDirectory() as folder:
            result.save(Path(folder, "layer.pt"), lambda path: torch.save(tensors[0], path))
    if not averaged or result.missing:
        sys.exit("The workers have not exchanged updates, or the final model lacks one of them.")
    if index == 0 and marked > 0.01:
        sys.exit("The marked weights were published, so a reset would not show.")
    return index, {
        "step": f"{(began - start) / len(sizes):.1f} s",
        "host memory in training": f"{max(sizes) / count:.2f}",
        "peak": f"{peak / count:.2f}",
        "GPU memory": f"{device / 1e6:.0f} MB",
        "background cores": f"{cores:.2f}",
        "upload": f"{8 * status['bytesSent'] / (began - start) / 1e6:.0f} Mbit/s",
        "steps per visit": f"{status['decisions']['stepsPerVisit']:.1f}",
        "synchronous steps": f"{synchronous} of {len(sizes) - WARM_UP}" if gpu else "–",
        "blocks reset": f"{1 - marked:.2%}" if index == 1 else "–",
        "final merge": f"{merge:.0f} s"}


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--millions", type=float, default=300, help="the number of weights")
    parser.add_argument("--device", choices=["cpu", "simulated", "cuda"], default="cpu")
    parser.add_argument("--seconds", type=float, nargs=2, default=[0.3, 0.3], help="the duration of each worker's steps")
    parser.add_argument("--duration", type=float, default=30, help="the duration of the training in seconds")
    options = parser.parse_args()
    if options.device == "simulated":
        os.environ["MALLOC_MMAP_THRESHOLD_"] = "131072"  # or glibc would keep the freed memory of the device, which would count as ours

    # As in a run with a plan, only the saver gets the final model. This loop has none, because it ends by the clock.
    (_, first), (_, second) = sorted(run_pair(train, "transport: tcp\nfinal_model: saver\n", options))
    for cells in first, ["---"] * len(first), first.values(), second.values():
        print(f"| {' | '.join(cells)} |")


if __name__ == "__main__":
    main()
