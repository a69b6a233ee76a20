"""Times sparse gossip with native libraries of the Python package, such as those of two installations.

    python3 benchmarks/visits/libraries.py OLD/dpwa/libdpwa-v3.so NEW/dpwa/libdpwa-v3.so NEW/dpwa/libdpwa.so [--rounds 15]

Two simulated workers with 8 Mi float32 weights visit their blocks, and apply each other's messages. Virtual time gives every library
the same work. The table shows medians of the CPU time outside the training steps. Requires NumPy and dpwa with the libraries' ABI.
"""
import argparse
import contextlib
import os
import statistics
import time
from concurrent.futures import ProcessPoolExecutor

import numpy

import dpwa

WEIGHTS, STEPS = 8 << 20, 64


def measure(library):
    """Returns the engine's CPU seconds in the second half of a training, and the bytes that the workers have sent."""
    os.environ["DPWA_LIBRARY"] = library
    random = numpy.random.default_rng(0)
    updates, steps = 0.001 * random.standard_normal(2 * WEIGHTS, numpy.float32), []

    def create_worker(_):
        weights = 20 * updates[:WEIGHTS]

        def step():
            began = time.process_time()
            weights[:] += updates[random.integers(WEIGHTS):][:WEIGHTS]
            steps.append((began, time.process_time()))
            return 1
        return weights, step

    curve = dpwa.simulate(create_worker, ["sparse"], workers=2, duration=STEPS, step_time=1, bandwidth=10, points=1)["sparse"]
    return sum(began - ended for (_, ended), (began, _) in zip(steps[STEPS:], steps[STEPS + 1:])), curve.bytes_sent[-1]


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("libraries", nargs="+", type=os.path.abspath)
    parser.add_argument("--rounds", type=int, default=15)
    options = parser.parse_args()

    # A process loads only one library. They take turns, because a shared machine changes its speed within seconds.
    with contextlib.ExitStack() as stack:
        processes = [(stack.enter_context(ProcessPoolExecutor(1)), library) for library in options.libraries]
        rounds = [[process.submit(measure, library).result() for process, library in processes] for _ in range(options.rounds)]

    print("| library | sent | CPU time | against the first |\n|---|--:|--:|--:|")
    for library, results in zip(options.libraries, zip(*rounds)):
        seconds, sent = zip(*results)
        ratio = statistics.median(own / first for own, ((first, _), *_) in zip(seconds, rounds))
        print(f"| {library} | {sent[0] / 1e6:.1f} MB | {1000 * statistics.median(seconds):.0f} ms | {ratio:.2f} |")


if __name__ == "__main__":
    main()
