"""Compares what users see in a terminal of 80 columns with the screens in the folder ``screens``.

    bash tests/python.sh --terminal

With ``DPWA_UPDATE_SNAPSHOTS=1``, the tests write the screens again. A screen has the whole output
of a real run. Its numbers vary, and the lines of the frameworks depend on the machine, so only
Dpwa's own lines are compared, without their numbers.
"""

import os
import re
import shlex
import signal
import socket
import subprocess
import sys
import tempfile
import uuid
from pathlib import Path

import pytest

from tests.support.clusters import free_ports
from tests.support.paths import REPOSITORY
from tests.support.waiting import TIMEOUT, until
from tests.support.workspace import Workspace

pytestmark = pytest.mark.terminal

SCREENS = Path(__file__).with_name("screens")
EXAMPLES = REPOSITORY / "examples"
DOTNET_PROGRAM = EXAMPLES / "GettingStarted/bin/Release/net10.0/GettingStarted.dll"
COLUMNS = 80
OWN = "dpwa │ "

# Whether workers gain from each other depends on the machine. ThroughputTests has these lines.
GAIN = re.compile(r"per second of the fastest worker|so the gain over one worker is unknown")

LIGHTNING = """
import lightning as L, torch
from torch import nn
from torch.utils.data import DataLoader, TensorDataset

class Classifier(L.LightningModule):
    def __init__(self):
        super().__init__()
        self.layers = nn.Sequential(nn.Linear(2, 64), nn.ReLU(), nn.Linear(64, 2))

    def training_step(self, batch):
        return nn.functional.cross_entropy(self.layers(batch[0]), batch[1])

    def configure_optimizers(self):
        return torch.optim.AdamW(self.parameters(), lr=0.01)

torch.manual_seed(0)
points = torch.randn(8000, 2)
loader = DataLoader(TensorDataset(points, (points.prod(dim=1) > 0).long()), 32, shuffle=True)
trainer = L.Trainer(max_epochs=4, accumulate_grad_batches=2, logger=False)
trainer.fit(Classifier(), loader)
trainer.save_checkpoint("model.ckpt")
"""

YOLO = """
from ultralytics import YOLO
YOLO({model!r}).train(data={data!r}, imgsz=64, batch=8, nbs=16, epochs=4, plots=False)
"""

LOOP = """
import os, torch, dpwa
from torch import nn
from torch.utils.data import DataLoader, TensorDataset

dpwa.init()
torch.manual_seed(0)
points = torch.randn(8000, 32)
loader = DataLoader(TensorDataset(points, (points.sum(dim=1) > 0).long()), 16, shuffle=True)
width = int(os.environ.get("WIDTH", 64))
model = nn.Sequential(nn.Linear(32, width), nn.ReLU(), nn.Linear(width, 2))
optimizer = torch.optim.AdamW(model.parameters(), float(os.environ.get("RATE", 0.001)))
loader = dpwa.join(model, optimizer, loader, epochs=1)
for inputs, targets in loader:
    optimizer.zero_grad()
    loader.training.loss = loss = nn.functional.cross_entropy(model(inputs), targets)
    loss.backward()
    optimizer.step()
loader.finish().save("model.pt", lambda path: torch.save(model.state_dict(), path))
"""


def own_messages(screen):
    """Returns Dpwa's messages on a screen, each in one line, and without what varies."""
    rows = [row[len(OWN) :] for row in screen.splitlines() if row.startswith(OWN)]
    messages = "\n".join(rows).replace("\n  ", " ").splitlines()
    # How often a download reports its progress depends on its speed.
    messages = [message for message in messages if " is downloading from " not in message]
    return ["(gain)" if GAIN.search(message) else masked(message) for message in messages]


def masked(message):
    message = re.sub(r"127\.0\.0\.1:\d+", "ADDRESS", message)
    message = re.sub(r", and \d+ % again", "", message)
    message = re.sub(r" after .* of start-up", "", message)
    message = re.sub(r"(\d+ min )?[\d.]+ s\b", "T", message)
    return re.sub(r"(?<!\w)\d[\d.,]*(E-\d+)?", "N", message)


