"""Trains one model on six spot machines behind NAT, and takes them away one after the other.

All machines start with the same command. One can reach only tinyproxy, and one only microsocks.
Each is replaced by one with an empty disk and a new address. The relay is killed and restarted
once, and the whole network fails during the end. It needs root, the package dpwa with PyTorch, and
Debian's iproute2, nftables, tinyproxy-bin and microsocks.

    python benchmarks/spot --text FILE
    python benchmarks/spot --text FILE --minutes 60 --keep-first

The first command takes about seven minutes. The second also shows the memory of the relay and of a
launcher over an hour.

It exits with 1 unless there is one model, all samples were read, and at least 95 % of the steps
were useful.
"""

from __future__ import annotations

import argparse
import shutil
import sys
import time
from pathlib import Path

from fleet import BATCH, Fleet, Machine, await_progress, new_folder
from network import PROXIES, Internet

KINDS = ["nat"] * 4 + list(PROXIES)


def memory_of(internet: Internet, namespace: str) -> float | None:
    """Returns the private memory in MB of the command dpwa on a machine."""
    for process in internet.processes(namespace):
        lines = Path(f"/proc/{process}/status").read_text().splitlines()
        status = dict(line.split(":", 1) for line in lines)
        if status["NSpid"].split()[1:] == ["1"]:  # the first process of the machine
            return int(status["RssAnon"].split()[0]) / 1024
    return None


class Scenario:
    """Causes the faults of the benchmark, each at its progress of the run."""

    def __init__(self, fleet: Fleet, options: argparse.Namespace) -> None:
        self.fleet = fleet
        self.options = options
        self.machines: list[Machine] = []  #: the current machine for each of KINDS
        self.memory = []  #: the MB of the relay and of the first launcher, once a minute

    def start(self) -> None:
        """Starts the machines before their relay."""
        self.fleet.internet.start_proxies()
        self.machines = [Machine(self.fleet, kind) for kind in KINDS]
        time.sleep(3)
        self.fleet.start_relay()

    def replace_machines(self) -> None:
        """Spreads the replacements over 90 % of the run, and restarts the relay halfway."""
        first = 1 if self.options.keep_first else 0
        places = list(range(first, len(KINDS))) * self.options.replacements
        for number, place in enumerate(places):
            self._await_progress(0.9 * (number + 1) / len(places))
            self.fleet.internet.take_away(self.machines[place].namespace)
            self.machines[place] = Machine(self.fleet, KINDS[place])
            self.fleet.say(f"machine {place + 1} ({KINDS[place]}) is replaced")
            if number == len(places) // 2 and not self.options.keep_first:
                self._await_progress(0.9 * (number + 1.5) / len(places))
                self._restart_relay()

    def fail_network_at(self, progress: float) -> None:
        self._await_progress(progress)
        self.fleet.internet.switch(is_on=False)
        self.fleet.say(f"the network fails for {self.options.outage:.0f} s")
        time.sleep(self.options.outage)
        self.fleet.internet.switch(is_on=True)

    def print_memory(self) -> None:
        if not self.memory:
            return
        print("\n| minute | relay (MB) | launcher (MB) |\n|---:|---:|---:|")
        for minute in sorted({1, *range(5, len(self.memory), 5), len(self.memory) - 1}):
            relay, launcher = self.memory[minute]
            print(f"| {minute} | {relay:.1f} | {launcher:.1f} |")

    def _restart_relay(self) -> None:
        self.fleet.internet.kill(self.fleet.internet.server)
        time.sleep(2)
        self.fleet.start_relay()
        self.fleet.say("the relay has restarted")

    def _await_progress(self, progress: float) -> None:
        await_progress(self.machines, progress, self._note_memory)

    def _note_memory(self) -> None:
        due = self.fleet.began + 1 + 60 * len(self.memory)
        if self.options.keep_first and time.monotonic() >= due:
            internet = self.fleet.internet
            relay = memory_of(internet, internet.server)
            launcher = memory_of(internet, self.machines[0].namespace)
            self.memory.append((relay, launcher))


def report(fleet: Fleet, samples: int, codes: list[int], late: Machine) -> bool:
    """Prints the outcome, and returns whether the run has passed."""
    results = fleet.results()
    read = fleet.samples_read()
    models = len({result["model"] for result in results})
    files = len(list(fleet.folder.glob("*/model.pt")))
    useful = samples / len(read)
    distinct = len(set(read))
    late_code = late.process.returncode

    print(
        f"\nMachines: {len(fleet.machines) - 1}. Exit codes of the last six: {codes}. The logs "
        f"are in {fleet.folder}."
    )
    print(
        f"Final models: {models}, in {len(results)} workers and {files} file(s). Loss: "
        f"{results[0]['loss']:.3f}."
    )
    print(
        f"Samples: {distinct:,} of {samples:,} read, {results[0]['unread']} unread by the "
        f"summary. Useful steps: {useful:.1%}."
    )
    print(
        f"A machine that starts after the end takes {len(late.steps())} steps, and exits with "
        f"{late_code}."
    )

    if any(codes) or late_code != 0 or late.steps():
        return False
    has_one_model = models == 1 and files == 1
    has_read_all = distinct == samples and results[0]["unread"] == 0
    return has_one_model and has_read_all and useful >= 0.95


def parse_options() -> argparse.Namespace:
    parser = argparse.ArgumentParser(
        description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    parser.add_argument(
        "--text", type=Path, required=True, help="a text to train on, such as Tiny Shakespeare"
    )
    parser.add_argument(
        "--minutes", type=float, default=5, help="the duration of the training without faults"
    )
    parser.add_argument("--pause", type=float, default=0.25, help="the seconds of a step")
    parser.add_argument(
        "--replacements", type=int, default=3, help="how often each machine is replaced"
    )
    parser.add_argument(
        "--keep-first",
        action="store_true",
        help="never replace the first machine, and do not restart the relay",
    )
    parser.add_argument(
        "--outage", type=float, default=20, help="the seconds for which the network fails"
    )
    parser.add_argument(
        "--outage-at",
        type=float,
        default=1.5,
        help="the steps of each worker that are left when it fails",
    )
    parser.add_argument("--method", default="auto")
    parser.add_argument(
        "--out", type=Path, help="a new folder for the logs; default: a temporary one"
    )
    return parser.parse_args()


def main() -> bool:
    options = parse_options()
    missing = [program for program in ("ip", "nft", *PROXIES) if not shutil.which(program)]
    if missing:
        sys.exit(
            f"Not found: {', '.join(missing)}. Install Debian's iproute2, nftables, tinyproxy-bin "
            "and microsocks."
        )

    samples = BATCH * round(len(KINDS) * options.minutes * 60 / options.pause)
    arguments = [options.text.resolve(), samples, options.pause]
    with Fleet(new_folder(options.out), len(KINDS), options.method, arguments) as fleet:
        scenario = Scenario(fleet, options)
        scenario.start()
        scenario.replace_machines()
        scenario.fail_network_at(1 - options.outage_at * len(KINDS) * BATCH / samples)
        codes = [machine.process.wait(600) for machine in scenario.machines]
        fleet.say("all machines have ended")
        late = Machine(fleet, "nat")
        late.process.wait(60)

    has_passed = report(fleet, samples, codes, late)
    scenario.print_memory()
    return has_passed


if __name__ == "__main__":
    sys.exit(0 if main() else 1)
