"""Measures how much AdamW's weight decay shrinks the weights on simulated workers.

    python3 benchmarks/recipes/decay.py

The weights start at 1, and their gradients are noise with the mean 0, so only the decay moves their
mean. The table shows the logarithm of the final mean, divided by that of one process: 1 is right,
and 2 is like twice the decay. It takes a few minutes.
"""

from __future__ import annotations

import math
from collections.abc import Callable

import torch

import dpwa

RECIPE_STEPS = 1600
WEIGHTS = 16_384

# The number of workers, and the split of the accumulation.
TEAMS = [(2, 1), (4, 1), (8, 1), (16, 1), (2, 4), (4, 4)]

# The method, and the steps in whose time the weights cross a link.
LINKS = [("ad-psgd", None), ("sparse", 32), ("sparse", 512)]


def shrinkage(method: str, link: int | None = None, workers: int = 1, split: int = 1) -> float:
    def create_worker(worker: dpwa.SimulatedWorker) -> tuple[torch.nn.Module, Callable[[], None]]:
        model = torch.nn.ParameterList([torch.ones(WEIGHTS)])
        optimizer = torch.optim.AdamW(model.parameters(), lr=0.002, weight_decay=0.05, fused=True)
        worker.scale_lr(optimizer, ddp_ranks=split)

        def step() -> None:
            model[0].grad = torch.randn(WEIGHTS)
            optimizer.step()

        return model, step

    bandwidth = 32e-6 * WEIGHTS / link if link else None
    curves = dpwa.simulate(
        create_worker,
        method,
        workers=workers,
        duration=RECIPE_STEPS * split / workers,
        step_time=1,
        bandwidth=bandwidth,
        points=1,
        config="timeout_ms: 3000000",
    )
    return -math.log(curves[method].model[0].mean().item())


def main() -> None:
    torch.set_num_threads(1)
    alone = shrinkage("alone")
    print("| Method |", " | ".join(f"N = {workers}, d = {split}" for workers, split in TEAMS), "|")
    print("|---|" + "--:|" * len(TEAMS))
    for method, link in LINKS:
        title = f"{method}, T = {link}" if link else method
        cells = [f"{shrinkage(method, link, *team) / alone:.2f}" for team in TEAMS]
        print("|", " | ".join([title, *cells]), "|", flush=True)


if __name__ == "__main__":
    main()
