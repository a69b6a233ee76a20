"""Runs ours and the peers in turn, round after round, and writes the table and the targets. Started by benchmarks/compare.sh."""
import argparse
import contextlib
import json
import os
import platform
import shlex
import statistics
import subprocess
import sys

import against

SWAP = "benchmarks/swap/bin/Release/net10.0/Swap.dll"
HERE = os.path.dirname(os.path.abspath(__file__))
TORCH_PYTHON = os.environ.get("TORCH_PYTHON", "/usr/bin/python3")
MEGABYTE = 1_000_000
TRAIN_MS = 200
TRANSPORTS = {"shared_memory": "shared memory", "tcp": "TCP"}
PAIR = 2  # workers; used where only one number of workers is measured
OURS = tuple(TRANSPORTS.values())
OURS_TRAINING = tuple(f"{name}, training" for name in OURS)


class Runs:
    """Starts the contenders, and keeps what each run of each said."""

    def __init__(self, chosen):
        self.chosen = chosen
        self.results = []

    def add(self, contender, megabytes, workers, round_, result):
        self.results.append({"contender": contender, "megabytes": megabytes, "workers": workers, "round": round_, **result})

    def ours(self, name, megabytes, workers, *options, train_ms=0):
        """The pull, because a step waits for it as for an all-reduce."""
        command = [*shlex.split(self.chosen.ours), "--size", f"{megabytes}MB", "--tensors", "60", "--workers", str(workers),
                   "--steps", str(self.steps(megabytes)), "--method", "dpwa", "--train-ms", str(train_ms), *options, "--json"]
        return self.start(name, command)

    def swap(self, megabytes, transport):
        """The default method between two workers: an exchange of whole models, and the time in which the trainer takes its result."""
        with contextlib.ExitStack() as stack:
            worker, samples = against.start(stack, against.ROOT / SWAP, 26600, transport, megabytes * MEGABYTE), []
            for _ in range(5):
                print(file=worker.stdin, flush=True)
                duration, _, blocked_ms, *_ = map(float, against.read(worker).split())
                samples.append(duration + blocked_ms)
        return {"exchange_ms": {"median": statistics.median(samples)}}

    def mpi(self, megabytes, workers):
        root = ["--allow-run-as-root"] if os.geteuid() == 0 else []
        return self.start("OpenMPI", ["mpirun", *root, "--oversubscribe", "--bind-to", "none", "-n", str(workers), "/usr/bin/python3", "-B",
                                      f"{HERE}/mpi_allreduce.py", *self.peer(megabytes)])

    def gloo(self, megabytes, workers):
        return self.start("gloo", [TORCH_PYTHON, "-B", f"{HERE}/gloo_allreduce.py", "--workers", str(workers), *self.peer(megabytes)])

    def blend(self, megabytes, workers):
        return self.start("C loop", [self.chosen.blend, str(workers), str(max(self.steps(megabytes), 15)), str(megabytes * MEGABYTE)])

    def peer(self, megabytes):
        return ["--sizes", str(megabytes * MEGABYTE), "--steps", str(self.steps(megabytes))]

    def steps(self, megabytes):
        """Small exchanges are over soon, and their code takes some to be compiled for good: more of them."""
        return self.chosen.steps * max(1, min(6, 45 // megabytes))

    def start(self, name, command):
        """The run's one line of JSON. A run that fails is said so, and the others go on."""
        done = subprocess.run(command, stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True, timeout=self.chosen.timeout)
        try:
            start = done.stdout.index("{")
            result, _ = json.JSONDecoder().raw_decode(done.stdout[start:])
            if done.returncode == 0:
                return result
        except ValueError:
            pass
        print(f"{name}: failed ({done.returncode}): {shlex.join(command)}\n{done.stdout[-2000:]}{done.stderr[-2000:]}", file=sys.stderr)
        return {"failed": True}

    def values(self, contenders, megabytes, workers, pick):
        """What each round said, by round: the median of its runs of one contender, or of several."""
        contenders = [contenders] if isinstance(contenders, str) else contenders
        found = {}
        for r in self.results:
            if r["contender"] in contenders and (r["megabytes"], r["workers"]) == (megabytes, workers) and "failed" not in r:
                value = pick(r)
                if value is not None:
                    found.setdefault(r["round"], []).append(float(value))
        return {round_: statistics.median(values) for round_, values in found.items()}


def measure(runs, chosen, keep):
    """A B C A B C …: within a round all contenders of one size and number of workers run right after each other."""
    for round_ in range(chosen.rounds):
        for workers in chosen.workers:
            for mb in chosen.sizes:
                # The speed of memory depends on where its pages are, so the C loop runs three times per round.
                blend = ("C loop", lambda: runs.blend(mb, workers))
                contenders = [
                    blend,
                    ("shared memory", lambda: runs.ours("shared memory", mb, workers, "--transport", "shared_memory")),
                    ("OpenMPI", lambda: runs.mpi(mb, workers)),
                    ("gloo", lambda: runs.gloo(mb, workers)),
                    ("TCP", lambda: runs.ours("TCP", mb, workers, "--transport", "tcp")),
                    blend,
                ]
                if workers == PAIR:
                    for transport, name in TRANSPORTS.items():
                        contenders.append((f"{name}, default", lambda t=transport: runs.swap(mb, t)))
                        contenders.append((f"{name}, training", lambda t=transport: runs.ours(f"{t}, training", mb, workers, "--transport", t, train_ms=TRAIN_MS)))
                for name, start in contenders:
                    if name.split(",")[0] not in chosen.skip and (not chosen.only or name in chosen.only):
                        result = start()
                        runs.add(name, mb, workers, round_, result)
                        shown = result.get("exchange_ms", {}).get("median") or result.get("blend_gb_per_s")
                        print(f"round {round_ + 1}/{chosen.rounds}, {workers} workers, {mb} MB, {name}: {shown}", file=sys.stderr, flush=True)
        keep()


def measured(r):
    return r["contender"], r["megabytes"], r["workers"]


def exchange(r):
    return r["exchange_ms"]["median"]


def copy_and_blend(r):
    """Milliseconds of one copy and one blend by the C loop; 2 and 3 bytes are moved for each byte."""
    return (2 * r["bytes"] / r["copy_gb_per_s"] + 3 * r["bytes"] / r["blend_gb_per_s"]) / 1e6


def ratios(one, other):
    """Round by round: what ran right after each other is compared."""
    return [one[r] / other[r] for r in one if other.get(r)]


def span(numbers):
    return " to ".join(str(n) for n in sorted({min(numbers), max(numbers)}))


def spread(values, digits=2):
    if not values:
        return "–"
    middle = statistics.median(values)
    return f"{middle:.{digits}f}" if len(values) == 1 else f"{middle:.{digits}f} ({min(values):.{digits}f}–{max(values):.{digits}f})"


def milliseconds(values):
    return "–" if not values else f"{(m := statistics.median(values.values())):.{2 if m < 10 else 1 if m < 100 else 0}f}"


def tables(runs, chosen):
    for workers in chosen.workers:
        yield f"\n### {workers} workers: milliseconds an exchange\n"
        yield "| | " + " | ".join(f"{mb} MB" for mb in chosen.sizes) + " |"
        yield "|---" * (len(chosen.sizes) + 1) + "|"
        of = lambda name, mb, pick=exchange: runs.values(name, mb, workers, pick)
        row = lambda title, cell: f"| {title} | " + " | ".join(cell(mb) for mb in chosen.sizes) + " |"
        for name in ("shared memory", "TCP", "shared memory, default", "TCP, default", "OpenMPI", "gloo"):
            yield row(name, lambda mb: milliseconds(of(name, mb)))
        yield row("one copy and one blend in C", lambda mb: milliseconds(of("C loop", mb, copy_and_blend)))
        yield row("**shared memory / OpenMPI**", lambda mb: spread(ratios(of("shared memory", mb), of("OpenMPI", mb))))
        yield row("shared memory / (copy and blend)", lambda mb: spread(ratios(of("shared memory", mb), of("C loop", mb, copy_and_blend))))
        yield row("**TCP / gloo**", lambda mb: spread(ratios(of("TCP", mb), of("gloo", mb))))
        for name in OURS_TRAINING:
            if any(of(name, mb) for mb in chosen.sizes):
                yield row(f"{name} for {TRAIN_MS} ms: blocked", lambda mb: milliseconds(of(name, mb, blocked)))
                yield row(f"{name} for {TRAIN_MS} ms: lost", lambda mb: milliseconds(of(name, mb, lambda r: r["lost_ms"]["median"])))
        for name in ("shared memory", "TCP", "OpenMPI", "gloo"):
            yield row(f"{name}: CPU ms an exchange", lambda mb: milliseconds(of(name, mb, lambda r: r["cpu_ms"])))
        for name in OURS:
            yield row(f"{name}: bytes allocated a step", lambda mb: spread(list(of(name, mb, lambda r: r.get("allocated_bytes_per_step")).values())))
            if any(value for mb in chosen.sizes for value in of(name, mb, lambda r: r.get("failed_exchanges")).values()):
                yield row(f"**{name}: exchanges that failed**", lambda mb: spread(list(of(name, mb, lambda r: r.get("failed_exchanges")).values()), 0))


def summary(runs, chosen):
    """The table for a document: whole exchanges of two workers beside those of the peers."""
    yield "\n| method | model | shared memory, ms | OpenMPI, ms | ratio | TCP, ms | gloo, ms | ratio |"
    yield "|---|---|---|---|---|---|---|---|"
    for method, suffix in (("default", ", default"), ("`dpwa`", "")):
        for mb in chosen.sizes:
            of = lambda name: runs.values(name, mb, PAIR, exchange)
            cells = [text for ours, peer in (("shared memory" + suffix, "OpenMPI"), ("TCP" + suffix, "gloo"))
                     for text in (milliseconds(of(ours)), milliseconds(of(peer)), spread(ratios(of(ours), of(peer))))]
            yield f"| {method} | {mb} MB | " + " | ".join(cells) + " |"


def blocked(r):
    return r["blocked_ms"]["median"]


def targets(runs, chosen):
    """(what, size, workers, the ratio of each round, at most or at least, the bound)."""
    for workers in chosen.workers:
        for mb in chosen.sizes:
            of = lambda name, pick=exchange: runs.values(name, mb, workers, pick)
            shared, tcp = of("shared memory"), of("TCP")
            yield "shared memory / OpenMPI", mb, workers, ratios(shared, of("OpenMPI")), "≤", 0.5 if mb >= 10 else 0.7
            if mb >= 45:
                yield "shared memory / (one copy + one blend)", mb, workers, ratios(shared, of("C loop", copy_and_blend)), "≤", 1.2
                yield "TCP / gloo", mb, workers, ratios(tcp, of("gloo")), "≤", 0.9
            if workers == PAIR:
                for name in OURS_TRAINING:
                    yield f"{name}: blocked / (one copy + one blend)", mb, workers, ratios(of(name, blocked), of("C loop", copy_and_blend)), "≤", 1.3
            for name in OURS:
                yield f"{name}: bytes allocated a step", mb, workers, list(of(name, lambda r: r.get("allocated_bytes_per_step")).values()), "<", 100


def judged(runs, chosen):
    met = {"≤": lambda v, b: v <= b, "≥": lambda v, b: v >= b, "<": lambda v, b: v < b}
    for what, mb, workers, values, relation, bound in targets(runs, chosen):
        if what.split(",")[0].split(":")[0].split(" /")[0] in chosen.skip:
            continue
        verdict = "not measured" if not values else "met" if met[relation](statistics.median(values), bound) else "**missed**"
        yield f"| {what} | {mb} MB | {workers} | {relation} {bound} | {spread(values)} | {verdict} |"


def replace_part(path, text):
    """Puts the tables where a document has their last ones."""
    begin, end = "<!-- compare.sh writes this -->", "<!-- to here -->"
    with open(path, encoding="utf-8") as file:
        before, rest = file.read().split(begin)
    with open(path, "w", encoding="utf-8") as file:
        file.write(f"{before}{begin}\n{text}\n{end}{rest.split(end, 1)[1]}")


def machine():
    with open("/proc/cpuinfo", encoding="utf-8") as info:
        model = next((line.split(":")[1].strip() for line in info if line.startswith("model name")), "unknown")
    said = lambda python, code: subprocess.run([python, "-c", code], stdout=subprocess.PIPE, stderr=subprocess.DEVNULL, text=True, check=False).stdout.strip()
    torch = said(TORCH_PYTHON, "import torch; print('PyTorch', torch.__version__)")
    mpi = said("/usr/bin/python3", "import mpi4py.MPI as m; print(m.Get_library_version().split(',')[0])")
    return f"{model}, {len(os.sched_getaffinity(0))} cores, Linux {platform.release()}; {torch}, {mpi}"


def main():
    numbers = lambda text: [int(x) for x in text.split(",")]
    arguments = argparse.ArgumentParser(prog="compare.sh", description=__doc__)
    arguments.add_argument("--sizes", type=numbers, default=[1, 10, 45, 200], help="megabytes, separated by commas")
    arguments.add_argument("--workers", type=numbers, default=[2, 4])
    arguments.add_argument("--rounds", type=int, default=3)
    arguments.add_argument("--steps", type=int, default=12, help="exchanges of each contender in each round; up to 6 times as many where they are small")
    arguments.add_argument("--quick", action="store_true", help="1 and 10 MB, 2 workers, 2 rounds")
    arguments.add_argument("--skip", type=lambda text: text.split(","), default=[], help="contenders to leave out, e.g. 'gloo,OpenMPI'")
    arguments.add_argument("--only", type=lambda text: text.split(";"), default=[], help="measure these and no others, e.g. 'gloo;TCP;TCP, default'")
    arguments.add_argument("--out", default="artifacts/compare", help="where compare.md and compare.json go")
    arguments.add_argument("--timeout", type=float, default=300, help="seconds that one run may take")
    arguments.add_argument("--from", dest="source", nargs="+", help="make the table from the compare.json of earlier runs and measure nothing; what a later one has measured again counts instead")
    arguments.add_argument("--into", help="a document such as docs/results.md, whose table is replaced by a summary of this run")
    arguments.add_argument("--ours", help=argparse.SUPPRESS)
    arguments.add_argument("--blend", help=argparse.SUPPRESS)
    chosen = arguments.parse_args()
    if chosen.quick:
        chosen.sizes, chosen.workers, chosen.rounds, chosen.steps = [1, 10], [2], 2, 6
    runs = Runs(chosen)
    if chosen.source:
        steps = set()
        for source in chosen.source:
            with open(source, encoding="utf-8") as file:
                kept = json.load(file)
            # Measurements in later files replace the same ones in earlier files.
            again = {measured(r) for r in kept["runs"] if "failed" not in r}
            runs.results = [r for r in runs.results if measured(r) not in again] + kept["runs"]
            where = kept["machine"]
            steps.add(kept["steps"])
        chosen.steps = span(steps)
        chosen.sizes, chosen.workers = (sorted({r[key] for r in runs.results}) for key in ("megabytes", "workers"))
        rounds = {1 + max(r["round"] for r in runs.results if measured(r) == one) for one in map(measured, runs.results)}
        chosen.rounds = span(rounds)
    else:
        where = machine()
        os.makedirs(chosen.out, exist_ok=True)

        def keep():
            with open(f"{chosen.out}/compare.json", "w", encoding="utf-8") as file:
                json.dump({"machine": where, "steps": chosen.steps, "runs": runs.results}, file, indent=1)

        measure(runs, chosen, keep)
    verdicts = list(judged(runs, chosen))
    about = (f"{where}. {chosen.rounds} rounds of {chosen.steps} exchanges per worker, and up to 6 times as many for small models. In each round, all contenders run in turn.\n"
             "Times are medians. Ratios are medians of the ratios of each round (lowest–highest).")
    text = "\n".join([
        about,
        *tables(runs, chosen),
        f"\n### Targets that were missed\n\n{sum('| met |' in v for v in verdicts)} of {len(verdicts)} targets were met. The others:\n",
        "| target | size | workers | bound | measured | |",
        "|---|---|---|---|---|---|",
        *(v for v in verdicts if "| met |" not in v),
    ])
    print(text)
    if chosen.into:
        replace_part(chosen.into, "\n".join([about, *summary(runs, chosen)]))
    os.makedirs(chosen.out, exist_ok=True)
    with open(f"{chosen.out}/compare.md", "w", encoding="utf-8") as file:
        file.write(text + "\n")


if __name__ == "__main__":
    main()
