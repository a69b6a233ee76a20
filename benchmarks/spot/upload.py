"""Measures what eight workers behind NAT upload for each byte that they publish, if their upload is a tenth of their download.

    python benchmarks/spot/upload.py --text FILE [--package FOLDER]     about seven minutes

The upload is counted by the machines' network cards, with TLS, TCP, acknowledgments and heartbeats, from 20 to 90 % of the run. Published
bytes are those of a worker's packets, each counted once. A value takes fewer bytes when more are published, so the upload for each value
falls at least as much as this ratio. It needs root, iproute2, nftables, and the packages dpwa and torch.
"""
import argparse
import sys
import time
from pathlib import Path

from fleet import BATCH, Fleet, Machine, await_progress, new_folder

WORKERS, WIDTH = 8, 512

parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
parser.add_argument("--text", type=Path, required=True, help="a text to train on, such as Tiny Shakespeare")
parser.add_argument("--package", type=Path, help="a folder with another build of the package dpwa, to compare with")
parser.add_argument("--upload", type=float, default=0.5, help="each machine's upload in Mbit/s")
parser.add_argument("--steps", type=int, default=600, help="the steps of each worker")
parser.add_argument("--out", type=Path, help="a new folder for the logs; default: a temporary one")
options = parser.parse_args()


def totals():
    published = sum(float(line) for machine in machines for line in (machine.folder / "published").read_text().split())
    return time.monotonic(), sum(fleet.internet.bytes_sent(machine.namespace) for machine in machines), published


arguments = [options.text.resolve(), BATCH * WORKERS * options.steps, 0.3, WIDTH]
with Fleet(new_folder(options.out), WORKERS, "sparse", arguments, options.package and {"PYTHONPATH": options.package.resolve()}) as fleet:
    fleet.start_relay()
    machines = [Machine(fleet, rates=(options.upload, 10 * options.upload)) for _ in range(WORKERS)]
    await_progress(machines, 0.2)
    first = totals()
    await_progress(machines, 0.9)
    seconds, uploaded, published = (end - start for start, end in zip(first, totals()))
    codes = [machine.process.wait(1200) for machine in machines]
    fleet.say(f"all machines have ended, with the exit codes {codes}. The logs are in {fleet.folder}.")

print(f"Each worker uploads {uploaded / seconds / WORKERS / 1e3:.1f} kB/s and publishes {published / seconds / WORKERS / 1e3:.1f} kB/s: "
      f"{uploaded / published:.2f} bytes for each. Loss: {fleet.results()[0]['loss']:.3f}.")
sys.exit(any(codes))
