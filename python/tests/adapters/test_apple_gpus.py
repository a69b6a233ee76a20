"""The tensors of Apple's GPUs, in a process with a simulated one."""

import pytest

from tests.support.processes import run_on
from tests.support.skips import needs_simulated_gpu

pytestmark = [pytest.mark.gpu, needs_simulated_gpu]


def test_each_tensor_is_averaged_once_although_its_address_is_not_that_of_its_values():
    program = """
        from torch import nn
        from dpwa.adapters.pytorch import DpwaPyTorchAdapter
        from tests.support.clusters import cluster

        def filled(value):
            net = nn.Sequential(*(nn.Linear(64, 64) for _ in range(4))).to("mps")
            net[1].weight.data = net[0].weight.data
            net[1].bias.data = net[0].weight.data[5]
            for parameter in net.parameters():
                parameter.data.fill_(value)
            return net

        mine, config = filled(0), cluster()
        with DpwaPyTorchAdapter(mine, "w1", config) as w1, DpwaPyTorchAdapter(filled(10), "w2", config) as w2:
            w2.update_send(1)
            w1.update_send(1)
            w1.update_wait(1)
            print(len(w1.core.exchanged), {value for parameter in mine.parameters() for value in parameter.flatten().tolist()})"""
    assert run_on("mps", 1, program).splitlines()[-1] == "6 {3.0}"