class Terminal:
    """A command in tmux."""

    def __init__(self, command, folder, variables):
        self._tmux = ["tmux", "-u", "-L", f"dpwa-{uuid.uuid4().hex}", "-f", "/dev/null"]
        self._exit_code = folder / "exit-code"
        # All processes of the command inherit this lock, so it is free once the last has exited.
        self._lock = ["flock", "--timeout", str(TIMEOUT), folder / "running.lock"]
        # Without a first line, tmux would keep each erased progress bar in its history.
        line = shlex.join(map(str, command))
        script = f"echo; {line}; echo $? > code; mv code exit-code; sleep 3600"
        size = ["-x", str(COLUMNS), "-y", "50"]
        start = [*self._tmux, "new-session", "-d", *size, *self._lock, "bash", "-c", script]
        subprocess.run(start, cwd=folder, env=variables, check=True)

    def close(self):
        """Hangs up, and waits, because a run writes to its folder while it shuts down."""
        subprocess.run([*self._tmux, "kill-server"], check=False)
        subprocess.run([*self._lock, "true"], check=True)

    def has_ended(self):
        return self._exit_code.exists()

    def exit_code(self):
        return int(self._exit_code.read_text())

    def text(self, joins_wrapped_rows=False):
        options = ["-p", "-S", "-", *(["-J"] if joins_wrapped_rows else [])]
        rows = subprocess.check_output([*self._tmux, "capture-pane", *options], text=True)
        return "\n".join(row.rstrip() for row in rows.splitlines()).strip() + "\n"


class Screens(Workspace):
    """Starts commands in terminals, and compares their screens with the snapshots."""

    def __init__(self, folder, exit_stack):
        super().__init__(folder, exit_stack)
        self.notes = self.folder / "notes"
        self.notes.mkdir()
        self.variables = {
            **os.environ,
            "LANG": "C.UTF-8",
            "NOTES": str(self.notes),
            "WORKERS": "2",
            "STEP_SECONDS": "0.03",
        }
        self.variables.pop("PYTEST_CURRENT_TEST", None)  # YOLO would write into its own package

    def script(self, source):
        path = self.folder / "train.py"
        path.write_text(f"from tests.support.programs import pace\n{source}")
        return [sys.executable, path]

    def dpwa(self, machine, *arguments, **variables):
        home = self.folder / machine
        home.mkdir()
        variables = {**self.variables, "XDG_DATA_HOME": str(home / ".data"), **variables}
        terminal = Terminal([sys.executable, "-m", "dpwa", *arguments], home, variables)
        self.exit_stack.callback(terminal.close)
        return terminal

    def start_relay(self, keeps=True):
        """Returns a function that starts a command on the machine of a worker."""
        address = f"127.0.0.1:{free_ports(1)[0]}"
        create = [sys.executable, "-m", "dpwa", "token", "--workers", "2", address]
        token = subprocess.check_output(create, text=True, stderr=subprocess.DEVNULL).strip()
        relay = self.dpwa("relay", "relay", token, *(["--keep", "runs"] if keeps else []))
        until(lambda: "listens" in relay.text(), every=0.05)

        def join(worker, command, *options, **variables):
            address = f"127.0.0.1:{free_ports(1)[0]}"
            options = ["--join", token, "--names", worker, "--address", address, *options]
            return self.dpwa(worker, "run", *options, "--", *command, **variables)

        return join

    def steps_of(self, worker):
        note = self.notes / worker
        return int(note.read_text() or 0) if note.exists() else 0

    def assert_screen(self, name, terminal, exit_code=0):
        until(terminal.has_ended)
        screen = terminal.text(joins_wrapped_rows=True).replace(str(self.folder), "/home/me")
        screen = re.sub(rf"(?<= ){re.escape(socket.gethostname())}(?=[:.])", "pc", screen)
        assert terminal.exit_code() == exit_code, screen

        snapshot = SCREENS / f"{name}.txt"
        if os.environ.get("DPWA_UPDATE_SNAPSHOTS"):
            snapshot.write_text(self.as_snapshot(screen))
        assert own_messages(screen) == own_messages(snapshot.read_text()), screen
        for row in screen.splitlines():
            if row.startswith(OWN):
                assert len(row) <= COLUMNS, screen
            else:
                assert not re.search("dpwa: |[Tt]his worker", row), (
                    "a message is not marked as ours"
                )
        return screen

    def as_snapshot(self, screen):
        """Returns a screen without the paths of this machine, wrapped as the terminal shows it."""
        screen = screen.replace(sys.prefix, "/venv")
        rows = screen.splitlines()
        wrapped = (row[at : at + COLUMNS] for row in rows for at in range(0, len(row), COLUMNS))
        return "".join(f"{row.rstrip()}\n" for row in wrapped)

    def assert_quiet(self, name, terminal):
        messages = own_messages(self.assert_screen(name, terminal))
        # With a token, one more line names this machine's workers, and one the relay's copy.
        first_lines, last_lines = (3, 5) if "token" in name else (2, 4)
        assert re.search("^Done: ", messages[first_lines])
        assert len(messages) <= first_lines + last_lines

    def assert_quiet_on_one_machine(self, name, command):
        terminal = self.dpwa("pc", "run", "--workers", "2", "--", *command)
        self.assert_quiet(name, terminal)

    def assert_quiet_with_token(self, name, command):
        join = self.start_relay()
        first, second = join("w1", command), join("w2", command)
        self.assert_quiet(f"{name}-token", first)
        self.assert_quiet(f"{name}-token-second-machine", second)


