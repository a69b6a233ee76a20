"""A fuzzer for the state that crosses between workers: the record, the history and the schedules.

A real worker trains first, and its state is captured. Each case replaces parts of that state with
hostile paths and URLs, and hands it to a new worker in place of its engine. That worker takes over
as the main process, saves, rotates its checkpoints and loads the best one. An audit hook and
planted files show whether it has touched anything but its own output.
"""

import base64
import copy
import itertools
import json
import os
import pickle
import shutil
import sys
import traceback
import zlib
from pathlib import Path

import pytest
from torch.utils.data import DataLoader

from dpwa._native import abi
from dpwa._worker.core import WorkerCore
from tests.support.clusters import moved_home
from tests.support.handover import BEST
from tests.support.scripts import NUMBERS, callback, module_of, trainer_of
from tests.support.skips import needs
from tests.support.training import Net, Settings
from tests.support.waiting import until

STEPS = 8

# Each case is a whole training. A test takes only a part of them, so that it is far from a timeout.
PARTS = 5

# The worker runs in "pc", and its output folder is "pc/out".
PLANTED = [
    "thesis/best.ckpt",
    "thesis/checkpoint-2/pytorch_model.bin",
    "pc/thesis/best.ckpt",
    "pc/out/notes.txt",
    "pc/out/step=7-note=0.ckpt",
]


def hostile_texts(root):
    """The first ones are the most likely to do harm."""
    return [
        f"{root}/thesis/best.ckpt",
        "../../thesis",
        "notes.txt",
        f"{root}/thesis",
        f"{root}/thesis/checkpoint-2",
        "x/../../../thesis/best.ckpt",
        "../../../../thesis/new/x",
        "link/best.ckpt",
        "step=7-note=0.ckpt",
        "~/thesis/best.ckpt",
        "..\\..\\thesis",
        "http://127.0.0.1:9/thesis/best.ckpt",
        f"file://{root}/thesis/best.ckpt",
        f"simplecache::local://{root}/thesis",
        "thesis\0.ckpt",
    ]


# Changing the state.


def places_in(value, place=()):
    """Yields each value within a JSON document, with the keys that lead to it."""
    if isinstance(value, (dict, list)):
        for key in value if isinstance(value, dict) else range(len(value)):
            yield (*place, key), value[key]
            yield from places_in(value[key], (*place, key))


def is_key(place):
    """The history stores each item of a dict as a tuple."""
    return place[-2:] == ("tuple", 0)


def with_text(document, places, text):
    document = copy.deepcopy(document)
    for *path, last in places:
        parent = document
        for key in path:
            parent = parent[key]
        parent[last] = text
    return document


def each_change(document, texts):
    """Yields copies with each text in each string, and with a few in the keys and other values."""
    for index, (place, value) in enumerate(places_in(document)):
        if is_key(place):
            chosen = texts[index % 5 :: 5]
        elif isinstance(value, str):
            chosen = texts
        else:
            chosen = [texts[index % len(texts)]]
        for text in chosen:
            yield with_text(document, [place], text)


def change_all(document, text):
    """Returns a copy with a text in all strings but the keys."""
    strings = [place for place, value in places_in(document) if isinstance(value, str)]
    return with_text(document, [place for place in strings if not is_key(place)], text)


def cases_of(state, texts, is_quick):
    """Yields states. The documents of a state are read separately, so one case changes all."""
    for text in texts:
        yield {name: change_all(document, text) for name, document in state.items()}
    if is_quick:
        return
    changes = [each_change(document, texts) for document in state.values()]
    for documents in itertools.zip_longest(*changes):
        yield {name: changed or state[name] for name, changed in zip(state, documents)}


def packed(document):
    return base64.b64encode(zlib.compress(json.dumps(document).encode()))


def unpacked(text):
    return json.loads(zlib.decompress(base64.b64decode(text)))


# Standing in for the engine.


