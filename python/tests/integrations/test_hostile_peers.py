"""What a worker accepts from a peer: names, and the state of callbacks and schedulers."""

import json
import logging
import types

import pytest
import torch

from dpwa._integrations import history
from dpwa._native import received
from dpwa._schedules.transfer import TransferredState
from tests.support.skips import needs

NOT_NAMES = [
    "..",
    "../thesis",
    "a/../../thesis",
    "/etc/passwd",
    "..\\thesis",
    "C:\\thesis",
    "\\\\host\\share",
    ".. /thesis",
    "http://example.org/best.ckpt",
    "file:///etc/passwd",
    "zip::best.ckpt",
    "*.ckpt",
    "best\0.ckpt",
    "best\x1b[2J.ckpt",
    "\ud800",
    "a" * 256,
    7,
    None,
    ["best.ckpt"],
]


class TestNames:
    @pytest.mark.parametrize("name", NOT_NAMES, ids=ascii)
    def test_a_name_that_could_leave_its_folder_is_rejected(self, name):
        with pytest.raises(received.MalformedError):
            received.name(name)

    @pytest.mark.parametrize(
        "name", ["", "last-v1.ckpt", "epoch=1-val/loss=-0.25.ckpt", "précision@5 = 1.ckpt"]
    )
    def test_the_names_that_lightning_chooses_are_accepted(self, name):
        assert received.name(name) == name


class Careless:
    """A callback whose state is all of its attributes."""

    def __init__(self, keep=3):
        self.keep = keep
        self.folder = "out"
        self.protected = ["best.ckpt"]
        self.report = None
        self.best = None
        self.scores = {}

    def after_loading(self, **peer_state):
        sent = history.callback_part("Careless", self, peer_state.copy, None).save()
        history.callback_part("Careless", self, vars(self).copy, vars(self).update).load(sent)
        return vars(self)


UNREADABLE_HISTORIES = {
    "not Base64": "?",
    "not compressed": "AAAA",
    "a list": received.pack([]),
    "a bomb": received.pack({"The log": " " * received.MAX_UNPACKED_BYTES}),
}


