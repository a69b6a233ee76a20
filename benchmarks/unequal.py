#!/usr/bin/env python3
"""Measures how much a straggler prolongs a run of three workers, with examples/GettingStarted and an equivalent Python program.

Steps are paced by sleeping. The first run has equal workers, and in the second, one worker is five times slower. With perfect load
balancing, the second run takes 1.36 times as long. Requires the .NET SDK, PyTorch and the package dpwa.

    python3 benchmarks/unequal.py
"""
import re
import shutil
import subprocess
import sys
import tempfile
import time
from pathlib import Path

ROOT = Path(__file__).resolve().parent.parent
STEPS, PAUSE = 300, 0.05


def build():
    """Builds the .NET quick start with a pause in each step, and returns its command."""
    project = ROOT / "artifacts" / "unequal"
    shutil.copytree(ROOT / "examples" / "GettingStarted", project, ignore=shutil.ignore_patterns("bin", "obj"), dirs_exist_ok=True)
    program = (project / "Program.cs").read_text().replace("steps: 3000", f"steps: {STEPS}")
    pause = f'Thread.Sleep({round(1000 * PAUSE)} * (dpwa.Shard.Rank == 2 ? int.Parse(args[0]) : 1));\n    Console.WriteLine("step");'
    program = program.replace("optimizer.step();", f"optimizer.step();\n    {pause}")
    (project / "Program.cs").write_text(program + 'Console.WriteLine($"model {net.parameters().First().sum().item<float>():R}");\n')
    subprocess.run(["dotnet", "build", "-c", "Release", "-v", "quiet", "-p:RunAnalyzers=false", project], check=True, stdout=sys.stderr)
    return ["dotnet", project / "bin" / "Release" / "net10.0" / "GettingStarted.dll"]


def work(slowdown):
    import torch
    from dpwa.adapters.pytorch import DpwaPyTorchAdapter

    torch.manual_seed(1)
    net = torch.nn.Sequential(torch.nn.Linear(200, 64), torch.nn.ReLU(), torch.nn.Linear(64, 2))
    optimizer, points = torch.optim.SGD(net.parameters(), 0.1), torch.randn(60000, 200)
    with DpwaPyTorchAdapter(net, optimizer=optimizer) as dpwa:
        for batch in dpwa.batches(60000, 4, steps=STEPS):
            optimizer.zero_grad()
            torch.nn.functional.cross_entropy(net(points[batch]), points[batch].sum(1).gt(0).long()).backward()
            optimizer.step()
            time.sleep(PAUSE * (slowdown if dpwa.rank == 2 else 1))
            print("step", flush=True)
            dpwa.step()
        dpwa.final_merge()
    print("model", net[0].weight.sum().item())


def measure(command, slowdown):
    """Returns the times of each worker's steps, and the number of different final models."""
    steps, models = {}, set()
    with tempfile.TemporaryDirectory() as folder, subprocess.Popen(
            [sys.executable, "-m", "dpwa", "run", "--workers", "3", "--", *command, str(slowdown)], cwd=folder, stdout=subprocess.PIPE,
            text=True) as run:
        for line in run.stdout:
            if found := re.match(r"(w\d) +\| (step|model .*)$", line):
                if found[2] == "step":
                    steps.setdefault(found[1], []).append(time.monotonic())
                else:
                    models.add(found[2])
    return [steps[name] for name in sorted(steps)], len(models)


def duration(steps):
    return max(times[-1] for times in steps) - min(times[0] for times in steps)


if __name__ == "__main__":
    if len(sys.argv) > 1:
        sys.exit(work(int(sys.argv[1])))
    print("| | equal workers | one five times slower | ratio | steps per worker | spread of finish times | distinct final models |")
    print("|---" * 7 + "|")
    for language, command in (("C#", build()), ("Python", [sys.executable, Path(__file__).resolve()])):
        (equal, _), (unequal, models) = measure(command, 1), measure(command, 5)
        ends = [times[-1] for times in unequal]
        print(f"| {language} | {duration(equal):.1f} s | {duration(unequal):.1f} s | {duration(unequal) / duration(equal):.2f} | "
              f"{', '.join(str(len(times)) for times in unequal)} | {max(ends) - min(ends):.2f} s | {models} |", flush=True)
