"""Loses all four spot machines at once, twice, and kills the relay while it writes. Then it pulls the model.

    python benchmarks/spot/total_loss.py --text FILE        about ten minutes, with an undisturbed run for comparison

The machines share no disk, and the program writes no checkpoints. The second time, the relay is killed together with the machines, so
that the run continues from its disk alone. It exits with 1 unless the pulled weights are exactly the saver's, all samples were read, and
the loss is within 2 % of the undisturbed run's. It needs root, iproute2, nftables, and the packages dpwa, torch and safetensors.
"""
import argparse
import os
import signal
import sys
from pathlib import Path

import torch
from fleet import BATCH, Fleet, Machine, await_progress, new_folder
from safetensors.torch import load_file

WORKERS, KEEP = 4, ["--keep", "kept", "--save-every", "10"]

parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
parser.add_argument("--text", type=Path, required=True, help="a text to train on, such as Tiny Shakespeare")
parser.add_argument("--steps", type=int, default=1500, help="the steps of each worker")
parser.add_argument("--method", default="sparse")
parser.add_argument("--out", type=Path, help="a new folder for the logs; default: a temporary one")
options = parser.parse_args()
folder, samples = new_folder(options.out), BATCH * WORKERS * options.steps


def kill_relay_while_it_writes(fleet):
    """A write takes milliseconds, so the relay is suspended first, and killed only if its temporary file is still there."""
    processes = fleet.internet.processes(fleet.internet.server)

    def is_writing():
        return any(name.endswith(".saving") for name in os.listdir(fleet.folder / "kept"))

    def send(number):
        for process in processes:
            os.kill(process, number)

    while True:
        if is_writing():
            send(signal.SIGSTOP)
            if is_writing():
                return fleet.internet.kill(fleet.internet.server)
            send(signal.SIGCONT)


def run(name, losses):
    """Returns the validation loss, and whether the run has kept its promises."""
    with Fleet(new_folder(folder / name), WORKERS, options.method, [options.text.resolve(), samples, 0.1]) as fleet:
        relay, machines = fleet.start_relay(*KEEP), [Machine(fleet) for _ in range(WORKERS)]
        for progress, kills_relay in losses:
            await_progress(machines, progress)
            if kills_relay:
                kill_relay_while_it_writes(fleet)
            for machine in machines:
                fleet.internet.take_away(machine.namespace)
            if kills_relay:
                relay.wait()
                fleet.say(f"the relay was killed, and has left {sorted(os.listdir(fleet.folder / 'kept'))}")
                relay = fleet.start_relay(*KEEP)
            lost_at, machines = max(machine.progress() for machine in machines), [Machine(fleet) for _ in range(WORKERS)]
            await_progress(machines, 1e-9)
            fleet.say(f"all machines were lost at {lost_at:.1%}; new ones continue at {max(one.progress() for one in machines):.1%}")
        codes = [machine.process.wait(1200) for machine in machines]
        for machine in machines:
            fleet.internet.take_away(machine.namespace)
        codes.append(fleet.start(fleet.internet.add_machine(), fleet.folder, "pull.log", "pull", fleet.token, "pulled.safetensors").wait())

    (saved,), pulled = map(torch.load, fleet.folder.glob("*/model.pt")), load_file(fleet.folder / "pulled.safetensors")
    is_exact = saved.keys() == pulled.keys() and all(torch.equal(saved[key], pulled[key]) for key in saved)
    loss, read = fleet.results()[0]["loss"], fleet.samples_read()
    print(f"{name}: loss {loss:.3f}, {len(set(read)):,} of {samples:,} samples read, {samples / len(read):.1%} useful steps, "
          f"exit codes {codes}. The pulled weights {'equal' if is_exact else 'DIFFER FROM'} the saver's.", flush=True)
    return loss, is_exact and not any(codes) and len(set(read)) == samples


(loss, is_right), (usual, is_also_right) = run("disturbed", [(0.3, False), (0.6, True)]), run("undisturbed", [])
print(f"The loss differs by {loss / usual - 1:+.1%}. The logs are in {folder}.")
sys.exit(not (is_right and is_also_right and loss <= 1.02 * usual))
