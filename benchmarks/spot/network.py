"""An internet of network namespaces, with the kernel's NAT and Debian's tinyproxy and microsocks. It needs root, iproute2 and nftables."""
import itertools
import os
import signal
import subprocess

RELAY, PROXY = "203.0.113.1", "203.0.113.2"
PROXIES = {"tinyproxy": {"HTTPS_PROXY": f"http://{PROXY}:8888"}, "microsocks": {"ALL_PROXY": f"socks5h://spot:secret@{PROXY}:1080"}}


def ip(*lines):
    for line in lines:
        subprocess.run(["ip", *line.split()], check=True)


def limit(namespace, device, mbit):
    ip(f"netns exec {namespace} tc qdisc add dev {device} root tbf rate {mbit}mbit burst 32000 latency 300ms")


class Internet:
    """A switch with the server of the relay, a server with both proxies, and machines behind routers."""

    def __init__(self, folder):
        self._prefix, self._numbers, self._namespaces = f"dpwa-spot-{os.getpid()}-", itertools.count(11), []
        self._switch = self._add_namespace("switch")
        ip(f"-n {self._switch} link add switch type bridge", f"-n {self._switch} link set switch up")
        self.server, self._folder = self._add_public("relay", RELAY), folder

    def start_proxies(self):
        proxies, folder = self._add_public("proxy", PROXY), self._folder
        (folder / "tinyproxy.conf").write_text("Port 8888\nMaxClients 1000\nTimeout 600\nLogLevel Critical\n")
        self.start(proxies, ["tinyproxy", "-d", "-c", "tinyproxy.conf"], folder, folder / "tinyproxy.log")
        self.start(proxies, ["microsocks", "-u", "spot", "-P", "secret"], folder, folder / "microsocks.log")

    def add_machine(self, proxy=None, rates=None):
        """Returns a new machine behind a router of its own. With a proxy, the router lets it reach nothing else.

        `rates` are its upload and its download in Mbit/s.
        """
        number = next(self._numbers)
        router, machine = self._add_public(f"r{number}", f"203.0.113.{number}"), self._add_namespace(f"m{number}")
        ip(f"-n {router} link add lan type veth peer name eth0 netns {machine}", f"-n {router} address add 192.168.1.1/24 dev lan",
           f"-n {router} link set lan up", f"-n {machine} address add 192.168.1.{number}/24 dev eth0", f"-n {machine} link set eth0 up",
           f"-n {machine} route add default via 192.168.1.1", f"netns exec {router} sysctl -qw net.ipv4.ip_forward=1")
        rules = ("table ip spot {\nchain nat { type nat hook postrouting priority 100; oifname eth0 masquerade; }\n"
                 f"chain out {{ type filter hook forward priority 0; {f'iifname lan ip daddr != {PROXY} drop;' if proxy else ''} }}\n}}\n")
        subprocess.run(["ip", "netns", "exec", router, "nft", "-f", "-"], input=rules, text=True, check=True)
        for device, rate in zip(("eth0", "lan"), rates or ()):
            limit(router, device, rate)
        return machine

    def add_server(self, upload):
        """Returns a new machine that accepts connections, and its address. `upload` is in Mbit/s."""
        number = next(self._numbers)
        server = self._add_public(f"s{number}", address := f"203.0.113.{number}")
        limit(server, "eth0", upload)
        return server, address

    def start(self, namespace, command, folder, log, variables=None):
        # With process IDs of their own, machines cannot share memory.
        own = ["ip", "netns", "exec", namespace, "unshare", "--pid", "--fork", "--mount-proc", "--kill-child"]
        with open(log, "a") as output:
            return subprocess.Popen([*own, *command], cwd=folder, env={**os.environ, **(variables or {})}, stdout=output, stderr=output)

    def processes(self, namespace):
        return [int(word) for word in subprocess.run(["ip", "netns", "pids", namespace], capture_output=True, check=True).stdout.split()]

    def kill(self, namespace):
        for process in self.processes(namespace):
            try:
                os.kill(process, signal.SIGKILL)
            except ProcessLookupError:
                pass

    def take_away(self, machine):
        """Switches a machine off. Its link goes first, so that nobody sees its connections close."""
        self.connect(machine, is_on=False)
        self.kill(machine)

    def connect(self, machine, is_on):
        """Connects or disconnects the router of a machine, whose processes keep running."""
        router = machine.removeprefix(self._prefix).replace("m", "r")
        ip(f"-n {self._switch} link set {router} {'up' if is_on else 'down'}")

    def switch(self, is_on):
        ip(f"-n {self._switch} link set switch {'up' if is_on else 'down'}")

    def close(self):
        for namespace in self._namespaces:
            self.kill(namespace)
            ip(f"netns delete {namespace}")

    def _add_namespace(self, name):
        ip(f"netns add {self._prefix}{name}", f"-n {self._prefix}{name} link set lo up")
        self._namespaces.append(self._prefix + name)
        return self._prefix + name

    def _add_public(self, name, address):
        namespace = self._add_namespace(name)
        ip(f"-n {self._switch} link add {name} type veth peer name eth0 netns {namespace}",
           f"-n {self._switch} link set {name} master switch up", f"-n {namespace} address add {address}/24 dev eth0",
           f"-n {namespace} link set eth0 up")
        return namespace
