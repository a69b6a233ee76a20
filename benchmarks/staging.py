"""Measures the cost of GPU staging per step, and how often the model is averaged, for two workers with GPT-2's 498 MB of weights.

    python3 benchmarks/staging.py [--device simulated | cuda] [--milliseconds 80 600] [--seconds 20]

The workers exchange through shared memory. Each step runs one kernel that only consumes time, and updates 1/16 of the weights. The
loop either reads its loss after every step, as most loops do, or never synchronizes with the GPU. The table shows the worse of the
two workers, measured in the second half of training.

The simulated GPU (python/tests/simulated_gpu) copies with the CPU on the training thread. That time is not attributed to Dpwa, but
it takes a core away from the engine's threads, so use an idle machine. Requires Linux, PyTorch and the package dpwa.
"""
import argparse
import logging
import multiprocessing
import re
import socket
import statistics
import sys
import time
from pathlib import Path

BLOCK = [(768,), (768,), (768, 2304), (2304,), (768, 768), (768,), (768,), (768,), (768, 3072), (3072,), (3072, 768), (768,)]
SHAPES = [(50257, 768), (1024, 768), *(12 * BLOCK), (768,), (768,)]
PARTS, FEWEST_STEPS = 16, 48

#: the staging, whether the loop reads its loss, and the configuration
WAYS = [("synchronous", True, "policies: {async_staging: false}\n"), ("asynchronous", True, ""), ("asynchronous", False, "")]


class RealGpu:
    """A CUDA device with the members of the simulated one. It cannot count waits."""

    def __init__(self, index):
        import torch
        self._cuda = torch.cuda
        self._cuda.set_device(index % self._cuda.device_count())
        for _ in range(2):  # the first launch is slow
            began = time.perf_counter()
            self._cuda._sleep(10 ** 8)
            self._cuda.synchronize()
        self._cycles_per_second = 10 ** 8 / (time.perf_counter() - began)

    def work(self, seconds):
        self._cuda._sleep(int(seconds * self._cycles_per_second))

    def counters(self):
        return {}


def open_gpu(device, index):
    if device == "cuda":
        return RealGpu(index)
    sys.path.append(str(Path(__file__).resolve().parents[1] / "python" / "tests"))
    import simulated_gpu
    gpu = simulated_gpu.install("cuda")
    gpu.finds_races = False
    return gpu


def host_memory():
    """Shared memory counts half in each of the two workers."""
    return 1024 * int(re.search(r"Pss:\s+(\d+)", Path("/proc/self/smaps_rollup").read_text())[1])


def train(index, device, configuration, seconds, steps, reads_loss, barrier, results):
    gpu = open_gpu(device, index)
    import torch

    from dpwa.adapters.pytorch import DpwaPyTorchAdapter

    logging.disable()
    torch.set_num_threads(1)
    net = torch.nn.ParameterList(torch.full(shape, 0.1, device="cuda") for shape in SHAPES)
    parts = list(zip(*(tensor.detach().view(-1).tensor_split(PARTS) for tensor in net)))
    size, on_device, on_host, rows = 4 * sum(map(torch.numel, net)), torch.cuda.memory_allocated(), host_memory(), []
    with DpwaPyTorchAdapter(net, f"w{index + 1}", configuration) as dpwa:
        dpwa.update_send()
        barrier.wait()
        for step in range(steps):
            if step == steps // 2:
                torch.cuda.reset_peak_memory_stats()
                first, began = gpu.counters(), time.perf_counter()
            gpu.work(seconds)
            torch._foreach_add_(parts[step % PARTS], 1e-4 * (index + 1))
            loss = net[1].detach()[0, 0].clone()
            before, called = gpu.counters(), time.perf_counter()
            dpwa.step(loss)
            rows.append({"wall": time.perf_counter() - called, **{name: value - before[name] for name, value in gpu.counters().items()}})
            if reads_loss:
                loss.item()
        duration, last = time.perf_counter() - began, gpu.counters()
        mean = {name: statistics.mean(row[name] for row in rows[steps // 2:]) for name in rows[0]}
        extra = torch.cuda.max_memory_allocated() - on_device
        results.put({
            "step": duration / (steps - steps // 2),
            "waits": mean.get("waits"),
            "thread": mean["wall"] - mean.get("emulated", 0) - mean.get("waited", 0),
            "idle": (last["idle"] - first["idle"]) / duration if last else None,
            "device": extra,
            "pinned": last.get("pinned_bytes"),
            "host": host_memory() - on_host - (extra if last else 0),
            # The engine counts a window twice if both workers ask for it.
            "rate": max(dpwa.status()["decisions"]["stepsPerAverage"], size / mean["bytes_to_host"] if last else 0)})
        barrier.wait()


def measure(device, settings, seconds, steps, reads_loss):
    with socket.create_server(("127.0.0.1", 0)) as one, socket.create_server(("127.0.0.1", 0)) as other:
        ports = [probe.getsockname()[1] for probe in (one, other)]
    addresses = "workers:\n" + "".join(f"- {{name: w{i + 1}, host: 127.0.0.1, port: {port}}}\n" for i, port in enumerate(ports))
    spawn = multiprocessing.get_context("spawn")
    barrier, results = spawn.Barrier(2), spawn.SimpleQueue()
    arguments = device, addresses + settings, seconds, steps, reads_loss, barrier, results
    workers = [spawn.Process(target=train, args=(index, *arguments), daemon=True) for index in range(2)]
    for worker in workers:
        worker.start()
    while any(worker.is_alive() for worker in workers):
        if any(worker.exitcode for worker in workers):
            sys.exit("A worker has failed.")
        time.sleep(0.2)
    if any(worker.exitcode for worker in workers):
        sys.exit("A worker has failed.")
    first, second = results.get(), results.get()
    return {name: None if value is None else max(value, second[name]) for name, value in first.items()}


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--device", choices=["simulated", "cuda"], default="simulated")
    parser.add_argument("--milliseconds", type=float, nargs="+", default=[80, 600], help="the step durations to measure")
    parser.add_argument("--seconds", type=float, default=20, help="the duration of each run")
    options = parser.parse_args()

    def show(value, scale, pattern):
        return "–" if value is None else pattern.format(value * scale)

    print("| kernel | staging | loop | step | waits per step | training thread | GPU idle | GPU memory | host memory (page-locked) "
          "| whole model averaged every |\n" + "|---" * 10 + "|")
    for milliseconds in options.milliseconds:
        for staging, reads_loss, settings in WAYS:
            seconds = milliseconds / 1000
            m = measure(options.device, settings, seconds, max(FEWEST_STEPS, round(options.seconds / seconds)), reads_loss)
            print(f"| {milliseconds:.0f} ms | {staging} | {'reads its loss' if reads_loss else 'never waits'} | {1000 * m['step']:.0f} ms "
                  f"| {show(m['waits'], 1, '{:.1f}')} | {1000 * m['thread']:.1f} ms, {100 * m['thread'] / seconds:.1f} % "
                  f"| {show(m['idle'], 100, '{:.1f} %')} | {m['device'] / 1e6:.0f} MB "
                  f"| {m['host'] / 1e6:,.0f} MB ({show(m['pinned'], 1e-6, '{:.0f}')}) | {m['rate']:.0f} steps |", flush=True)


if __name__ == "__main__":
    main()
