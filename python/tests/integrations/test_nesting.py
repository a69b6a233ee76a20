"""A Trainer that runs inside another one, as a linear probe in a callback does."""

import collections
import json
import re
from typing import NamedTuple

import pytest
from torch.utils.data import DataLoader

import dpwa
from tests.support.paths import PROGRAMS
from tests.support.programs import unchanged
from tests.support.scripts import NUMBERS, module_of, trainer_of
from tests.support.skips import needs
from tests.support.waiting import TIMEOUT
from tests.support.workspace import weights_in

pytestmark = [pytest.mark.versions, needs("transformers", "accelerate", "lightning")]

PROGRAM = str(PROGRAMS / "probes.py")
FINAL_FILES = {"lightning": "out/final.ckpt", "trainer": "out/model.safetensors"}


@pytest.mark.slow
@pytest.mark.parametrize("framework", FINAL_FILES)
@pytest.mark.parametrize("options", [[], ["--explicit"]], ids=["unchanged", "explicit"])
def test_probes_inside_a_training_train_locally(workspace, tmp_path, framework, options):
    run = workspace.launch_python(PROGRAM, framework, *options)

    assert run.returncode == 0, run.stdout
    probes = collections.Counter()
    for file in tmp_path.glob("probes-*"):
        for place, *steps in map(json.loads, file.read_text().splitlines()):
            assert steps == [4, 4]
            probes[place] += 1
    returning = 2 if options else 1
    assert probes == {"start": 2, "early": 2, "w2": 1, "end": returning}

    read = collections.Counter(
        int(word) for file in tmp_path.glob("samples-*") for word in file.read_text().split()
    )
    assert min(read[one] for one in range(unchanged.SAMPLES)) == unchanged.EPOCHS
    assert read.total() < 1.5 * unchanged.EPOCHS * unchanged.SAMPLES
    results = [json.loads(file.read_text()) for file in tmp_path.glob("result-*")]
    assert results == [weights_in(tmp_path / FINAL_FILES[framework])] * returning


def test_a_nested_trainer_cannot_be_a_worker_or_change_the_main_process(workspace):
    results = workspace.team(2).run(nest_in_lightning)

    for result in results:
        assert re.search("inside another Trainer.*without DpwaStrategy", result.errors[0])
        assert re.search("inside another Trainer.*without prepare_trainer", result.errors[1])
        assert result.outcome == "completed"
    assert [result.passes_rank_zero_only for result in results] == [True, False]
    workspace.assert_read(epochs=1)


class Nested(NamedTuple):
    errors: list  #: of the two nested workers
    outcome: str
    passes_rank_zero_only: bool


def nest_in_lightning(me):
    import lightning
    from lightning.pytorch.utilities import rank_zero_only

    errors = []
    passes = []

    class Nest(lightning.Callback):
        def on_fit_start(self, *_):
            inner_module, inner = module_of(me, enable_checkpointing=False)
            for train in (lambda: inner.fit(inner_module, NUMBERS), trainer_of(me).train):
                try:
                    train()
                except dpwa.ConfigurationError as error:
                    errors.append(str(error))
            lightning.Trainer(accelerator="cpu", strategy="ddp", devices=1)
            passes.append(rank_zero_only.rank == 0)

    module, trainer = module_of(me, enable_checkpointing=False, callbacks=[Nest()])
    type(module).on_train_start = lambda _: me.barrier.wait(TIMEOUT)
    trainer.fit(module, DataLoader(NUMBERS, 8))
    return Nested(errors, trainer.strategy.training.summary.outcome, passes[0])