@pytest.fixture
def screens(exit_stack):
    # The screens show this folder, and tmp_path is too long for their lines.
    folder = exit_stack.enter_context(tempfile.TemporaryDirectory())
    return Screens(Path(folder), exit_stack)


def trainer_script(screens):
    return screens.script((EXAMPLES / "pytorch/trainer.py").read_text())


class TestHealthy:
    def test_trainer(self, screens):
        screens.assert_quiet_on_one_machine("trainer", trainer_script(screens))

    def test_trainer_with_a_token(self, screens):
        screens.assert_quiet_with_token("trainer", trainer_script(screens))

    def test_lightning(self, screens):
        screens.assert_quiet_on_one_machine("lightning", screens.script(LIGHTNING))

    def test_lightning_with_a_token(self, screens):
        screens.assert_quiet_with_token("lightning", screens.script(LIGHTNING))

    def test_csharp(self, screens):
        screens.assert_quiet_on_one_machine("csharp", ["dotnet", DOTNET_PROGRAM])

    def test_csharp_with_a_token(self, screens):
        screens.assert_quiet_with_token("csharp", ["dotnet", DOTNET_PROGRAM])

    def test_the_training_has_one_progress_bar(self, screens):
        terminal = screens.dpwa("pc", "run", "--workers", "2", "--", *trainer_script(screens))
        texts = []

        def shows_progress():
            texts.append(terminal.text(joins_wrapped_rows=True))
            return re.search(rf"^{OWN}[━─]+ \d+%", texts[-1], re.MULTILINE)

        until(shows_progress, every=0.05)
        until(terminal.has_ended)
        assert "%|" not in texts[-1]


def yolo_script(screens):
    from tests.support import shapes

    screens.variables.update(shapes.offline(screens.folder), STEP_SECONDS="0.2")
    model, data = shapes.write_task(screens.folder, "detect", 160, 16, True)
    return screens.script(YOLO.format(model=str(model), data=str(data)))


@pytest.mark.trainers
class TestYolo:
    def test_yolo(self, screens):
        screens.assert_quiet_on_one_machine("yolo", yolo_script(screens))

    def test_yolo_with_a_token(self, screens):
        screens.assert_quiet_with_token("yolo", yolo_script(screens))


class TestTroubled:
    def test_a_lost_machine(self, screens):
        join, command = screens.start_relay(), screens.script(LOOP)
        first = join("w1", command)
        join("w2", command)
        until(lambda: screens.steps_of("w2") > 30)
        log = (screens.folder / "w2/dpwa-logs/launcher.log").read_text()
        os.kill(int(re.search(r"pid (\d+)", log)[1]), signal.SIGKILL)
        screens.assert_screen("lost-machine", first)

    def test_a_slow_link(self, screens):
        join, command = screens.start_relay(keeps=False), screens.script(LOOP)
        screens.variables.update(WIDTH="64000", STEP_SECONDS="0.12")
        first = join("w1", command, "--max-upload", "0.25")
        join("w2", command, "--max-upload", "0.25")
        screens.assert_screen("slow-link", first)

    def test_a_refused_worker(self, screens):
        join, command = screens.start_relay(), screens.script(LOOP)
        join("w1", command, WORKERS="1", STEP_SECONDS="1")
        until(lambda: screens.steps_of("w1") > 3)
        screens.assert_screen("refused-worker", join("w2", command, RATE="0.01"), exit_code=1)
