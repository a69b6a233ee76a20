"""Times the host's work for sparse gossip on one and two cores, in turns with an earlier commit. Program.cs explains the method.

    python3 benchmarks/visits/compare.py COMMIT [--rounds 25]

The table shows medians in nanoseconds. Requires git, tar and the .NET SDK.
"""
import argparse
import os
import shutil
import statistics
import subprocess
import tempfile
from pathlib import Path

ROOT, PROJECT = Path(__file__).resolve().parents[2], "benchmarks/visits"
COLUMNS = ["type", "engine", "weight copied", "weight visited", "value sent", "value received", "whole visit", "speed against one core"]
WARM_UP = 3


def build(root):
    subprocess.run(["dotnet", "build", "-c", "Release", "-v", "quiet", "-p:RunAnalyzers=false", root / PROJECT], stdout=2, check=True)
    return root / PROJECT / "bin/Release/net10.0/Dpwa.Benchmarks.dll"


def measure(engines, dtype, rounds):
    """Returns the cycles of each engine. They take turns in every cycle, because a shared machine changes its speed within seconds."""
    processes = {name: subprocess.Popen(["dotnet", program, dtype], env={**os.environ, "DOTNET_PROCESSOR_COUNT": cores},
                                        stdin=subprocess.PIPE, stdout=subprocess.PIPE, bufsize=0)
                 for name, (program, cores) in engines.items()}
    rows = {name: [] for name in engines}
    for name, process in (WARM_UP + rounds) * list(processes.items()):
        process.stdin.write(b"\n")
        rows[name].append([float(figure) for figure in process.stdout.readline().split()])
    for name, process in processes.items():
        process.stdin.close()
        if process.wait():
            raise SystemExit(f"The benchmark of '{name}' has failed.")
    return {name: cycles[WARM_UP:] for name, cycles in rows.items()}


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("commit")
    parser.add_argument("--rounds", type=int, default=25)
    options = parser.parse_args()

    with tempfile.TemporaryDirectory() as folder:
        subprocess.run(["tar", "x"], cwd=folder, input=subprocess.check_output(["git", "archive", options.commit], cwd=ROOT), check=True)
        shutil.copytree(ROOT / PROJECT, Path(folder, PROJECT), ignore=shutil.ignore_patterns("bin", "obj"), dirs_exist_ok=True)
        old, new = build(Path(folder)), build(ROOT)
        print(f"| {' | '.join(COLUMNS)} |\n{'|---' * len(COLUMNS)}|")
        for dtype in "bfloat16", "float32":
            rows = measure({options.commit: (old, "1"), "one core": (new, "1"), "two cores": (new, "2")}, dtype, options.rounds)
            for name, cycles in rows.items():
                speeds = [one[-1] / cycle[-1] for one, cycle in zip(rows["one core"], cycles)]
                print(f"| {dtype} | {name} | {' | '.join(f'{statistics.median(column):.3g}' for column in [*zip(*cycles), speeds])} |")


if __name__ == "__main__":
    main()
