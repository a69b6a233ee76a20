"""A loop with Lightning Fabric."""

import pytest
import torch
from torch.utils.data import DataLoader

import dpwa
from tests.support.skips import needs
from tests.support.training import Net, Settings

pytestmark = [pytest.mark.versions, needs("lightning")]


@pytest.mark.slow
def test_fabric_shards_the_loader_and_only_the_main_process_saves_and_prints(workspace, tmp_path):
    (first, weights), (second, same) = workspace.team(2).run(with_fabric)

    assert [first, second] == [(0, 1, True), (0, 1, False)]
    workspace.assert_read()
    assert same == weights
    assert sorted(path.stem for path in tmp_path.glob("*.ckpt")) == ["before-0", "final-0"]
    checkpoint = torch.load(tmp_path / "final-0.ckpt", weights_only=False)
    assert checkpoint["model"]["layer.weight"].tolist() == weights
    assert ["printed" in (tmp_path / f"output{rank}").read_text() for rank in (0, 1)] == [
        True,
        False,
    ]


def with_fabric(me):
    import lightning

    dpwa.init()
    fabric = lightning.Fabric(accelerator="cpu", devices=1)
    net = Net(me, Settings())
    net, optimizer = fabric.setup(net, torch.optim.SGD(net.parameters(), 0.01))
    loader = fabric.setup_dataloaders(
        DataLoader([{"number": number} for number in range(960)], 8, shuffle=True)
    )
    loader = dpwa.join(net, optimizer, loader, epochs=2)
    ranks = (fabric.global_rank, fabric.world_size, fabric.is_global_zero)
    fabric.save(f"before-{me.rank}.ckpt", {"model": net})
    fabric.print("printed", flush=True)
    for _ in range(2):
        for batch in loader:
            optimizer.zero_grad()
            fabric.backward(net(**batch)["loss"])
            optimizer.step()
    loader.finish()
    fabric.save(f"final-{me.rank}.ckpt", {"model": net, "optimizer": optimizer})
    return ranks, net.layer.weight.tolist()
