"""Trains one model on six spot machines behind NAT, which all start from the same line, and takes them away one after the other.

One machine can reach only tinyproxy, and one only microsocks. Each is replaced by one with an empty disk and a new address. The relay
is killed and restarted once, and the whole network fails during the end. It needs root, the package dpwa with PyTorch, and Debian's
iproute2, nftables, tinyproxy-bin and microsocks.

    python benchmarks/spot --text FILE                            about seven minutes
    python benchmarks/spot --text FILE --minutes 60 --keep-first  also shows the memory of the relay and of a launcher over an hour

It exits with 1 unless there is one model, all samples were read, and at least 95 % of the steps were useful.
"""
import argparse
import shutil
import sys
import time
from pathlib import Path

from fleet import BATCH, Fleet, Machine, await_progress, new_folder
from network import PROXIES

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
folder = new_folder(options.out)
samples = BATCH * round(len(KINDS) * options.minutes * 60 / options.pause)


def memory_of(namespace):
    """Returns the private memory in MB of the command dpwa on a machine."""
    for process in internet.processes(namespace):
        status = dict(line.split(":", 1) for line in Path(f"/proc/{process}/status").read_text().splitlines())
        if status["NSpid"].split()[1:] == ["1"]:
            return int(status["RssAnon"].split()[0]) / 1024


def note_memory():
    if options.keep_first and time.monotonic() >= fleet.began + 1 + 60 * len(memory):
        memory.append((memory_of(internet.server), memory_of(machines[0].namespace)))


with Fleet(folder, len(KINDS), options.method, [options.text.resolve(), samples, options.pause]) as fleet:
    internet, memory = fleet.internet, []
    internet.start_proxies()

    # The machines start before their relay.
    machines = [Machine(fleet, kind) for kind in KINDS]
    time.sleep(3)
    fleet.start_relay()
    places = list(range(options.keep_first, len(KINDS))) * options.replacements
    for number, place in enumerate(places):
        await_progress(machines, 0.9 * (number + 1) / len(places), note_memory)
        internet.take_away(machines[place].namespace)
        machines[place] = Machine(fleet, KINDS[place])
        fleet.say(f"machine {place + 1} ({KINDS[place]}) is replaced")
        if number == len(places) // 2 and not options.keep_first:
            await_progress(machines, 0.9 * (number + 1.5) / len(places), note_memory)
            internet.kill(internet.server)
            time.sleep(2)
            fleet.start_relay()
            fleet.say("the relay has restarted")
    await_progress(machines, 1 - options.outage_at * len(KINDS) * BATCH / samples, note_memory)
    internet.switch(is_on=False)
    fleet.say(f"the network fails for {options.outage:.0f} s")
    time.sleep(options.outage)
    internet.switch(is_on=True)
    codes = [machine.process.wait(600) for machine in machines]
    fleet.say("all machines have ended")
    late = Machine(fleet, "nat")
    codes.append(late.process.wait(60))

results, read = fleet.results(), fleet.samples_read()
models, files, useful = len({result["model"] for result in results}), len(list(folder.glob("*/model.pt"))), samples / len(read)
print(f"\nMachines: {len(fleet.machines) - 1}. Exit codes of the last six: {codes[:-1]}. The logs are in {folder}.")
print(f"Final models: {models}, in {len(results)} workers and {files} file(s). Loss: {results[0]['loss']:.3f}.")
print(f"Samples: {len(set(read)):,} of {samples:,} read, {results[0]['unread']} unread by the summary. Useful steps: {useful:.1%}.")
print(f"A machine that starts after the end takes {len(late.steps())} steps, and exits with {codes[-1]}.")
if memory:
    print("\n| minute | relay (MB) | launcher (MB) |\n|---:|---:|---:|")
    for minute in sorted({1, *range(5, len(memory), 5), len(memory) - 1}):
        print(f"| {minute} | {memory[minute][0]:.1f} | {memory[minute][1]:.1f} |")
sys.exit(any(codes) or (models, files, len(set(read)), results[0]["unread"], late.steps()) != (1, 1, samples, 0, []) or useful < 0.95)