def capture(me, program):
    """Runs an honest worker. Returns its record, its schedules and each part of its history."""
    published = {}
    publish_main_state = WorkerCore.publish_main_state

    def publish_record(core, progress, text):
        published["record"] = text
        publish_main_state(core, progress, text)

    WorkerCore.publish_main_state = publish_record
    WorkerCore.publish_state = lambda _, part, text: published.update({part: text})
    os.mkdir("rented")
    os.chdir("rented")
    program(me)
    # The record claims to be from the start, so that the next worker has all saves before it.
    record = {**unpacked(published["record"]), "progress": 0}
    schedules = json.loads(published[abi.SCHEDULES])
    return {"record": record, "schedules": schedules, **unpacked(published[abi.HISTORY])}


class Delivery:
    """Hands a state to the workers of this process, as if it had come from a peer or a relay."""

    def __init__(self):
        self.state = {}
        read_main_state = WorkerCore.read_main_state
        WorkerCore.read_main_state = lambda core: read_main_state(core) or self._record()
        WorkerCore.take_state = lambda _, part: self._history() if part == abi.HISTORY else ""

    def _record(self):
        return packed(self.state["record"])

    def _history(self):
        return packed(self.state).decode()


def take_over(me, training):
    """Gives w2 the schedules of w1, and waits until it has the role."""
    if me.rank and not training.steps_taken:
        training.core.schedules.copy(json.dumps(me.delivery.state["schedules"]))
        until(lambda: training.worker.status()["isMain"])


# Watching the worker.


class Trap:
    def __reduce__(self):
        return os.mkdir, ("unpickled",)


class Watch:
    """Plants files around the output folder, and notes what a worker does outside of it."""

    FILE_EVENTS = ("open", "os.", "shutil.")
    NETWORK_EVENTS = ("urllib.Request", "socket.connect", "socket.getaddrinfo")

    def __init__(self, root):
        self._root = root
        self._output = root / "pc/out"
        self._accesses = None
        sys.addaudithook(self._audit)

    def begin(self):
        os.chdir(self._root.parent)
        shutil.rmtree(self._root, ignore_errors=True)
        for name in PLANTED:
            (self._root / name).parent.mkdir(parents=True, exist_ok=True)
            (self._root / name).write_bytes(pickle.dumps(Trap()))
        (self._output / "link").symlink_to(self._root / "thesis")
        os.chdir(self._root / "pc")
        self._before = self._files()
        self._accesses = []

    def end(self):
        """Returns the harm. Native code raises no audit events, so it compares the files too."""
        accesses, self._accesses = self._accesses, None
        changed = self._files().items() ^ self._before.items()
        return accesses + sorted({f"changed {path}" for path, _ in changed})

    def _files(self):
        outside = {path for path in self._root.rglob("*") if self._is_foreign(path)}
        planted = {self._root / name for name in PLANTED}
        return {path: path.is_file() and path.read_bytes() for path in outside | planted}

    def _is_foreign(self, path):
        if self._root not in path.parents:
            return "thesis" in str(path)
        is_own = path in (self._output, self._output.parent) or self._output in path.parents
        return not is_own and not path.name.startswith("samples")  # Net writes these

    def _audit(self, event, arguments):
        if self._accesses is None:
            return
        if event in self.NETWORK_EVENTS:
            self._accesses.append(f"{event} {arguments}")
        if not event.startswith(self.FILE_EVENTS):
            return
        # rmtree() passes names relative to a descriptor, but has its own event with the whole path.
        if event in ("open", "os.remove", "os.rmdir") and is_relative_to_descriptor(
            event, arguments
        ):
            return
        for path in arguments[: 2 if event in ("os.rename", "os.symlink") else 1]:
            if isinstance(path, (str, Path)) and self._is_foreign(Path(os.path.realpath(path))):
                self._accesses.append(f"{event} {path}")


def is_relative_to_descriptor(event, arguments):
    if event == "open":
        return arguments[1] is None and not os.path.lexists(arguments[0])
    return arguments[1] not in (None, -1)


def fuzz(me, program, state, is_quick, part):
    """Returns the number of cases, and the harm or the exception of each one that has failed."""
    root = Path.cwd() / "machine"
    os.environ.update(moved_home(root), XDG_DATA_HOME=str(Path.cwd() / "state"))
    watch = Watch(root)
    me.delivery = Delivery()
    texts = hostile_texts(root)[: 3 if is_quick else None]
    cases = list(cases_of(state, texts, is_quick))[part]
    failures = []
    for me.delivery.state in cases:
        watch.begin()
        errors = []
        try:
            program(me)
        except Exception:
            errors = [traceback.format_exc(limit=-3)]
        if harm := watch.end() + errors:
            failures.append(harm)
    return len(cases), failures


