"""The end of a sparse run, after which only the saver has the final model: its files, its failure,
and the next training.
"""

import os
import signal

import pytest
import torch

from tests.support.final_model import fit, new_net, weights_of
from tests.support.skips import needs
from tests.support.training import Settings, train
from tests.support.waiting import TIMEOUT
from tests.support.workspace import SPARSE_WITH_SAVER

pytestmark = [pytest.mark.gpu, needs()]


def die_while_saving(me, _):
    def write(path):
        if me.rank == 0:
            os.kill(os.getpid(), signal.SIGKILL)
        torch.save(weights_of(net), path)

    net = new_net()
    result = fit(me, net, 0.01)
    own = weights_of(net).tolist()
    had_model = result.has_final_model
    me.barrier.wait(TIMEOUT)
    result.save("model.pt", write)
    return own, had_model, result.has_final_model


def train_twice(me, _):
    net = new_net()
    fit(me, net, 0.01).save("model.pt", lambda path: torch.save(weights_of(net), path))
    own = weights_of(net).tolist()
    fit(me, net, 0, steps=5)
    return own, weights_of(net).tolist()


@pytest.fixture
def method():
    return SPARSE_WITH_SAVER


@pytest.mark.slow
def test_the_next_worker_computes_the_final_model_if_the_saver_dies_while_it_writes(
    workspace, tmp_path
):
    _, (second, *flags), (third, *_) = workspace.team(3).run(die_while_saving, 0, 0, 0)

    assert flags == [False, True]
    saved = torch.load(tmp_path / "model.pt")
    second = torch.tensor(second)
    third = torch.tensor(third)
    assert saved.dist(third) < second.dist(third)


def test_a_second_training_starts_from_the_saved_weights(workspace, tmp_path):
    (first, again), (own, copied) = workspace.team(2).run(train_twice, 0, 0)

    assert [first, again, copied] == [torch.load(tmp_path / "model.pt").tolist()] * 3
    assert own != first


@needs("transformers", "accelerate")
def test_the_trainer_resumes_from_the_saved_weights(workspace):

    (_, saved, _), _ = workspace.team(2).run(train, *[Settings("trainer")] * 2)
    workspace.assert_saved(saved, "trainer")

    resumed = workspace.team(2).run(
        train, *[Settings("trainer", resumes=True, starts_alone=True)] * 2
    )

    assert [weights for _, weights, _ in resumed] == [saved] * 2
