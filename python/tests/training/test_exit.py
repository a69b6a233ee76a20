"""What a script is told if it exits in the middle of a run."""

import os
import subprocess
import sys

import pytest

from tests.support.clusters import cluster
from tests.support.skips import needs_pytorch_2_6
from tests.support.waiting import TIMEOUT

pytestmark = [pytest.mark.slow, needs_pytorch_2_6]

# It needs a process of its own, because those of a team end without calling the exit handlers.
UNFINISHED = """
import torch, dpwa
net = torch.nn.Linear(1, 1)
optimizer = torch.optim.SGD(net.parameters(), 0.1)
loader = dpwa.join(net, optimizer, torch.utils.data.DataLoader(torch.rand(100, 1)), epochs=1)
for step, batch in enumerate(loader):
    net(batch).sum().backward()
    optimizer.step()
    if step == 10:
        break
"""


@pytest.mark.parametrize(
    ("workers", "last_line", "is_warned"),
    [
        pytest.param(2, "", True, id="with a peer"),
        pytest.param(1, "", False, id="alone"),
        pytest.param(2, "1 / 0", False, id="after an exception"),
    ],
)
def test_a_script_without_finish_is_warned_that_its_model_was_not_merged(
    tmp_path, workers, last_line, is_warned
):
    config = tmp_path / "dpwa.yaml"
    config.write_text(cluster(workers, "bootstrap: none\n"))

    script = subprocess.run(
        [sys.executable, "-c", UNFINISHED + last_line],
        cwd=tmp_path,
        env={**os.environ, "DPWA_NAME": "w1", "DPWA_CONFIG": str(config)},
        capture_output=True,
        text=True,
        timeout=TIMEOUT,
    )

    assert script.returncode == (1 if last_line else 0), script.stderr
    assert ("ZeroDivisionError" in script.stderr) == bool(last_line)
    assert ("without calling finish()" in script.stderr) == is_warned