class TestCallbackState:
    def test_a_peer_supplies_the_numbers(self):
        loaded = Careless().after_loading(best=0.5, scores={1: [0.7, 0.5]}, folder="/home/w1/out")
        assert loaded == vars(Careless()) | dict(best=0.5, scores={1: [0.7, 0.5]})

    def test_a_peer_supplies_no_text_and_no_argument_of_the_constructor(self):
        loaded = Careless().after_loading(folder="..", report="../thesis", protected=["x"], keep=0)
        assert loaded == vars(Careless())

    def test_a_peer_receives_no_text(self):
        state = dict(hook="https://secret", keys={"a": ["secret", ("secret", {"secret"})]}, best=7)
        sent = history.callback_part("Notifier", None, state.copy, None).save()
        assert "secret" not in repr(sent)
        assert sent["best"] == 7

    @pytest.mark.parametrize(
        "state",
        [dict(write=0), dict(scores={"../x": 1}), dict(folder=3), dict(protected=[])],
        ids=str,
    )
    def test_another_attribute_key_or_type_is_skipped_with_a_warning(self, caplog, state):
        with caplog.at_level(logging.WARNING, "dpwa"):
            assert Careless().after_loading(**state) == vars(Careless())
        assert repr([*state]) in caplog.messages[0]

    @pytest.mark.parametrize(
        ("own", "peer", "expected"),
        [
            (torch.tensor(torch.inf), 0.5, "tensor(0.5000)"),
            (torch.tensor(torch.inf), torch.tensor(True), "tensor(1.)"),
            (1.5, torch.tensor(2), "2.0"),
            (0, torch.tensor(2), "2"),
            (0, 0.75, "0.75"),
        ],
    )
    def test_a_number_keeps_the_type_of_the_own_value(self, own, peer, expected):
        careless = Careless()
        careless.best = own
        assert repr(careless.after_loading(best=peer)["best"]) == expected

    @pytest.mark.parametrize(
        "change", [dict(folder="finetune"), dict(report="a"), dict(protected=["b"])], ids=str
    )
    def test_text_that_has_changed_in_the_run_is_named_in_the_warning(self, caplog, change):
        unchanged = dict(folder="out", keep=3, best=torch.nan, stopping_reason_message="Stopped")
        with caplog.at_level(logging.WARNING, "dpwa"):
            Careless().after_loading(**unchanged | change)
        assert f": {[*change]}." in caplog.messages[0]

    def test_a_setting_that_has_changed_in_the_run_is_named_in_the_warning(self, caplog):
        with caplog.at_level(logging.WARNING, "dpwa"):
            Careless().after_loading(keep=2)
        assert "['keep']" in caplog.messages[0]

    def test_a_small_history_cannot_become_millions_of_objects(self):
        with pytest.raises(received.MalformedError):
            received.unpack(received.pack({"The log": [[]] * 3_000_000}))

    @needs("transformers", "accelerate")
    def test_an_honest_log_with_many_metrics_is_shortened_to_fit(self):
        from dpwa._integrations.transformers.callbacks import recent_entries

        metrics = {f"rewards/{'long_name_' * 20}{index}": 0.5 for index in range(10)}
        log = [dict(metrics, step=step) for step in range(5000)]
        sent = received.pack({"The log": history._encode(recent_entries(log))})
        assert history._decode(received.unpack(sent)["The log"])[-300:] == log[-300:]

    @needs("transformers", "accelerate")
    @pytest.mark.parametrize("value", [torch.tensor(1.0), {1.0}])
    def test_a_callback_of_the_trainer_takes_nothing_that_its_checkpoint_could_not_store(
        self, value
    ):
        from dpwa._integrations.transformers.callbacks import _part_of

        careless = Careless()
        careless.state = lambda: {"attributes": {"best": careless.best}}
        with pytest.raises(TypeError):
            _part_of(careless).load({"best": value})
        assert careless.best is None

    def test_metrics_are_numbers_whose_names_are_no_paths(self):
        metrics = {"val/loss": 0.5, "../loss": 0.5, "note": "../thesis", 7: 1, "huge": 10**400}
        assert history.metrics_in(metrics) == {"val/loss": 0.5}

    @pytest.mark.parametrize("text", UNREADABLE_HISTORIES.values(), ids=list(UNREADABLE_HISTORIES))
    def test_a_history_that_is_not_json_or_expands_too_far_is_ignored_with_a_warning(
        self, caplog, text
    ):
        engine = types.SimpleNamespace(take_state=lambda _: text)
        core = types.SimpleNamespace(engine=engine, has_peers=True)
        with caplog.at_level(logging.WARNING, "dpwa"):
            history.History(types.SimpleNamespace(core=core), []).load()
        assert caplog.records


def load_scheduler(**changes):
    optimizer = torch.optim.SGD([torch.zeros(1)], lr=1)
    scheduler = torch.optim.lr_scheduler.ReduceLROnPlateau(optimizer, patience=10)
    schedule = types.SimpleNamespace(scheduler=scheduler, needs_metric=True, idle=0)
    state = dict(idle=[0], rates=[], states=[], counts=[], sizes=[]) | changes
    TransferredState([optimizer], [schedule], []).load(json.dumps(state), lambda: None)
    return scheduler


class TestSchedulerState:
    def test_a_peer_supplies_the_counters_but_not_the_settings(self):
        scheduler = load_scheduler(
            states=[dict(num_bad_epochs=2, last_epoch=5, patience=0, mode=1)]
        )
        assert scheduler.num_bad_epochs == 2
        assert scheduler.last_epoch == 5
        assert scheduler.patience == 10
        assert scheduler.mode == "min"

    def test_a_state_with_text_or_a_huge_number_is_ignored(self):
        assert load_scheduler(states=[dict(num_bad_epochs="2")]).num_bad_epochs == 0
        assert load_scheduler(rates=[10**400]).optimizer.param_groups[0]["lr"] == 1
