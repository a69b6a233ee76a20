"""The two workers of cost.py.

Rank 0 trains without Dpwa, with it, and without it again. Rank 1 stands for a peer on another GPU:
for each step of rank 0, it only adds noise to its weights. It does so between those steps, so that
its kernels do not delay them, and in all three phases.
"""

from __future__ import annotations

import contextlib
import gc
import importlib
import os
import resource
import statistics
import sys
import time
from collections.abc import Callable
from multiprocessing.connection import Client, Connection, Listener
from pathlib import Path
from typing import Any, NamedTuple

from device import DEVICE, synchronize

# isort: split
import runs
import torch
from jobs import JOBS, Job

import dpwa

SOCKET = "workers.socket"
WARM_UP_STEPS = 3
FEWEST_STEPS_ALONE = 4
FEWEST_STEPS_WITH_DPWA = 20

# The steps with Dpwa before and after the measured ones, as shares of those.
LEAD_IN = 0.5
LEAD_OUT = 0.2

NOISE_PARTS = 4
NOISE_OFFSETS = 512


class Step(NamedTuple):
    seconds: float
    optimizer_cpu: float  #: the training thread's CPU time in optimizer.step()
    process_cpu: float


class Worker:
    def __init__(self, job: Job, link: Connection) -> None:
        torch.manual_seed(0)
        self.job = job
        self.link = link
        self.model, self.compute_loss = job.create()
        self.weights = [weight for weight in self.model.parameters() if weight.requires_grad]
        # At a rate of 0, both workers still have the same weights when they join.
        self.optimizer = torch.optim.AdamW(self.weights, lr=0.0, fused=True)
        self.training: dpwa.Training | None = None

    def reset(self) -> None:
        """Returns to the state of a program that has not trained yet."""
        self.optimizer = torch.optim.AdamW(self.weights, lr=self.job.rate, fused=True)
        for module in self.model.modules():
            if isinstance(module, torch.nn.BatchNorm2d):
                module.reset_running_stats()
        gc.collect()

    def join(self, steps: int) -> dpwa.Training:
        # As in an unchanged program, the workers share the steps, and Dpwa measures the slope.
        self.training = dpwa.Training(self.model, self.optimizer, 2 * steps, ddp_ranks=1)
        self.training.begin()
        return self.training


class Trainer(Worker):
    """Sends its peer ``None`` for each step, and a number at the end of each phase."""

    def run(self, seconds: float) -> dict[str, Any]:
        self.link.recv()  # the peer has its model
        before = self.measure_alone(seconds / 2)
        usual = statistics.mean(step.seconds for step in before)
        result = self.measure_with_dpwa(max(FEWEST_STEPS_WITH_DPWA, round(seconds / usual)), usual)
        self.link.recv()  # the peer has finished
        after = self.measure_alone(seconds / 2)
        self.link.send(0)
        return dict(
            result,
            before=[step._asdict() for step in before],
            after=[step._asdict() for step in after],
            weights=sum(weight.numel() for weight in self.weights),
            tensors=len(self.weights),
        )

    def step(self, leads_peer: bool = True) -> Step:
        process_cpu = time.process_time()  # the background threads also work in the peer's turn
        if leads_peer:
            self.link.send(None)
            self.link.recv()  # the peer has left the GPU
        began = time.perf_counter()
        loss = self.compute_loss()
        loss.backward()
        if self.training:
            self.training.loss = loss.detach()
        thread_cpu = time.thread_time()
        self.optimizer.step()
        optimizer_cpu = time.thread_time() - thread_cpu
        self.optimizer.zero_grad()
        loss.item()
        return Step(time.perf_counter() - began, optimizer_cpu, time.process_time() - process_cpu)

    def measure_alone(self, seconds: float) -> list[Step]:
        for _ in range(WARM_UP_STEPS):
            self.step()
        steps: list[Step] = []
        end = time.monotonic() + seconds
        while len(steps) < FEWEST_STEPS_ALONE or time.monotonic() < end:
            steps.append(self.step())
        return steps

    def measure_with_dpwa(self, count: int, usual_seconds: float) -> dict[str, Any]:
        planned = round(count * (LEAD_IN + 1 + LEAD_OUT))
        self.link.send(planned)
        self.reset()
        host_before = reset_host_peak()
        gpu_before = gpu_peak()

        began = time.perf_counter()
        training = self.join(planned)
        join = time.perf_counter() - began
        join += self.step().seconds - usual_seconds  # the first step allocates Dpwa's buffers
        for _ in range(round(count * LEAD_IN) - 1):
            self.step()

        sent_before = training.worker.status()["bytesSent"]
        steps = [self.step() for _ in range(count)]
        status = training.worker.status()

        # The last step performs the final merge, for which the peer must not wait for this worker.
        self.link.send(usual_seconds)
        while not training.done:
            began = time.perf_counter()
            self.step(leads_peer=False)
        summary = training.finish().summary
        end = time.perf_counter() - began - usual_seconds
        self.training = None
        return dict(
            with_dpwa=[step._asdict() for step in steps],
            decisions=status["decisions"],
            bytes_per_step=(status["bytesSent"] - sent_before) / count,
            host_bytes=host_peak() - host_before,
            gpu_bytes=gpu_peak() - gpu_before,
            join_seconds=max(0, join),
            end_seconds=max(0, end),
            contributions=[share.contribution for share in summary.workers],
        )


