"""Real Jupyter kernels as workers."""

import pytest

from tests.support.clusters import free_ports
from tests.support.skips import needs

pytestmark = [pytest.mark.wheel, needs("ipykernel", "jupyter_client")]

# The workers pause twice. Without the second pause, a faster one could take almost all 400 steps,
# and the other's model would be too stale for the merge.
CELL = """
torch.manual_seed(1)
net = torch.nn.Linear(4, 1)
optimizer = torch.optim.SGD(net.parameters(), 0.01)
loader = dpwa.join(net, optimizer, torch.utils.data.DataLoader(torch.randn(800, 4), 8, shuffle=True), epochs=4)
for epoch in range(loader.training.epoch, 4):
    for batch in loader:
        optimizer.zero_grad()
        (net(batch) - batch.sum(1, keepdim=True)).square().mean().backward()
        optimizer.step()
        if loader.training.steps_taken in (20, 170):
            print("paused", flush=True)
            while not os.path.exists(f"../go-{loader.training.steps_taken}"):
                time.sleep(0.01)
print(loader.finish().summary.outcome, loader.finish().merged, net.weight.tolist(), "end", flush=True)
"""


@pytest.mark.slow
def test_an_interrupted_notebook_reruns_its_cell_and_ends_with_the_merged_model(kernels, tmp_path):
    _, first = kernels.kernel("first")
    manager, second = kernels.kernel("second")
    second.execute("dpwa.init('no token')", stop_on_error=False)
    kernels.until(second, "ConfigurationError")
    first.execute(f"print(dpwa.init(invite=2, address='127.0.0.1:{free_ports(1)[0]}'))")
    second.execute(f"""print({kernels.until(first, "dpwa.init[(].*[)]")[0]})""")
    for rank, client in enumerate((first, second)):
        kernels.until(client, f"rank={rank}, world_size=2")
        client.execute(CELL, stop_on_error=False)
    for client in (first, second):
        kernels.until(client, "paused")

    manager.interrupt_kernel()
    kernels.until(second, "KeyboardInterrupt")
    second.execute(CELL)
    kernels.until(second, "paused")
    (tmp_path / "go-20").touch()
    for client in (first, second):
        kernels.until(client, "paused")
    (tmp_path / "go-170").touch()

    results = [
        kernels.until(client, r"(\w+) (\d) (\[\[.*\]\]) end").groups() for client in (first, second)
    ]
    assert results == [("completed", "1", results[0][2])] * 2
