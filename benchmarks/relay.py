"""Measures the memory and the CPU time of `dpwa relay --keep` while it forwards, follows, saves and gives out a large bfloat16 model.

    python3 benchmarks/relay.py [--millions 300] [--steps 60] [--seconds 2]

Two workers announce addresses that lead nowhere, so all their traffic passes through the relay. Each step adds noise to 1/16 of the
weights. It exits with 1 if the relay's peak exceeds 1.5 copies of the model, or the pulled weights are not the saver's. Requires Linux
and the packages dpwa, torch and safetensors.
"""
import argparse
import contextlib
import os
import re
import socket
import subprocess
import sys
import tempfile
import time
import zlib
from pathlib import Path

import torch
from safetensors.torch import load_file

import dpwa

DPWA, ROWS, COLUMNS, PARTS = [sys.executable, "-m", "dpwa"], 1024, 4096, 16

parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
parser.add_argument("--millions", type=float, default=300, help="the number of weights")
parser.add_argument("--steps", type=int, default=60, help="the steps of each worker")
parser.add_argument("--seconds", type=float, default=2, help="the duration of a step")
options = parser.parse_args()
layers = round(1e6 * options.millions / ROWS / COLUMNS)


def checksums(tensors):
    return str({name: zlib.crc32(tensors[name].view(torch.uint8).numpy()) for name in sorted(tensors)})


def train():
    dpwa.init()
    layer = 0.02 * torch.randn(ROWS, COLUMNS).bfloat16()
    net = torch.nn.ParameterList(layer.clone() for _ in range(layers))
    optimizer = torch.optim.SGD(net.parameters())
    training, noise = dpwa.Training(net, optimizer, options.steps), 1e-3 * torch.randn(2 * ROWS, COLUMNS).bfloat16()
    while not training.done:
        began = time.monotonic()
        for weights in list(net)[training.steps_taken % PARTS::PARTS]:
            weights.data.add_(noise[torch.randint(ROWS, ()):][:ROWS])
        optimizer.step()
        time.sleep(max(0, began + options.seconds - time.monotonic()))
    training.finish().save("checksums", lambda path: Path(path).write_text(checksums(net.state_dict())))


def measure(stack):
    folder = Path(stack.enter_context(tempfile.TemporaryDirectory()))
    with socket.create_server(("", 0)) as free:
        token = subprocess.check_output([*DPWA, "token", "--workers", "2", f"127.0.0.1:{free.getsockname()[1]}"], text=True).strip()

    def start(*arguments):
        process = subprocess.Popen([*DPWA, *arguments], cwd=folder, env={**os.environ, "XDG_DATA_HOME": str(folder)})
        stack.callback(process.wait)
        stack.callback(process.terminate)
        return process

    began, relay = time.monotonic(), start("relay", token, "--keep", "kept", "--save-every", "30")
    program = [sys.executable, __file__, *sys.argv[1:]]
    workers = start("run", "--join", token, "--local", "2", "--address", "192.0.2.1", "--method", "sparse", "--", *program)
    if workers.wait() or start("pull", token, "model.safetensors").wait():
        sys.exit("A command has failed.")
    seconds, size = time.monotonic() - began, 2 * layers * ROWS * COLUMNS
    peak = 1024 * int(re.search(r"VmHWM:\s+(\d+)", Path(f"/proc/{relay.pid}/status").read_text())[1])
    cpu = sum(map(int, Path(f"/proc/{relay.pid}/stat").read_text().split()[13:15])) / os.sysconf("SC_CLK_TCK")
    is_exact = checksums(load_file(folder / "model.safetensors")) == (folder / "checksums").read_text()
    print(f"The model has {size / 1e6:.0f} MB. The relay's peak is {peak / 1e6:.0f} MB, or {peak / size:.2f} copies. It has taken "
          f"{cpu:.0f} CPU-seconds in {seconds:.0f} s. The pulled weights {'equal' if is_exact else 'DIFFER FROM'} the saver's.")
    sys.exit(peak > 1.5 * size or not is_exact)


if "DPWA_NAME" in os.environ:
    train()
else:
    with contextlib.ExitStack() as cleanup:
        measure(cleanup)