class Peer(Worker):
    def __init__(self, job: Job, link: Connection) -> None:
        super().__init__(job, link)
        length = max(weight.numel() for weight in self.weights) + 8 * NOISE_OFFSETS
        self._noise = torch.randn(length, device=DEVICE, dtype=self.weights[0].dtype)
        self._steps = 0

    def run(self) -> None:
        self.link.send(None)
        planned = self.follow(lambda: self.add_noise(0.0))
        self.reset()
        training = self.join(int(planned))
        pace = self.follow(self.step)
        while not training.done:
            self.step()
            time.sleep(pace)
        training.finish()
        self.link.send(None)
        self.follow(lambda: self.add_noise(0.0))

    def follow(self, step: Callable[[], None]) -> float:
        """Takes a step for each of the trainer's, and returns the number that ends the phase."""
        while (message := self.link.recv()) is None:
            step()
            synchronize()
            self.link.send(None)
        return message

    def step(self) -> None:
        self.add_noise(self.job.rate)
        self.optimizer.step()  # without gradients, it only runs Dpwa

    @torch.no_grad()
    def add_noise(self, scale: float) -> None:
        self._steps += 1
        part = self.weights[self._steps % NOISE_PARTS :: NOISE_PARTS]
        offset = 8 * (self._steps % NOISE_OFFSETS)  # aligned, for the fast kernel
        noise = [self._noise.as_strided(one.shape, one.stride(), offset) for one in part]
        torch._foreach_add_(part, noise, alpha=scale)


def reset_host_peak() -> int:
    """Returns the resident bytes of this process, from which :func:`host_peak` starts again."""
    with contextlib.suppress(OSError):  # some sandboxes lack this file
        Path("/proc/self/clear_refs").write_text("5")
    return int(Path("/proc/self/statm").read_text().split()[1]) * resource.getpagesize()


def host_peak() -> int:
    return 1024 * resource.getrusage(resource.RUSAGE_SELF).ru_maxrss


def gpu_peak() -> int:
    return torch.cuda.max_memory_allocated() if DEVICE == "cuda" else 0


def keep_cores(count: int) -> None:
    """Pins all threads to this worker's cores. The engine must not have counted them yet."""
    cores = sorted(os.sched_getaffinity(0))
    own = cores[runs.RANK * count :][:count] or cores
    for thread in os.listdir("/proc/self/task"):
        with contextlib.suppress(ProcessLookupError):
            os.sched_setaffinity(int(thread), own)


def main(name: str, seconds: str, cores: str) -> None:
    keep_cores(int(cores))
    dpwa.init()
    job = JOBS[name]
    for module in (*job.imports, "torch._dynamo", "dpwa.training"):
        importlib.import_module(module)
    listener = Listener(SOCKET, "AF_UNIX") if runs.RANK == 0 else None
    runs.announce("imported")
    runs.wait_until_allowed("train")

    if listener:
        runs.write_result(Trainer(job, listener.accept()).run(float(seconds)))
    else:
        Peer(job, Client(SOCKET, "AF_UNIX")).run()


if __name__ == "__main__":
    with runs.announcing_failure():
        main(*sys.argv[1:])
