"""Measures the host memory that Dpwa needs beyond the model itself, for two workers that exchange bfloat16 weights over TCP.

    python3 benchmarks/memory.py [--millions 300] [--device cpu | simulated | cuda] [--steps 100] [--milliseconds 300]

Each step adds noise to 1/16 of the weights, and sleeps for the rest of its time. The table shows the resident memory of the worse worker
in bytes per weight: the maximum after the steps of the second half of training, and the kernel's high-water mark from the start to the
end of the final merge. Exits with 1 unless the workers have exchanged updates and the final model includes both.

The simulated GPU keeps its memory on the host. The staging buffers on it are subtracted. Requires Linux, PyTorch and the package dpwa.
"""
import argparse
import re
import sys
import time
from pathlib import Path

from staging import PARTS, open_gpu, run_pair

WIDTH = 2000


def resident(key="VmRSS"):
    return 1024 * int(re.search(key + r":\s+(\d+)", Path("/proc/self/status").read_text())[1])


def train(index, configuration, barrier, options):
    gpu = None if options.device == "cpu" else open_gpu(options.device, index)
    import torch

    from dpwa.adapters.pytorch import DpwaPyTorchAdapter

    def on_device():
        return torch.cuda.memory_allocated() if options.device == "simulated" else 0

    torch.set_num_threads(1)
    torch.manual_seed(0)
    layer = (0.02 * torch.randn(WIDTH, WIDTH)).to("cuda" if gpu else "cpu", torch.bfloat16)
    net = torch.nn.ParameterList(layer.clone() for _ in range(round(1e6 * options.millions / layer.numel())))
    torch.manual_seed(1 + index)
    noise = (1e-3 * torch.randn(2 * layer.numel())).to(layer)
    Path("/proc/self/clear_refs").write_text("5")  # resets the high-water mark
    before, model, sizes, averaged = resident(), on_device(), [], 0
    with DpwaPyTorchAdapter(net, f"w{index + 1}", configuration) as dpwa:
        barrier.wait()
        for step in dpwa.steps(options.steps):
            began = time.monotonic()
            for weights in list(net)[len(sizes) % PARTS::PARTS]:
                weights.detach().view(-1).add_(noise[torch.randint(layer.numel(), ()):][:layer.numel()])
            time.sleep(max(0, began + options.milliseconds / 1000 - time.monotonic()))
            averaged += dpwa.step(1.0).outcome == "averaged"
            buffers = on_device() - model
            sizes.append(resident() - before - buffers if 2 * step >= options.steps else 0)
        decisions, began = dpwa.status()["decisions"], time.monotonic()
        missing = dpwa.final_merge().missing
        merge, peak = time.monotonic() - began, resident("VmHWM") - before - buffers
    count = sum(map(torch.numel, net))
    return dict(training=max(sizes) / count, peak=peak / count, merge=merge, visit=decisions["stepsPerVisit"], method=decisions["method"],
                is_merged=averaged and not missing)


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--millions", type=float, default=300, help="the number of weights")
    parser.add_argument("--device", choices=["cpu", "simulated", "cuda"], default="cpu")
    parser.add_argument("--steps", type=int, default=100)
    parser.add_argument("--milliseconds", type=float, default=300, help="the duration of a step")
    options = parser.parse_args()

    first, second = run_pair(train, "transport: tcp\n", options)
    training, peak, visit, merge = (max(first[name], second[name]) for name in ("training", "peak", "visit", "merge"))
    print("| weights | device | method | during training | peak | each block visited every | final merge |\n" + "|---" * 7 + "|")
    print(f"| {options.millions:.0f} M | {options.device} | {first['method']} | {training:.2f} bytes | {peak:.2f} bytes "
          f"| {visit:.0f} steps | {merge:.1f} s |")
    if not (first["is_merged"] and second["is_merged"]):
        sys.exit("The workers have not exchanged updates, or the final model lacks one of them.")


if __name__ == "__main__":
    main()
