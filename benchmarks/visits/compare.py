"""Times the host's work for sparse gossip on one and two cores, in turns with an earlier commit. Program.cs explains the method.

    python3 benchmarks/visits/compare.py COMMIT [--rounds 3]

The table shows medians in nanoseconds. Requires git, tar and the .NET SDK.
"""
import argparse
import collections
import os
import shutil
import statistics
import subprocess
import tempfile
from pathlib import Path

ROOT, PROJECT = Path(__file__).resolve().parents[2], "benchmarks/visits"
COLUMNS = ["type", "engine", "plain copy of a weight", "weight visited", "value sent", "value received", "whole step, per weight visited"]


def build(root):
    subprocess.run(["dotnet", "build", "-c", "Release", "-v", "quiet", "-p:RunAnalyzers=false", root / PROJECT], stdout=2, check=True)
    return root / PROJECT / "bin/Release/net10.0/Dpwa.Benchmarks.dll"


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("commit")
    parser.add_argument("--rounds", type=int, default=3)
    options = parser.parse_args()

    rows = collections.defaultdict(list)
    with tempfile.TemporaryDirectory() as folder:
        subprocess.run(["tar", "x"], cwd=folder, input=subprocess.check_output(["git", "archive", options.commit], cwd=ROOT), check=True)
        shutil.copytree(ROOT / PROJECT, Path(folder, PROJECT), ignore=shutil.ignore_patterns("bin", "obj"), dirs_exist_ok=True)
        old, new = build(Path(folder)), build(ROOT)
        for name, program, cores in options.rounds * [(options.commit, old, "1"), ("one core", new, "1"), ("two cores", new, "2")]:
            output = subprocess.check_output(["dotnet", program], env={**os.environ, "DOTNET_PROCESSOR_COUNT": cores}, text=True)
            for dtype, *figures in map(str.split, output.splitlines()):
                rows[dtype.lower(), name].append(map(float, figures))

    print(f"| {' | '.join(COLUMNS)} |\n{'|---' * len(COLUMNS)}|")
    for (dtype, name), runs in sorted(rows.items(), key=lambda row: row[0][0]):
        print(f"| {dtype} | {name} | {' | '.join(f'{statistics.median(column):.3g}' for column in zip(*runs))} |")


if __name__ == "__main__":
    main()
