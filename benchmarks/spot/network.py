"""An internet of network namespaces, with the kernel's NAT and Debian's tinyproxy and microsocks.

It needs root, iproute2 and nftables.
"""

from __future__ import annotations

import itertools
import os
import signal
import subprocess
from pathlib import Path

RELAY = "203.0.113.1"
PROXY = "203.0.113.2"
PROXIES = {
    "tinyproxy": {"HTTPS_PROXY": f"http://{PROXY}:8888"},
    "microsocks": {"ALL_PROXY": f"socks5h://spot:secret@{PROXY}:1080"},
}


def ip(*lines: str) -> None:
    for line in lines:
        subprocess.run(["ip", *line.split()], check=True)


def limit(namespace: str, device: str, mbit: float) -> None:
    ip(
        f"netns exec {namespace} tc qdisc add dev {device} root tbf rate {mbit}mbit burst 32000 "
        "latency 300ms"
    )


class Internet:
    """A switch with the relay's server, a server with both proxies, and machines behind routers."""

    def __init__(self, folder: Path) -> None:
        self._prefix = f"dpwa-spot-{os.getpid()}-"
        self._numbers = itertools.count(11)
        self._namespaces = []
        self._switch = self._add_namespace("switch")
        ip(
            f"-n {self._switch} link add switch type bridge",
            f"-n {self._switch} link set switch up",
        )
        self.server = self._add_public("relay", RELAY)
        self._folder = folder

    def start_proxies(self) -> None:
        proxies = self._add_public("proxy", PROXY)
        folder = self._folder
        (folder / "tinyproxy.conf").write_text(
            "Port 8888\nMaxClients 1000\nTimeout 600\nLogLevel Critical\n"
        )
        self.start(
            proxies, ["tinyproxy", "-d", "-c", "tinyproxy.conf"], folder, folder / "tinyproxy.log"
        )
        self.start(
            proxies, ["microsocks", "-u", "spot", "-P", "secret"], folder, folder / "microsocks.log"
        )

    def add_machine(
        self, proxy: dict[str, str] | None = None, rates: tuple[float, float] | None = None
    ) -> str:
        """Returns a new machine behind a router of its own.

        With a proxy, the router lets it reach nothing else.

        `rates` are its upload and its download in Mbit/s.
        """
        number = next(self._numbers)
        router = self._add_public(f"r{number}", f"203.0.113.{number}")
        machine = self._add_namespace(f"m{number}")
        ip(
            f"-n {router} link add lan type veth peer name eth0 netns {machine}",
            f"-n {router} address add 192.168.1.1/24 dev lan",
            f"-n {router} link set lan up",
            f"-n {machine} address add 192.168.1.{number}/24 dev eth0",
            f"-n {machine} link set eth0 up",
            f"-n {machine} route add default via 192.168.1.1",
            f"netns exec {router} sysctl -qw net.ipv4.ip_forward=1",
        )
        only_proxy = f"iifname lan ip daddr != {PROXY} drop;" if proxy else ""
        rules = (
            "table ip spot {\n"
            "chain nat { type nat hook postrouting priority 100; oifname eth0 masquerade; }\n"
            f"chain out {{ type filter hook forward priority 0; {only_proxy} }}\n"
            "}\n"
        )
        subprocess.run(
            ["ip", "netns", "exec", router, "nft", "-f", "-"], input=rules, text=True, check=True
        )
        for device, rate in zip(("eth0", "lan"), rates or ()):
            limit(router, device, rate)
        return machine

    def add_server(self, upload: float) -> tuple[str, str]:
        """Returns a new machine that accepts connections, and its address.

        `upload` is in Mbit/s.
        """
        number = next(self._numbers)
        address = f"203.0.113.{number}"
        server = self._add_public(f"s{number}", address)
        limit(server, "eth0", upload)
        return server, address

    def start(
        self,
        namespace: str,
        command: list[str],
        folder: Path,
        log: Path,
        variables: dict[str, str] | None = None,
    ) -> subprocess.Popen:
        # With process IDs of their own, machines cannot share memory.
        unshare = ["unshare", "--pid", "--fork", "--mount-proc", "--kill-child"]
        with open(log, "a") as output:
            return subprocess.Popen(
                ["ip", "netns", "exec", namespace, *unshare, *command],
                cwd=folder,
                env={**os.environ, **(variables or {})},
                stdout=output,
                stderr=output,
            )

    def processes(self, namespace: str) -> list[int]:
        listing = subprocess.run(
            ["ip", "netns", "pids", namespace], capture_output=True, check=True
        )
        return [int(word) for word in listing.stdout.split()]

    def kill(self, namespace: str) -> None:
        for process in self.processes(namespace):
            try:
                os.kill(process, signal.SIGKILL)
            except ProcessLookupError:
                pass

    def take_away(self, machine: str) -> None:
        """Switches a machine off.

        Its link goes first, so that nobody sees its connections close.
        """
        self.connect(machine, is_on=False)
        self.kill(machine)

    def connect(self, machine: str, is_on: bool) -> None:
        """Connects or disconnects the router of a machine, whose processes keep running."""
        router = machine.removeprefix(self._prefix).replace("m", "r")
        ip(f"-n {self._switch} link set {router} {'up' if is_on else 'down'}")

    def switch(self, is_on: bool) -> None:
        ip(f"-n {self._switch} link set switch {'up' if is_on else 'down'}")

    def close(self) -> None:
        for namespace in self._namespaces:
            self.kill(namespace)
            ip(f"netns delete {namespace}")

    def _add_namespace(self, name: str) -> str:
        ip(f"netns add {self._prefix}{name}", f"-n {self._prefix}{name} link set lo up")
        self._namespaces.append(self._prefix + name)
        return self._prefix + name

    def _add_public(self, name: str, address: str) -> str:
        namespace = self._add_namespace(name)
        ip(
            f"-n {self._switch} link add {name} type veth peer name eth0 netns {namespace}",
            f"-n {self._switch} link set {name} master switch up",
            f"-n {namespace} address add {address}/24 dev eth0",
            f"-n {namespace} link set eth0 up",
        )
        return namespace
