"""Compares the speed of exchanges with the original dpwa library, using two PyTorch workers, a 45 MB model and the same configuration.

__main__.py calls it with a clone of https://github.com/loudinthecloud/dpwa.
"""
import logging
import os
import socket
import statistics
import subprocess
import sys
import tempfile
import time

CONFIGURATION = """- nodes:
  - {{name: w1, host: 127.0.0.1, port: {}}}
  - {{name: w2, host: 127.0.0.1, port: {}}}
- fetch_probability: 1
- timeout_ms: 10000
- interpolation: constant
- divergence_threshold: 0
- constant: {{value: 0.5}}
- clock: 0
- loss: 0
"""
# With this method, Dpwa waits for exchanges, like the original.
CONTENDERS = {"original": "", "Dpwa, TCP": "- method: dpwa\n- transport: tcp\n", "Dpwa, shared memory": "- method: dpwa\n- transport: shared_memory\n"}
WARM_UP, SECONDS = 2, 10


def work(name, configuration):
    """One worker. Prints for each exchange, without and with training: duration, waiting in the two calls, and CPU time, all in ms."""
    import torch
    import yaml
    load = yaml.load
    yaml.load = lambda file, Loader=yaml.SafeLoader: load(file, Loader)     # the original passes no Loader
    from dpwa.adapters.pytorch import DpwaPyTorchAdapter

    torch.set_num_threads(1)
    torch.manual_seed(1)        # every worker starts from the same weights
    net = torch.nn.Sequential(*(torch.nn.Linear(1060, 1060) for _ in range(10)))
    worker = DpwaPyTorchAdapter(net, name, configuration)
    for training in (0, 0.2):
        print("ready", flush=True)
        sys.stdin.readline()
        begin, exchanges = time.perf_counter(), None
        while (now := time.perf_counter()) < begin + WARM_UP + SECONDS:
            if exchanges is None and now >= begin + WARM_UP:
                start, cpu, waited, exchanges = now, time.process_time(), 0, 0
            worker.update_send(1.0)
            sent = time.perf_counter()
            time.sleep(training)
            trained = time.perf_counter()
            result = worker.update_wait(1.0)
            if exchanges is not None:
                waited += sent - now + time.perf_counter() - trained
                # Dpwa skips an exchange if the peer has nothing new. The original does not return a result.
                exchanges += result is None or result.outcome == "averaged"
        print(*(1000 * seconds / exchanges for seconds in (now - start, waited, time.process_time() - cpu)), flush=True)
    logging.disable()   # the original logs errors after the other worker has exited
    sys.stdin.readline()
    os._exit(0)     # the original's threads never end


def race(contender, original):
    """Runs two workers. Returns their mean figures without training, and those with it."""
    sockets = [socket.create_server(("127.0.0.1", 0)) for _ in range(2)]
    ports = [server.getsockname()[1] for server in sockets]
    for server in sockets:
        server.close()
    environment = dict(os.environ, PYTHONWARNINGS="ignore")
    if contender == "original":
        environment["PYTHONPATH"] = original
    with tempfile.NamedTemporaryFile("w", suffix=".yaml") as file:
        file.write(CONFIGURATION.format(*ports) + CONTENDERS[contender])
        file.flush()
        workers = [subprocess.Popen([sys.executable, __file__, name, file.name], env=environment, text=True,
                                    stdin=subprocess.PIPE, stdout=subprocess.PIPE) for name in ("w1", "w2")]
        results = []
        for _ in range(2):
            for worker in workers:
                if worker.stdout.readline() != "ready\n":
                    sys.exit(f"{contender}: a worker failed. See its error above.")
            for worker in workers:
                print(file=worker.stdin, flush=True)
            figures = [[float(figure) for figure in worker.stdout.readline().split()] for worker in workers]
            results.append([statistics.mean(pair) for pair in zip(*figures)])
        for worker in workers:
            worker.communicate("\n")
    return results


def compare(directory, repeats):
    if not os.path.isdir(os.path.join(directory, "dpwa")):
        sys.exit(f"{directory} has no package dpwa. Pass a clone of https://github.com/loudinthecloud/dpwa.")
    results = {contender: [] for contender in CONTENDERS}
    for _ in range(repeats):
        for contender, rounds in results.items():
            rounds.append(race(contender, os.path.abspath(directory)))
    print("| | exchange without training, ms | its CPU time, ms | time blocked per 200 ms step, ms |\n|---|---|---|---|")
    for contender, rounds in results.items():
        figures = [(without[0], without[2], with_training[1]) for without, with_training in rounds]
        cells = (f"{statistics.median(column):.0f} ({min(column):.0f}–{max(column):.0f})" for column in zip(*figures))
        print(f"| {contender} |", " | ".join(cells), "|")


if __name__ == "__main__":
    work(*sys.argv[1:])
