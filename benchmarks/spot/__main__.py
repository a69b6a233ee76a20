"""Trains one model on six spot machines behind NAT, which all start from the same line, and takes them away one after the other.

One machine can reach only tinyproxy, and one only microsocks. Each is replaced by one with an empty disk and a new address. The relay
is killed and restarted once, and the whole network fails during the end. It needs root, the package dpwa with PyTorch, and Debian's
iproute2, nftables, tinyproxy-bin and microsocks.

    python benchmarks/spot --text FILE                            about seven minutes
    python benchmarks/spot --text FILE --minutes 60 --keep-first  also shows the memory of the relay and of a launcher over an hour

It exits with 1 unless there is one model, all samples were read, and at least 95 % of the steps were useful.
"""
import argparse
import contextlib
import json
import os
import shutil
import subprocess
import sys
import tempfile
import time
from pathlib import Path

from network import PROXIES, RELAY, Internet

DPWA, BATCH = [sys.executable, "-m", "dpwa"], 4
KINDS = ["nat"] * 4 + list(PROXIES)

parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
parser.add_argument("--text", type=Path, required=True, help="a text to train on, such as Tiny Shakespeare")
parser.add_argument("--minutes", type=float, default=5, help="the duration of the training without faults")
parser.add_argument("--pause", type=float, default=0.25, help="the seconds of a step")
parser.add_argument("--replacements", type=int, default=3, help="how often each machine is replaced")
parser.add_argument("--keep-first", action="store_true", help="never replace the first machine, and do not restart the relay")
parser.add_argument("--outage", type=float, default=20, help="the seconds for which the network fails")
parser.add_argument("--outage-at", type=float, default=1.5, help="the steps of each worker that are left when it fails")
parser.add_argument("--method", default="auto")
parser.add_argument("--out", type=Path, help="a new folder for the logs; default: a temporary one")
options = parser.parse_args()
if missing := [program for program in ("ip", "nft", *PROXIES) if not shutil.which(program)]:
    sys.exit(f"Not found: {', '.join(missing)}. Install Debian's iproute2, nftables, tinyproxy-bin and microsocks.")
folder = (options.out or Path(tempfile.mkdtemp(prefix="dpwa-spot-")) / "run").resolve()
folder.mkdir(parents=True)
samples = BATCH * round(len(KINDS) * options.minutes * 60 / options.pause)
token = subprocess.run([*DPWA, "token", "--workers", str(len(KINDS)), RELAY], capture_output=True, text=True, check=True).stdout.strip()


class Machine:
    all = []

    def __init__(self, kind):
        self.kind, self.folder = kind, folder / f"machine{len(Machine.all) + 1}"
        Machine.all.append(self)
        self.folder.mkdir()
        shutil.copy(Path(__file__).with_name("train.py"), self.folder)
        (self.folder / "dpwa.yaml").write_text(f"method: {options.method}\n")
        self.namespace = internet.add_machine(PROXIES.get(kind))
        line = [*DPWA, "run", "--no-pin", "--join", token, "--", sys.executable, "train.py", options.text.resolve(), samples, options.pause]
        variables = {"XDG_DATA_HOME": str(self.folder / "data"), "OMP_NUM_THREADS": "1", **PROXIES.get(kind, {})}
        self.process = internet.start(self.namespace, map(str, line), self.folder, self.folder / "output", variables)

    def steps(self):
        """Returns the progress and the samples of each step."""
        file = self.folder / "samples"
        return [line.split() for line in file.read_text().split("\n")[:-1]] if file.exists() else []

    def progress(self):
        with contextlib.suppress(OSError, IndexError), open(self.folder / "samples", "rb") as file:
            file.seek(max(0, file.seek(0, os.SEEK_END) - 200))
            return float(file.read().split(b"\n")[-2].split()[0])
        return 0


def start_relay():
    internet.start(internet.server, [*DPWA, "relay", token], folder, folder / "relay.log", {"XDG_DATA_HOME": str(folder / "data")})


def memory_of(namespace):
    """Returns the private memory in MB of the command dpwa on a machine."""
    for process in internet.processes(namespace):
        status = dict(line.split(":", 1) for line in Path(f"/proc/{process}/status").read_text().splitlines())
        if status["NSpid"].split()[1:] == ["1"]:
            return int(status["RssAnon"].split()[0]) / 1024


def await_progress(wanted):
    while max(machine.progress() for machine in machines) < wanted:
        if failed := [machine.folder for machine in machines if machine.process.poll() is not None]:
            sys.exit(f"A machine has ended too early. See {failed[0]}/output.")
        if options.keep_first and time.monotonic() >= began + 60 * len(memory):
            memory.append((memory_of(internet.server), memory_of(machines[0].namespace)))
        time.sleep(0.05)


def say(text):
    print(f"{time.monotonic() - began:5.0f} s  {text}", flush=True)


internet, began, memory = Internet(folder), time.monotonic() + 1, []
try:
    # The machines start before their relay.
    machines = [Machine(kind) for kind in KINDS]
    time.sleep(3)
    start_relay()
    places = list(range(options.keep_first, len(KINDS))) * options.replacements
    for number, place in enumerate(places):
        await_progress(0.9 * (number + 1) / len(places))
        internet.take_away(machines[place].namespace)
        machines[place] = Machine(KINDS[place])
        say(f"machine {place + 1} ({KINDS[place]}) is replaced")
        if number == len(places) // 2 and not options.keep_first:
            await_progress(0.9 * (number + 1.5) / len(places))
            internet.kill(internet.server)
            time.sleep(2)
            start_relay()
            say("the relay has restarted")
    await_progress(1 - options.outage_at * len(KINDS) * BATCH / samples)
    internet.switch(is_on=False)
    say(f"the network fails for {options.outage:.0f} s")
    time.sleep(options.outage)
    internet.switch(is_on=True)
    codes = [machine.process.wait(600) for machine in machines]
    say("all machines have ended")
    late = Machine("nat")
    codes.append(late.process.wait(60))
finally:
    internet.close()

results = [json.loads(file.read_text()) for file in folder.glob("*/result.json")]
read = [sample for machine in Machine.all for step in machine.steps() for sample in step[1:]]
models, files, useful = len({result["model"] for result in results}), len(list(folder.glob("*/model.pt"))), samples / len(read)
print(f"\nMachines: {len(Machine.all) - 1}. Exit codes of the last six: {codes[:-1]}. The logs are in {folder}.")
print(f"Final models: {models}, in {len(results)} workers and {files} file(s). Loss: {results[0]['loss']:.3f}.")
print(f"Samples: {len(set(read)):,} of {samples:,} read, {results[0]['unread']} unread by the summary. Useful steps: {useful:.1%}.")
print(f"A machine that starts after the end takes {len(late.steps())} steps, and exits with {codes[-1]}.")
if memory:
    print("\n| minute | relay (MB) | launcher (MB) |\n|---:|---:|---:|")
    for minute in sorted({1, *range(5, len(memory), 5), len(memory) - 1}):
        print(f"| {minute} | {memory[minute][0]:.1f} | {memory[minute][1]:.1f} |")
sys.exit(any(codes) or (models, files, len(set(read)), results[0]["unread"], late.steps()) != (1, 1, samples, 0, []) or useful < 0.95)
