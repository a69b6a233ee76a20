"""Lets a process that has no launcher, such as a notebook kernel, start or join an invited run.

``dpwa run`` already knows how to obtain a rank, wait for the other machines and store their addresses, so this module
starts it in the background. The program that it launches is a stand-in (``stand_in.py``), which passes its environment
variables to this process and stays alive for as long as this process does.
"""
from __future__ import annotations

import atexit
import contextlib
import json
import os
import queue
import secrets
import select
import socket
import subprocess
import sys
import threading

from .._native import PROGRAM
from .._native.engine import PIECE_MS, ConfigurationError

STAND_IN = os.path.join(os.path.dirname(os.path.abspath(__file__)), "stand_in.py")

_launcher: _Launcher | None = None


def enter(token: str | None, invite: int | None, address: str | None, wait: float) -> None:
    """Joins the run and sets this worker's environment variables. If the wait is interrupted, the next call resumes it."""
    global _launcher
    if token is not None and invite is not None:
        raise TypeError("Pass either token or invite to dpwa.init(), not both.")
    options = ["--join"] if invite is None else ["--invite", "--workers", str(invite)]
    options += ["--address", address] if address else []
    if _launcher and (_launcher.request != (token, options) or _launcher.has_ended):
        _launcher.stop()
        _launcher = None
    _launcher = _launcher or _Launcher(token, options, wait)
    os.environ.update(_launcher.await_variables())


def report(is_complete: bool) -> None:
    """Tells ``dpwa run`` whether the run is complete. If it is not, a restarted kernel gets the same rank again."""
    if _launcher:
        _launcher.tell(b"1" if is_complete else b"0")


@atexit.register
def _stop_launcher() -> None:
    """Stops ``dpwa run`` and waits for it. It writes its state as it exits, which must not happen after this process is gone."""
    if _launcher and _launcher.parent == os.getpid():  # a forked child must leave its parent's launcher running
        _launcher.stop()


class _Launcher:
    def __init__(self, token: str | None, options: list[str], wait: float) -> None:
        self.request, self.parent = (token, options), os.getpid()
        self._server, self._secret = socket.create_server(("127.0.0.1", 0)), secrets.token_hex()
        self._stand_in: socket.socket | None = None
        self._variables: dict[str, str] = {}
        self._lines: queue.SimpleQueue[str] = queue.SimpleQueue()
        self._invitation = ""

        # Secrets go into the environment because other users can read command lines. A new session keeps the kernel's
        # interrupts from reaching the launcher.
        variables = {**os.environ, "DPWA_TOKEN": token or "", "DPWA_KERNEL": f"{self._server.getsockname()[1]} {self._secret}",
                     "DPWA_REQUIRE_JOIN": "0"}
        command = [PROGRAM, "run", "--json", "--no-pin", "--wait", str(wait), *options, "--", sys.executable, "-I", STAND_IN]
        self._process = subprocess.Popen(command, env=variables, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE,
                                         stderr=subprocess.STDOUT, encoding="utf-8", start_new_session=True)
        self._reader = threading.Thread(target=self._read, name="dpwa-launcher", daemon=True)
        self._reader.start()

    @property
    def has_ended(self) -> bool:
        return not self._reader.is_alive()

    @property
    def has_joined(self) -> bool:
        return bool(self._variables)

    def await_variables(self) -> dict[str, str]:
        """Prints the launcher's messages until the stand-in has started, and returns the stand-in's environment variables."""
        print(self._invitation, end="", flush=True)
        errors: list[str] = []
        while not self.has_joined:
            has_ended = self.has_ended
            if select.select([self._server], [], [], PIECE_MS / 1000)[0]:
                self._accept()
            while not self._lines.empty():
                self._show(self._lines.get(), errors)
            if has_ended:
                raise ConfigurationError("\n".join(errors) or "dpwa run exited before this worker had joined the run.")
        return self._variables

    def tell(self, state: bytes) -> None:
        if self._stand_in:
            with contextlib.suppress(OSError):
                self._stand_in.sendall(state)

    def stop(self) -> None:
        self._server.close()
        if self._stand_in:
            # DataLoader worker processes inherit the socket, so closing our descriptor is not enough.
            with self._stand_in, contextlib.suppress(OSError):
                self._stand_in.shutdown(socket.SHUT_RDWR)
        else:
            self._process.terminate()
        self._process.wait()

    def _read(self) -> None:
        for line in self._process.stdout or ():
            self._lines.put(line.rstrip())

    def _accept(self) -> None:
        connection = self._server.accept()[0]
        connection.settimeout(10)
        with contextlib.suppress(OSError, ValueError, TypeError), connection.makefile(encoding="utf-8") as file:
            secret, variables = json.loads(file.readline(65536))
            if secrets.compare_digest(secret, self._secret):
                self._stand_in, self._variables = connection, variables
                return
        connection.close()

    def _show(self, line: str, errors: list[str]) -> None:
        if not line.startswith("{"):
            errors.append(line)
            return
        event = json.loads(line)
        if "token" in event:
            self._invitation = (f'Run this in each of the other notebooks:\n\n  dpwa.init("{event["token"]}")\n\n'
                                "To join from a script, run: dpwa run --join TOKEN -- python train.py\n"
                                "The token contains the run's secret key, so clear this output before you share the notebook.\n")
            print(self._invitation, end="", flush=True)
        for text in [event["text"]] if "text" in event else event.get("notes", ()):
            print(text, flush=True)
