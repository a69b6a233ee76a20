"""Workers that follow the saver into the next stage of a program get its final model."""

from pathlib import Path

import pytest
import torch

from tests.support.final_model import fit_and_stand_by, new_net, weights_of
from tests.support.skips import needs_pytorch_2_6
from tests.support.workspace import SPARSE_WITH_SAVER

pytestmark = needs_pytorch_2_6


def save_in_turn(me, folder):
    from dpwa._integrations import followers

    def write(path):
        Path(f"written-{me.rank}").touch()
        torch.save(weights_of(net), path)

    net = new_net()
    training = fit_and_stand_by(me, net)
    target = Path(folder, "model.pt")
    if training.is_main:
        target.parent.mkdir(exist_ok=True)
        write(target)
    followers.mirror(training, target, write)
    is_final_model = torch.load(target).tolist() == weights_of(net).tolist()
    Path(f"loaded-{me.rank}").write_text(str(is_final_model))
    training.close()
    fit_and_stand_by(me, net)


@pytest.fixture
def method():
    return SPARSE_WITH_SAVER


@pytest.mark.slow
def test_each_folder_gets_the_final_model_once_even_if_it_has_an_older_one(workspace, tmp_path):
    (tmp_path / "other").mkdir()
    torch.save(torch.zeros(1), tmp_path / "other/model.pt")

    workspace.team(4).run_each(
        save_in_turn, "shared", "shared", "other", "other", may_die=[1, 2, 3]
    )

    assert [file.read_text() for file in tmp_path.glob("loaded-*")] == ["True"] * 4
    writers = sorted(file.name[-1] for file in tmp_path.glob("written-*"))
    assert writers in (["0", "2"], ["0", "3"])
