"""The configurations of test clusters, and free ports for their workers."""

import itertools
import os
import random
import socket

# With a pull, update_wait waits for the exchange, so a test knows its result.
PULL = "method: dpwa\nconstant: {value: 0.3}\ndivergence_threshold: 0\nfetch_probability: 1\ntimeout_ms: 20000\n"

# The default method. Tests fill models with any numbers, and wait for exchanges however long they
# take.
DEFAULT = "timeout_ms: 60000\npolicies: {outlier_filter: false}\n"

# Below the ports that the system gives to connections, one of which could take a free port before
# its worker does. Each process of pytest-xdist has its own residue class, so that two tests never
# choose the same port.
_PROCESS = int(os.environ.get("PYTEST_XDIST_WORKER", "gw0")[2:])
_PROCESSES = int(os.environ.get("PYTEST_XDIST_WORKER_COUNT", 1))
# The tests on the simulated GPU run beside those on the CPU, so they have their own range.
_FIRST_PORTS = (3000, 8000) if os.environ.get("DPWA_TEST_DEVICE") == "simulated" else (10000, 20000)
PORTS = itertools.count(
    random.SystemRandom().randrange(*_FIRST_PORTS, _PROCESSES) + _PROCESS, _PROCESSES
)


def free_ports(count):
    def is_free(port):
        try:
            socket.create_server(("127.0.0.1", port)).close()
        except OSError:
            return False
        return True

    return list(itertools.islice(filter(is_free, PORTS), count))


def cluster(workers=2, settings=PULL, ports=None):
    nodes = "".join(
        f"  - {{name: w{i + 1}, host: 127.0.0.1, port: {port}}}\n"
        for i, port in enumerate(ports or free_ports(workers))
    )
    return f"workers:\n{nodes}{settings}"


def moved_home(folder):
    """Returns the variables of a worker with another home, which still needs its peers' key."""
    return {"HOME": str(folder), "DPWA_CLUSTER_KEY": bytes(range(32)).hex()}
