"""Measures the cost of GPU staging per step, and how often sparse gossip visits each block, for two workers with GPT-2's 498 MB of weights.

    python3 benchmarks/staging.py [--device simulated | cuda] [--milliseconds 80 600] [--seconds 20]

The workers use the default configuration. Each step runs one kernel that only consumes time, and adds noise to 1/16 of the weights. The
loop either reads its loss after every step, as most loops do, or never synchronizes with the GPU. The table shows the worse of the
two workers, measured in the second half of training.

The simulated GPU (python/tests/simulated_gpu) copies with the CPU on the training thread. That time is not attributed to Dpwa, but
it takes a core away from the engine's threads, so use an idle machine. On a busy one, only the waits and the CPU times are
meaningful. Requires Linux, PyTorch and the package dpwa.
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
    return 1024 * int(re.search(r"Rss:\s+(\d+)", Path("/proc/self/smaps_rollup").read_text())[1])


def clocks(gpu):
    return {"wall": time.perf_counter(), "cpu": time.thread_time(), "process": time.process_time(), **gpu.counters()}


def train(index, configuration, barrier, device, seconds, steps, reads_loss):
    gpu = open_gpu(device, index)
    import torch

    from dpwa.adapters.pytorch import DpwaPyTorchAdapter

    logging.disable()
    torch.set_num_threads(1)
    torch.manual_seed(0)
    net = torch.nn.ParameterList(torch.empty(shape, device="cuda").uniform_(-0.05, 0.05) for shape in SHAPES)
    parts = list(zip(*(tensor.detach().view(-1).tensor_split(PARTS) for tensor in net)))
    torch.manual_seed(1 + index)
    noise = 1e-3 * torch.randn(max(map(len, parts[0])) + steps, device="cuda")
    on_device, on_host, rows = torch.cuda.memory_allocated(), host_memory(), []
    with DpwaPyTorchAdapter(net, f"w{index + 1}", configuration) as dpwa:
        dpwa.update_send()
        barrier.wait()
        for step in range(steps):
            if step == steps // 2:
                torch.cuda.reset_peak_memory_stats()
                sent, first = dpwa.status()["bytesSent"], clocks(gpu)
            gpu.work(seconds)
            torch._foreach_add_(parts[step % PARTS], [noise[step:step + len(part)] for part in parts[step % PARTS]])
            loss = net[1].detach()[0, 0].clone()
            before = clocks(gpu)
            dpwa.step(loss)
            rows.append({name: value - before[name] for name, value in clocks(gpu).items()})
            if reads_loss:
                loss.item()
        total = {name: value - first[name] for name, value in clocks(gpu).items()}
        last, measured = gpu.counters(), steps - steps // 2
        mean = {name: statistics.mean(row[name] for row in rows[steps // 2:]) for name in rows[0]}
        status = dpwa.status()
        result = {
            "step": total["wall"] / measured,
            "waits": mean.get("waits"),
            "thread": mean["wall"] - mean.get("emulated", 0) - mean.get("waited", 0),
            "cpu": mean["cpu"] - mean.get("emulated_cpu", 0),
            "background": (total["process"] - total["cpu"]) / measured,
            "idle": total["idle"] / total["wall"] if last else None,
            "device": torch.cuda.max_memory_allocated() - on_device,
            "pinned": last.get("pinned_bytes"),
            "host": host_memory() - on_host - (torch.cuda.memory_allocated() - on_device if last else 0),
            "sent": (status["bytesSent"] - sent) / measured,
            "visit": status["decisions"]["stepsPerVisit"]}
        barrier.wait()
    return result


def report(results, function, *arguments):
    results.put(function(*arguments))


def run_pair(function, settings, *arguments):
    """Returns the results of ``function(index, configuration, barrier, *arguments)`` in two processes."""
    with socket.create_server(("127.0.0.1", 0)) as one, socket.create_server(("127.0.0.1", 0)) as other:
        ports = [probe.getsockname()[1] for probe in (one, other)]
    addresses = "workers:\n" + "".join(f"- {{name: w{i + 1}, host: 127.0.0.1, port: {port}}}\n" for i, port in enumerate(ports))
    spawn = multiprocessing.get_context("spawn")
    barrier, results = spawn.Barrier(2), spawn.SimpleQueue()
    workers = [spawn.Process(target=report, args=(results, function, index, addresses + settings, barrier, *arguments), daemon=True)
               for index in range(2)]
    for worker in workers:
        worker.start()
    while any(worker.is_alive() for worker in workers):
        if any(worker.exitcode for worker in workers):
            sys.exit("A worker has failed.")
        time.sleep(0.2)
    if any(worker.exitcode for worker in workers):
        sys.exit("A worker has failed.")
    return results.get(), results.get()


def measure(device, settings, seconds, steps, reads_loss):
    first, second = run_pair(train, settings, device, seconds, steps, reads_loss)
    return {name: None if value is None else max(value, second[name]) for name, value in first.items()}


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--device", choices=["simulated", "cuda"], default="simulated")
    parser.add_argument("--milliseconds", type=float, nargs="+", default=[80, 600], help="the step durations to measure")
    parser.add_argument("--seconds", type=float, default=20, help="the duration of each run")
    options = parser.parse_args()

    def show(value, scale, pattern):
        return "–" if value is None else pattern.format(value * scale)

    print("| kernel | staging | loop | step | waits per step | training thread | its CPU time | other threads' CPU time | GPU idle "
          "| GPU memory | host memory (page-locked) | sent per step | each block visited every |\n" + "|---" * 13 + "|")
    for milliseconds in options.milliseconds:
        for staging, reads_loss, settings in WAYS:
            seconds = milliseconds / 1000
            m = measure(options.device, settings, seconds, max(FEWEST_STEPS, round(options.seconds / seconds)), reads_loss)
            print(f"| {milliseconds:.0f} ms | {staging} | {'reads its loss' if reads_loss else 'never waits'} | {1000 * m['step']:.0f} ms "
                  f"| {show(m['waits'], 1, '{:.1f}')} | {1000 * m['thread']:.1f} ms, {100 * m['thread'] / seconds:.1f} % "
                  f"| {1000 * m['cpu']:.1f} ms, {100 * m['cpu'] / seconds:.1f} % | {1000 * m['background']:.1f} ms "
                  f"| {show(m['idle'], 100, '{:.1f} %')} | {m['device'] / 1e6:.0f} MB "
                  f"| {m['host'] / 1e6:,.0f} MB ({show(m['pinned'], 1e-6, '{:.0f}')}) | {m['sent'] / 1e6:.1f} MB "
                  f"| {m['visit']:.0f} steps |", flush=True)


if __name__ == "__main__":
    main()
