"""Replaces the oldest of three spot machines every T steps, where one upload takes T steps.

    python benchmarks/spot/preemptions.py --text FILE [--upload-steps 300]

It takes about ten minutes, with an undisturbed run for comparison. The machines are behind NAT and
share no disk, and the program writes no checkpoints. A machine gets SIGTERM, and is taken away five
seconds later. Its replacement has loaded its program by then, and waits for the rank.

It prints the steps until the relay has its first copy and until each replacement trains. It exits
with 1 unless all samples were read, and the loss is within 2 % of the undisturbed run's. It needs
root, iproute2, nftables, and the packages dpwa and torch.
"""

from __future__ import annotations

import argparse
import statistics
import sys
import time
from collections.abc import Callable
from pathlib import Path

from fleet import BATCH, Fleet, Machine, await_progress, new_folder

WORKERS = 3
WIDTH = 96
WEIGHTS = 139_616
STEP_SECONDS = 0.1
NOTICE_SECONDS = 5


def seconds_until(holds: Callable[[], object]) -> float:
    began = time.monotonic()
    while not holds():
        time.sleep(0.02)
    return time.monotonic() - began


def replace(fleet: Fleet, old: Machine, upload: list[str]) -> Machine:
    old.process.terminate()
    notice_ends = time.monotonic() + NOTICE_SECONDS
    new = Machine(fleet, options=upload)
    seconds_until(lambda: old.process.poll() is not None or time.monotonic() > notice_ends)
    fleet.internet.take_away(old.namespace)
    return new


def steps_to_join(machine: Machine) -> float | None:
    """Returns the time between the end of the program's start-up and its first step, in steps."""
    times = machine.folder / "joined"
    return float(times.read_text()) / STEP_SECONDS if times.exists() else None


def run(options: argparse.Namespace, folder: Path, preemptions: int) -> tuple[float, bool]:
    """Returns the validation loss, and whether the run has kept its promises."""
    samples = BATCH * WORKERS * options.steps
    arguments = [options.text.resolve(), samples, STEP_SECONDS, WIDTH]
    upload_seconds = options.upload_steps * STEP_SECONDS
    upload = ["--max-upload", f"{32e-6 * WEIGHTS / upload_seconds:.4f}"]
    with Fleet(new_folder(folder), WORKERS, "sparse", arguments) as fleet:
        fleet.start_relay("--keep", "kept")
        machines = [Machine(fleet, options=upload) for _ in range(WORKERS)]
        await_progress(machines, 1e-9)
        preempts_at = time.monotonic() + upload_seconds
        first_copy = seconds_until(lambda: "Saved the" in (folder / "relay.log").read_text())
        fleet.say(f"the relay has its first copy after {first_copy / STEP_SECONDS:.0f} steps")
        for _ in range(preemptions):
            time.sleep(max(0, preempts_at - time.monotonic()))
            preempts_at = time.monotonic() + upload_seconds
            machines = [*machines[1:], replace(fleet, machines[0], upload)]
        codes = [machine.process.wait(3600) for machine in machines]

    replacements = fleet.machines[WORKERS:]
    joins = [steps for steps in map(steps_to_join, replacements) if steps is not None]
    if joins:
        print(
            f"{len(joins)} of {preemptions} replacements have trained, after "
            f"{statistics.median(joins):.0f} steps (at most {max(joins):.0f})."
        )
    loss = fleet.results()[0]["loss"]
    read = fleet.samples_read()
    print(
        f"{folder.name}: loss {loss:.3f}, {len(set(read)):,} of {samples:,} samples read, "
        f"{samples / len(read):.1%} useful steps, exit codes {codes}.",
        flush=True,
    )
    return loss, not any(codes) and len(set(read)) == samples


def parse_options() -> argparse.Namespace:
    parser = argparse.ArgumentParser(
        description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    parser.add_argument(
        "--text", type=Path, required=True, help="a text to train on, such as Tiny Shakespeare"
    )
    parser.add_argument("--upload-steps", type=int, default=300, help="T")
    parser.add_argument("--steps", type=int, default=3000, help="the steps of each worker")
    parser.add_argument("--preemptions", type=int, default=10)
    parser.add_argument(
        "--out", type=Path, help="a new folder for the logs; default: a temporary one"
    )
    return parser.parse_args()


def main() -> bool:
    options = parse_options()
    folder = new_folder(options.out)
    usual, undisturbed_passed = run(options, folder / "undisturbed", preemptions=0)
    if not options.preemptions:
        return undisturbed_passed
    loss, disturbed_passed = run(options, folder / "disturbed", options.preemptions)
    print(f"The loss differs by {loss / usual - 1:+.1%}. The logs are in {folder}.")
    return disturbed_passed and undisturbed_passed and loss <= 1.02 * usual


if __name__ == "__main__":
    sys.exit(0 if main() else 1)
