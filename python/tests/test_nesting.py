"""A Trainer that runs inside another one, as a linear probe in a callback does."""

import collections
import json
from pathlib import Path

import markers
import test_auto
import unchanged
from teams import TIMEOUT, InFolder, needs, weights_in
from test_scripts import NUMBERS, module_of, trainer_of
from torch.utils.data import DataLoader

import dpwa

pytestmark = markers.versions

PROGRAM = str(Path(__file__).with_name("probes.py"))
FINAL_FILES = {"lightning": "out/final.ckpt", "trainer": "out/model.safetensors"}


@needs("transformers", "accelerate", "lightning")
class Nested(InFolder):
    launch = test_auto.Unchanged.launch

    def assert_probes_are_left_alone(self, framework, *options):
        run = self.launch(PROGRAM, framework, *options)

        self.assertEqual(0, run.returncode, run.stdout)
        probes = collections.Counter()
        for file in self.folder.glob("probes-*"):
            for place, *steps in map(json.loads, file.read_text().splitlines()):
                self.assertEqual([4, 4], steps)
                probes[place] += 1
        returning = 2 if options else 1
        self.assertEqual({"start": 2, "early": 2, "w2": 1, "end": returning}, probes)

        read = collections.Counter(
            int(word) for file in self.folder.glob("samples-*") for word in file.read_text().split()
        )
        self.assertEqual(unchanged.EPOCHS, min(read[one] for one in range(unchanged.SAMPLES)))
        self.assertLess(read.total(), 1.5 * unchanged.EPOCHS * unchanged.SAMPLES)
        results = [json.loads(file.read_text()) for file in self.folder.glob("result-*")]
        self.assertEqual([weights_in(self.folder / FINAL_FILES[framework])] * returning, results)

    @markers.slow
    def test_probes_inside_an_unchanged_lightning_program_train_locally(self):
        self.assert_probes_are_left_alone("lightning")

    @markers.slow
    def test_probes_inside_an_unchanged_trainer_train_locally(self):
        self.assert_probes_are_left_alone("trainer")

    @markers.slow
    def test_probes_inside_a_trainer_with_dpwas_strategy_train_locally(self):
        self.assert_probes_are_left_alone("lightning", "--explicit")

    @markers.slow
    def test_probes_inside_a_prepared_trainer_train_locally(self):
        self.assert_probes_are_left_alone("trainer", "--explicit")

    def test_a_nested_trainer_cannot_be_a_worker_or_change_the_main_process(self):
        results = self.team(2).run(nest_in_lightning, None, None)

        for errors, outcome, _ in results:
            self.assertRegex(errors[0], "inside another Trainer.*without DpwaStrategy")
            self.assertRegex(errors[1], "inside another Trainer.*without prepare_trainer")
            self.assertEqual("completed", outcome)
        self.assertEqual([True, False], [is_main for *_, is_main in results])
        self.assert_read(epochs=1)


def nest_in_lightning(me, _):
    """Returns the errors of two nested workers, the outcome, and whether rank_zero_only passes."""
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
    return errors, trainer.strategy.training.summary.outcome, passes[0]
