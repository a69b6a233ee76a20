"""Waits for conditions and for threads."""

import os
import time
from concurrent.futures import ThreadPoolExecutor

#: the seconds after which a wait counts as a hang
TIMEOUT = int(os.environ.get("DPWA_TEST_TIMEOUT", 300))


def until(condition, every=0.01):
    """Calls a function every so many seconds, and returns its first true result."""
    deadline = time.monotonic() + TIMEOUT
    while not (result := condition()):
        assert time.monotonic() < deadline, "the condition was never true"
        time.sleep(every)
    return result


def together(*calls):
    """Calls each function in a thread of its own, and returns their results."""
    with ThreadPoolExecutor(len(calls)) as threads:
        return list(threads.map(lambda call: call(), calls))
