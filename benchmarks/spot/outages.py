"""Trains on four spot machines during two outages.

One machine is offline for 40 % of a run, and the relay is down for 30 % of another.

    python benchmarks/spot/outages.py --text FILE

It takes about twelve minutes, with an undisturbed run for comparison. All workers keep training
during an outage, whose length is a share of the undisturbed run's time. Times count from the first
step to the last exit. It exits with 1 unless each run reads all samples, saves one model, and ends
at most 1 % above the undisturbed loss. It needs root, iproute2, nftables, and the packages dpwa and
torch.
"""

from __future__ import annotations

import argparse
import sys
import time
from collections.abc import Callable
from pathlib import Path
from typing import NamedTuple

from fleet import BATCH, Fleet, Machine, await_progress, new_folder

WORKERS = 4
KEEP = ["--keep", "kept", "--save-every", "10"]
OUTAGE_AT = 0.25


class Result(NamedTuple):
    loss: float
    seconds: float
    read_twice: int
    is_complete: bool


def undisturbed(fleet: Fleet, seconds: float) -> None:
    pass


def worker_offline(fleet: Fleet, seconds: float) -> None:
    machine = fleet.machines[-1].namespace
    fleet.internet.connect(machine, is_on=False)
    time.sleep(seconds)
    fleet.internet.connect(machine, is_on=True)


def relay_down(fleet: Fleet, seconds: float) -> None:
    fleet.internet.kill(fleet.internet.server)
    time.sleep(seconds)
    fleet.start_relay(*KEEP)


def run(
    options: argparse.Namespace,
    folder: Path,
    outage: Callable[[Fleet, float], None],
    seconds: float = 0,
) -> Result:
    samples = BATCH * WORKERS * options.steps
    arguments = [options.text.resolve(), samples, 0.1]
    with Fleet(new_folder(folder / outage.__name__), WORKERS, options.method, arguments) as fleet:
        fleet.start_relay(*KEEP)
        machines = [Machine(fleet) for _ in range(WORKERS)]
        await_progress(machines, 1e-9)
        began = time.monotonic()
        for machine in machines:
            await_progress([machine], OUTAGE_AT)
        outage(fleet, seconds)
        codes = [machine.process.wait(1200) for machine in machines]
        duration = time.monotonic() - began

    read = fleet.samples_read()
    distinct = len(set(read))
    models = len(list(fleet.folder.glob("*/model.pt")))
    fleet.say(
        f"{outage.__name__}: {distinct:,} of {samples:,} samples read, {models} model(s) saved, "
        f"exit codes {codes}"
    )
    loss = max((result["loss"] for result in fleet.results()), default=float("nan"))
    is_complete = distinct == samples and models == 1 and not any(codes)
    return Result(loss, duration, len(read) - distinct, is_complete)


def parse_options() -> argparse.Namespace:
    parser = argparse.ArgumentParser(
        description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    parser.add_argument(
        "--text", type=Path, required=True, help="a text to train on, such as Tiny Shakespeare"
    )
    parser.add_argument("--steps", type=int, default=1500, help="the steps of each worker")
    parser.add_argument("--method", default="sparse")
    parser.add_argument(
        "--out", type=Path, help="a new folder for the logs; default: a temporary one"
    )
    return parser.parse_args()


def main() -> bool:
    options = parse_options()
    folder = new_folder(options.out)
    usual = run(options, folder, undisturbed)
    without_worker = run(options, folder, worker_offline, 0.4 * usual.seconds)
    without_relay = run(options, folder, relay_down, 0.3 * usual.seconds)

    rows = {
        "Undisturbed": usual,
        "One worker is offline for 40 % of the run": without_worker,
        "The relay is down for 30 % of the run": without_relay,
    }
    print("\n| Run | Loss | Difference | Time | Samples read twice |\n|---|--:|--:|--:|--:|")
    for name, row in rows.items():
        print(
            f"| {name} | {row.loss:.3f} | {100 * (row.loss / usual.loss - 1):+.1f} % | "
            f"{row.seconds:.0f} s | {row.read_twice:,} |"
        )
    print(f"\nThe logs are in {folder}.")
    return all(row.is_complete and row.loss <= 1.01 * usual.loss for row in rows.values())


if __name__ == "__main__":
    sys.exit(0 if main() else 1)
