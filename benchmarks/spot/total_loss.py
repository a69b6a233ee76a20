"""Loses all four spot machines at once, twice, and kills the relay while it writes.

Then it pulls the model.

    python benchmarks/spot/total_loss.py --text FILE

It takes about ten minutes, with an undisturbed run for comparison. The machines share no disk, and
the program writes no checkpoints. The second time, the relay is killed together with the machines,
so that the run continues from its disk alone. It exits with 1 unless the pulled weights are exactly
the saver's, all samples were read, and the loss is within 2 % of the undisturbed run's. It needs
root, iproute2, nftables, and the packages dpwa, torch and safetensors.
"""

from __future__ import annotations

import argparse
import os
import signal
import sys
from pathlib import Path
from typing import NamedTuple

import torch
from fleet import BATCH, Fleet, Machine, await_progress, new_folder
from safetensors.torch import load_file

WORKERS = 4
KEEP = ["--keep", "kept", "--save-every", "10"]


class Preemption(NamedTuple):
    """The loss of all machines at once."""

    progress: float
    kills_relay: bool


def kill_relay_while_it_writes(fleet: Fleet) -> None:
    """Kills the relay in the middle of a write.

    A write takes milliseconds, so the relay is suspended first, and killed only if its temporary
    file is still there.
    """
    processes = fleet.internet.processes(fleet.internet.server)

    def is_writing() -> bool:
        return any(name.endswith(".saving") for name in os.listdir(fleet.folder / "kept"))

    def send(number: int) -> None:
        for process in processes:
            os.kill(process, number)

    while True:
        if is_writing():
            send(signal.SIGSTOP)
            if is_writing():
                fleet.internet.kill(fleet.internet.server)
                return
            send(signal.SIGCONT)


def pulled_equals_saved(folder: Path) -> bool:
    (path,) = folder.glob("*/model.pt")
    saved = torch.load(path)
    pulled = load_file(folder / "pulled.safetensors")
    if saved.keys() != pulled.keys():
        return False
    return all(torch.equal(saved[key], pulled[key]) for key in saved)


def run(
    options: argparse.Namespace, folder: Path, preemptions: list[Preemption]
) -> tuple[float, bool]:
    """Returns the validation loss, and whether the run has kept its promises."""
    samples = BATCH * WORKERS * options.steps
    arguments = [options.text.resolve(), samples, 0.1]
    with Fleet(new_folder(folder), WORKERS, options.method, arguments) as fleet:
        relay = fleet.start_relay(*KEEP)
        machines = [Machine(fleet) for _ in range(WORKERS)]
        for progress, kills_relay in preemptions:
            await_progress(machines, progress)
            if kills_relay:
                kill_relay_while_it_writes(fleet)
            for machine in machines:
                fleet.internet.take_away(machine.namespace)
            if kills_relay:
                relay.wait()
                files = sorted(os.listdir(folder / "kept"))
                fleet.say(f"the relay was killed, and has left {files}")
                relay = fleet.start_relay(*KEEP)
            lost_at = max(machine.progress() for machine in machines)
            machines = [Machine(fleet) for _ in range(WORKERS)]
            await_progress(machines, 1e-9)
            fleet.say(
                f"all machines were lost at {lost_at:.1%}; new ones continue at "
                f"{max(one.progress() for one in machines):.1%}"
            )

        codes = [machine.process.wait(1200) for machine in machines]
        for machine in machines:
            fleet.internet.take_away(machine.namespace)
        laptop = fleet.internet.add_machine()
        pull = fleet.start(laptop, folder, "pull.log", "pull", fleet.token, "pulled.safetensors")
        codes.append(pull.wait())

    is_exact = pulled_equals_saved(folder)
    loss = fleet.results()[0]["loss"]
    read = fleet.samples_read()
    print(
        f"{folder.name}: loss {loss:.3f}, {len(set(read)):,} of {samples:,} samples read, "
        f"{samples / len(read):.1%} useful steps, exit codes {codes}. The pulled weights "
        f"{'equal' if is_exact else 'DIFFER FROM'} the saver's.",
        flush=True,
    )
    return loss, is_exact and not any(codes) and len(set(read)) == samples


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
    preemptions = [Preemption(0.3, kills_relay=False), Preemption(0.6, kills_relay=True)]
    loss, disturbed_passed = run(options, folder / "disturbed", preemptions)
    usual, undisturbed_passed = run(options, folder / "undisturbed", [])
    print(f"The loss differs by {loss / usual - 1:+.1%}. The logs are in {folder}.")
    return disturbed_passed and undisturbed_passed and loss <= 1.02 * usual


if __name__ == "__main__":
    sys.exit(0 if main() else 1)
