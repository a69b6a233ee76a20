"""The end of a sparse run, after which only the saver has the final model: its files, its failure,
and the next training.
"""

import os
import signal

import markers
import torch
from devices import DEVICE
from teams import TIMEOUT, InFolder, Settings, needs, train
from torch import nn

import dpwa

pytestmark = markers.gpu


def fit(me, net, rate, steps=200):
    optimizer = torch.optim.SGD(net.parameters(), rate)
    with dpwa.Training(net, optimizer, steps) as training:
        while not training.done:
            if training.steps_taken == 0:
                me.barrier.wait(TIMEOUT)
            net.weight.grad = torch.randn(net.weight.shape).to(DEVICE)
            optimizer.step()
    return training.finish()


def new_net():
    torch.manual_seed(0)
    return nn.Linear(64, 64, bias=False).to(DEVICE)


def weights_of(net):
    return net.weight.detach().to("cpu", copy=True)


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


@needs()
class OnlyTheSaver(InFolder):
    method = "sparse\nfinal_model: saver"

    @markers.slow
    def test_the_next_worker_computes_the_final_model_if_the_saver_dies_while_it_writes(self):
        _, (second, *flags), (third, *_) = self.team(3).run(die_while_saving, 0, 0, 0)

        self.assertEqual([False, True], flags)
        saved = torch.load(self.folder / "model.pt")
        second = torch.tensor(second)
        third = torch.tensor(third)
        self.assertLess(saved.dist(third), second.dist(third))

    def test_a_second_training_starts_from_the_saved_weights(self):
        (first, again), (own, copied) = self.team(2).run(train_twice, 0, 0)

        self.assertEqual(
            [torch.load(self.folder / "model.pt").tolist()] * 3, [first, again, copied]
        )
        self.assertNotEqual(first, own)

    @needs("transformers", "accelerate")
    def test_the_trainer_resumes_from_the_saved_weights(self):
        self.framework = "trainer"
        (_, saved, _), _ = self.team(2).run(train, *[Settings("trainer")] * 2)
        self.assert_saved(saved)

        resumed = self.team(2).run(
            train, *[Settings("trainer", resumes=True, starts_alone=True)] * 2
        )

        self.assertEqual([saved] * 2, [weights for _, weights, _ in resumed])
