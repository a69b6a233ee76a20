"""Makes a process a worker of an invited run without a launcher, as a notebook's kernel must become one.

``dpwa run`` takes the place, waits for the other machines and keeps their addresses, so it runs in the background here too. Its program
is only a stand-in, which hands its variables to this process and lives as long as this does.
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

from .__main__ import PROGRAM
from ._native.engine import PIECE_MS, ConfigurationError

STAND_IN = os.path.join(os.path.dirname(os.path.abspath(__file__)), "_stand_in.py")

_launcher: _Launcher | None = None


def enter(token: str | None, invite: int | None, address: str | None, wait: float) -> None:
    """Sets the variables of a worker. After an interruption, another call continues to wait."""
    global _launcher
    if token is not None and invite is not None:
        raise TypeError("Pass either a token or invite.")
    options = ["--join"] if invite is None else ["--invite", "--workers", str(invite)]
    options += ["--address", address] if address else []
    if _launcher and (_launcher.request != (token, options) or _launcher.has_ended):
        _launcher.stop()
        _launcher = None
    _launcher = _launcher or _Launcher(token, options, wait)
    os.environ.update(_launcher.await_place())


def report(is_complete: bool) -> None:
    """Tells ``dpwa run`` whether the run is over. Otherwise, a kernel that restarts gets the same place again."""
    if _launcher:
        _launcher.tell(b"1" if is_complete else b"0")


@atexit.register
def _leave_lobby() -> None:
    """Until there is a stand-in, nothing else tells ``dpwa run`` that the kernel has ended."""
    if _launcher and not _launcher.has_place:
        _launcher.stop()


class _Launcher:
    def __init__(self, token: str | None, options: list[str], wait: float) -> None:
        self.request = token, options
        self._server, self._secret = socket.create_server(("127.0.0.1", 0)), secrets.token_hex()
        self._stand_in: socket.socket | None = None
        self._variables: dict[str, str] = {}
        self._lines: queue.SimpleQueue[str] = queue.SimpleQueue()
        self._invitation = ""

        # Other users can see arguments, but not variables. In a session of its own, it does not get the kernel's interrupts.
        variables = {**os.environ, "DPWA_TOKEN": token or "", "DPWA_KERNEL": f"{self._server.getsockname()[1]} {self._secret}"}
        command = [PROGRAM, "run", "--json", "--no-pin", "--wait", str(wait), *options, "--", sys.executable, "-I", STAND_IN]
        self._process = subprocess.Popen(command, env=variables, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE,
                                         stderr=subprocess.STDOUT, encoding="utf-8", start_new_session=True)
        self._reader = threading.Thread(target=self._read, name="dpwa-launcher", daemon=True)
        self._reader.start()

    @property
    def has_ended(self) -> bool:
        return not self._reader.is_alive()

    @property
    def has_place(self) -> bool:
        return bool(self._variables)

    def await_place(self) -> dict[str, str]:
        """Prints the news until the stand-in has started, and returns its variables."""
        print(self._invitation, end="", flush=True)
        errors: list[str] = []
        while not self.has_place:
            has_ended = self.has_ended
            if select.select([self._server], [], [], PIECE_MS / 1000)[0]:
                self._accept()
            while not self._lines.empty():
                self._show(self._lines.get(), errors)
            if has_ended:
                raise ConfigurationError("\n".join(errors) or "dpwa run has ended before this worker had its place.")
        return self._variables

    def tell(self, state: bytes) -> None:
        if self._stand_in:
            with contextlib.suppress(OSError):
                self._stand_in.sendall(state)

    def stop(self) -> None:
        self._server.close()
        if self._stand_in:
            # The processes of a DataLoader have inherited the socket, so closing it is not enough.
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
            self._invitation = (f'Run this in each other notebook:\n\n  dpwa.init("{event["token"]}")\n\n'
                                "A script joins with: dpwa run --join TOKEN -- python train.py\n"
                                "The token contains the key of the run, so clear this output before you share the notebook.\n")
            print(self._invitation, end="", flush=True)
        for text in [event["text"]] if "text" in event else event.get("notes", ()):
            print(text, flush=True)