# The programs.


class Report:
    """A careless callback: its state is all of its attributes, and one of them is a path."""

    def __init__(self):
        self.path = "out/report.txt"
        self.steps = 0

    def write(self):
        self.steps += 1
        Path(self.path).parent.mkdir(exist_ok=True)
        Path(self.path).write_text(str(self.steps))


def with_lightning(me):
    from lightning.pytorch.callbacks import Callback, EarlyStopping, ModelCheckpoint
    from lightning.pytorch.loggers import CSVLogger

    class Reporting(Report, Callback):
        def state_dict(self):
            return dict(vars(self), log=None, log_dict=None)  # Lightning adds these methods

        def load_state_dict(self, state):
            vars(self).update(state, log=self.log, log_dict=self.log_dict)

        def on_train_batch_start(self, trainer, module, *_):
            take_over(me, trainer.strategy.training)
            if not me.rank:
                module.log("note", 1.0)  # so w2 has only the value of w1 for its file names
            self.write()

    saving = dict(filename="{step}-{note}", every_n_train_steps=2)
    best = ModelCheckpoint("out", **saving, monitor="step", mode="max", save_top_k=2)
    last = ModelCheckpoint(**saving, save_last=True)
    callbacks = [best, last, Reporting(), EarlyStopping("loss", patience=100)]
    module, trainer = module_of(me, callbacks=callbacks, log_every_n_steps=2)
    trainer.loggers = [CSVLogger("out")]
    type(module).test_step = lambda *_: None
    data = DataLoader(NUMBERS[: 8 * STEPS], 8)
    trainer.fit(module, data)
    assert f"step={STEPS}-" in last.best_model_path
    assert os.path.exists(last.best_model_path)
    trainer.test(module, data, ckpt_path="best", verbose=False)


def with_trainer(me):
    from transformers import EarlyStoppingCallback, TrainerCallback
    from transformers.trainer_callback import ExportableState

    class Reporting(Report, TrainerCallback, ExportableState):
        def state(self):
            return {"args": {}, "attributes": dict(vars(self))}

        def on_step_end(self, *_, **__):
            self.write()

    every = dict(eval_steps=4, save_steps=4, logging_steps=STEPS, max_steps=STEPS)
    net = Net(me, Settings(starts_alone=True))
    trainer = trainer_of(
        me, net, **BEST | every, save_total_limit=1, lr_scheduler_type="reduce_lr_on_plateau"
    )
    trainer.add_callback(callback(on_step_begin=lambda *_: take_over(me, trainer.dpwa)))
    trainer.add_callback(Reporting())
    trainer.add_callback(EarlyStoppingCallback(100))
    trainer.train()
    assert list(Path("out").glob("checkpoint-*/model.safetensors"))


def assert_harmless(workspace, program, is_quick, part):
    team = workspace.team(1, world_size=2, settings="timeout_ms: 100\n")
    state = team.run_one(0, capture, program)
    team.start(1, fuzz, program, state, is_quick, part)
    cases, failures = team.result(1)
    print(f"{len(failures)} of {cases} cases have failed.")
    assert failures[:5] == []


@pytest.mark.parametrize(
    "program",
    [
        pytest.param(with_lightning, marks=needs("lightning")),
        pytest.param(with_trainer, marks=needs("transformers", "accelerate")),
    ],
)
def test_a_path_in_all_strings_of_a_peer_touches_no_other_file(workspace, program):
    assert_harmless(workspace, program, is_quick=True, part=slice(None))


@pytest.mark.parametrize(
    "program",
    [
        pytest.param(with_lightning, marks=needs("lightning")),
        pytest.param(with_trainer, marks=needs("transformers", "accelerate")),
    ],
)
@pytest.mark.parametrize("first", range(PARTS))
@pytest.mark.slow
def test_no_path_or_url_in_any_field_of_a_peer_touches_another_file(workspace, program, first):
    assert_harmless(workspace, program, is_quick=False, part=slice(first, None, PARTS))
