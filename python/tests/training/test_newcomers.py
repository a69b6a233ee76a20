"""A worker that joins a running experiment is compared with it."""

import itertools
import os
import re
import zipfile

import pytest
import torch
from torch import nn
from torch.utils.data import DataLoader

import dpwa
from tests.support.logs import returns_warnings
from tests.support.skips import needs_pytorch_2_6
from tests.support.waiting import TIMEOUT, until

pytestmark = [pytest.mark.versions, needs_pytorch_2_6]


WARNING_OF_A_DIFFERENCE = "(?:ContinuesOtherExperiment|PeerHasOtherSettings).*"

#: How a newcomer differs, and its error or warnings. They are no parameters, because all cases
#: share one relay and one running worker.
VERDICTS = [
    ({"seed": 2}, "refused.*its frozen weights \\(base.weight.*--run NAME.*--continue-anyway"),
    ({"lr": 0.02}, "refused.*its learning rate \\(0.02 instead of 0.01"),
    ({"weight_decay": 0.1, "batch": 4}, "refused.*its weight decay"),
    ({"lr": 0.02, "batch": 16}, "^PeerHasOtherSettings.*its learning rate"),
    ({"seed": 2, "resumes": True}, "refused.*its frozen weights"),
    ({"batch": 4, "dtype": torch.bfloat16, "folder": "/mnt/b"}, "^$"),
    ({"levels": 127}, "^$"),
    ({"levels": 7}, "^$"),
    ({"folder": "/mnt/b"}, "^$"),
    ({"date": "Monday, 1 February"}, "^$"),
    ({"shift": 1}, "refused.*its data \\('label' in 32 of 32.*--run NAME.*--accept-other-data"),
    ({"scale": 2}, "refused.*its data \\('input'"),
    ({"shift": 1, "accepts": True}, "^PeerHasOtherSettings.*its data"),
    ({"shift": 1, "accepts": True, "seed": 2}, "refused.*its frozen weights"),
]


def test_a_newcomer_is_refused_by_name_unless_only_its_machine_or_its_date_differ(
    outages, tmp_path
):
    team = outages.relay(tmp_path)
    team.start(0, enter, {"stays": True})
    outages.await_workers(team, (tmp_path / "trained").exists)
    for change, expected in VERDICTS:
        error, warnings = team.run_one(1, enter, change)
        verdict = error or "".join(re.findall(WARNING_OF_A_DIFFERENCE, warnings))
        assert re.search(expected, verdict), f"a newcomer with {change}"
    assert team.processes[0].is_alive()


def test_a_checkpoint_alone_tells_that_the_data_have_changed(outages, tmp_path):
    team = outages.team(2)
    team.start(0, enter, {"stays": True})
    outages.await_workers(team, (tmp_path / "trained").exists)
    until(lambda: zipfile.is_zipfile(tmp_path / "trained"))
    team.processes[0].kill()
    team.start(1, enter, {"scale": 2, "resumes": True})
    error, warnings = team.result(1)
    assert error is None
    assert re.search("ContinuesOtherExperiment.*its data", warnings)


@returns_warnings
def enter(me, change):
    class Augmented(list):
        def __getitem__(self, number):
            return dict(
                input=(torch.arange(64.0) * number).sin().to(dtype) * change.get("scale", 1),
                noise=os.urandom(4),
                label=(number + change.get("shift", 0)) % 4,
                path=f"{change.get('folder', 'data')}/{number}.png",
                prompt=f"Today is {change.get('date', '31 January')}. What is {number}?",
            )

    os.environ["DPWA_RUN_ACCEPT_OTHER_DATA"] = "1" if change.get("accepts") else "0"
    torch.manual_seed(change.get("seed", 1))
    dtype = change.get("dtype", torch.float32)
    net = nn.ModuleDict(
        dict(base=nn.Linear(64, 64).requires_grad_(False).to(dtype), head=nn.Linear(64, 4))
    )
    if levels := change.get("levels"):
        net.base.weight.copy_((net.base.weight * 8 * levels).round() / 8 / levels)
    optimizer = torch.optim.AdamW(
        net.head.parameters(), change.get("lr", 0.01), weight_decay=change.get("weight_decay", 0)
    )
    if change.get("resumes"):
        optimizer.load_state_dict(torch.load("trained"))
    loader = dpwa.join(
        net,
        optimizer,
        DataLoader(Augmented(range(800)), change.get("batch", 8), shuffle=True),
        epochs=1,
    )
    try:
        loader.training.begin()
    except dpwa.ConfigurationError as error:
        return f"refused: {error}"
    if change.get("stays"):
        for batch in itertools.islice(loader, 30):
            net.head(batch["input"]).sum().backward()
            optimizer.step()
        torch.save(optimizer.state_dict(), "trained")
        me.event.wait(TIMEOUT)
    return None
