"""The end of a sparse run, after which only the saver has the final model: its files, its failure,
and the next training.
"""

import os
import signal
from typing import NamedTuple

import pytest
import torch

from tests.support.final_model import fit, new_net, weights_of
from tests.support.skips import needs, needs_pytorch_2_6
from tests.support.training import Settings, train
from tests.support.waiting import TIMEOUT
from tests.support.workspace import SPARSE_WITH_SAVER

pytestmark = [pytest.mark.gpu, needs_pytorch_2_6]


class Survivor(NamedTuple):
    own_weights: list  #: before the model is saved
    had_final_model: bool
    has_final_model: bool


def die_while_saving(me):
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
    return Survivor(own, had_model, result.has_final_model)


class Weights(NamedTuple):
    after_first_training: list
    after_second_training: list


def train_twice(me):
    net = new_net()
    fit(me, net, 0.01).save("model.pt", lambda path: torch.save(weights_of(net), path))
    own = weights_of(net).tolist()
    fit(me, net, 0, steps=5)
    return Weights(own, weights_of(net).tolist())


@pytest.fixture
def method():
    return SPARSE_WITH_SAVER


@pytest.mark.slow
def test_the_next_worker_computes_the_final_model_if_the_saver_dies_while_it_writes(
    workspace, tmp_path
):
    _, second, third = workspace.team(3).run(die_while_saving, may_die=[0])

    assert (second.had_final_model, second.has_final_model) == (False, True)
    saved = torch.load(tmp_path / "model.pt")
    weights_of_third = torch.tensor(third.own_weights)
    assert saved.dist(weights_of_third) < torch.tensor(second.own_weights).dist(weights_of_third)


def test_a_second_training_starts_from_the_saved_weights(workspace, tmp_path):
    saver, other = workspace.team(2).run(train_twice)

    saved = torch.load(tmp_path / "model.pt").tolist()
    assert saver.after_first_training == saved
    assert saver.after_second_training == saved
    assert other.after_first_training != saved
    assert other.after_second_training == saved


@needs("transformers", "accelerate")
def test_the_trainer_resumes_from_the_saved_weights(workspace):
    saver, _ = workspace.team(2).run(train, Settings("trainer"))
    workspace.assert_saved(saver.weights, "trainer")

    resumed = workspace.team(2).run(train, Settings("trainer", resumes=True, starts_alone=True))

    assert [one.weights for one in resumed] == [saver.weights] * 2
