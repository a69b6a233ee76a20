"""A gossip method of your own, in the simulator and on real workers.

This is the program of docs/tutorials/your-own-method.md.

    python elastic_gossip.py simulate
    dpwa run --workers 2 elastic_gossip.py train

Expected: a plot in curves.png; and a test loss below 0.4, the same in both workers, with the merged
model in model.pt.
"""

import sys

import numpy
import torch
from torch import nn

import dpwa

ALPHA = 0.25

# The first byte of a message tells its kind.
OFFER = b"o"
REPLY = b"r"


class ElasticGossip(dpwa.OneWayMethod):
    def reset(self, blocks):
        self.wait = [0] * blocks  # the visits for which each block still waits for a reply

    def visit(self, block, weights):
        block.set_anchor(weights)
        self.wait[block.index] -= 1
        if self.wait[block.index] < 0 and block.random.random() < block.budget / weights.nbytes:
            block.send_to_one(OFFER + weights.tobytes())
            self.wait[block.index] = 50

    def receive(self, peer, block, message):
        change = numpy.frombuffer(message[1:], numpy.float32)
        if message[:1] == OFFER:
            change = ALPHA * (change - block.anchor)
            block.send_to(peer, REPLY + (-change).tobytes())
        else:
            self.wait[block.index] = 0
        block.add(change)
        block.set_anchor(block.anchor + change)


torch.manual_seed(0)
inputs = torch.randn(52_000, 32)
targets = (inputs @ torch.randn(32, 10)).argmax(dim=1)


def create_model():
    model = nn.Sequential(nn.Linear(32, 256), nn.ReLU(), nn.Linear(256, 10))
    optimizer = torch.optim.SGD(model.parameters(), lr=0.1)
    return model, optimizer


def loss_of(model, batch=slice(50_000, None)):  # by default, the test set
    return nn.functional.cross_entropy(model(inputs[batch]), targets[batch])


def train(model, optimizer, batch):
    optimizer.zero_grad()
    loss = loss_of(model, batch)
    loss.backward()
    optimizer.step()
    return loss


if sys.argv[1:] == ["simulate"]:
    from matplotlib import pyplot

    class NoGossip(dpwa.OneWayMethod):
        def visit(self, block, weights):
            block.set_anchor(weights)

        def receive(self, peer, block, message):
            pass

    def create_worker(worker):
        model, optimizer = create_model()

        def step():
            batch = torch.randint(50_000, (8,))
            return train(model, optimizer, batch)

        return model, step

    methods = [ElasticGossip(), NoGossip(), "sparse", "all-reduce", "alone"]
    curves = dpwa.simulate(
        create_worker,
        methods,
        evaluate=loss_of,
        workers=4,
        speeds=[0.5],
        bandwidth=2,
        outages=[(3, 20, 30)],
        duration=60,
    )
    for name, curve in curves.items():
        print(curve)
        pyplot.plot(curve.time, curve.evaluation, label=name)
    pyplot.gca().set(xlabel="virtual time (s)", ylabel="test loss")
    pyplot.legend()
    pyplot.savefig("curves.png")

if sys.argv[1:] == ["train"]:
    dpwa.init()
    model, optimizer = create_model()
    loader = torch.utils.data.DataLoader(range(50_000), batch_size=8, shuffle=True)
    loader = dpwa.join(model, optimizer, loader, epochs=1, method=ElasticGossip())
    for batch in loader:
        train(model, optimizer, batch)
    loader.finish().save("model.pt", lambda path: torch.save(model.state_dict(), path))
    print(f"Test loss: {loss_of(model):.3f}")
