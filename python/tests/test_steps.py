"""Where a step of the training ends, and what Dpwa's hooks do in an optimizer's step."""

import itertools
import unittest
from unittest import mock

import torch
from teams import needs
from test_adapters import DEFAULT, Warnings, cluster
from torch import nn
from torch.utils.data import DataLoader

import dpwa

# Each word is an iteration of a GAN, and each letter a step of its generator or its critic. A bar
# is the end of a step of the training.
ORDERS = {
    "the usual order": "cg| cg| cg|",
    "the generator first": "gc| gc| gc|",
    "five steps of the critic": "cccccg| cccccg|",
    "five steps of the critic after the generator": "gc|cccc gc|cccc",
    "a generator in every third iteration": "c| c| cg| c| c| cg|",
    "a generator that starts late": "c| c| gc| gc|",
    "a critic that stops": "cg| cg| g| g|",
}


@needs()
class SeveralOptimizers(unittest.TestCase):
    def begin(self, steps=100, loader=None, create_scheduler=lambda: None, **options):
        self.nets = [nn.Linear(1, 1) for _ in "gc"]
        self.optimizers = dict(
            zip("gc", (torch.optim.SGD(net.parameters(), 1) for net in self.nets))
        )
        self.scheduler = create_scheduler()
        optimizers = [*self.optimizers.values()]
        options.update(
            steps=steps, scheduler=self.scheduler, name="w1", config_file=cluster(1, DEFAULT)
        )
        self.loader = loader and dpwa.join(self.nets, optimizers, loader, **options)
        training = (
            self.loader.training if loader else dpwa.Training(self.nets, optimizers, **options)
        )
        self.addCleanup(training.close)
        return training

    def assert_steps(self, training, iterations, expected):
        """The engine may write the model only where a step ends."""
        training.begin()
        events = []
        usual = training.worker.core.step
        training.worker.core.step = lambda *arguments: (events.append("|"), usual(*arguments))[1]
        for _, word in zip(iterations, expected.replace("|", "").split()):
            events.append(" ")
            for letter in word:
                events.append(letter)
                self.optimizers[letter].step()
        self.assertEqual(expected, "".join(events).strip())

    def test_a_step_ends_after_all_optimizers_step_or_at_the_next_batch(self):
        for name, expected in ORDERS.items():
            with self.subTest(name):
                training = self.begin(loader=DataLoader(range(100)))
                self.assert_steps(training, self.loader, expected)

    def test_without_a_loader_a_step_ends_when_all_have_stepped_or_else_when_done_is_read(self):
        for name, expected in ORDERS.items():
            with self.subTest(name):
                training = self.begin()
                self.assert_steps(training, iter(lambda: training.done, True), expected)

    def test_a_step_has_all_its_batches_although_an_optimizer_is_idle(self):
        training = self.begin(loader=DataLoader(range(100)), accumulation=3)
        self.assert_steps(training, self.loader, "c c c| c c cg| c c c|")

    def test_a_loop_that_never_ends_a_step_gets_a_warning(self):
        self.begin()
        with Warnings() as lines:
            for _ in range(500):
                self.optimizers["c"].step()
        self.assertEqual(1, len(lines))
        self.assertIn("has not been averaged", lines[0])

    def test_a_schedule_ends_with_the_run_although_an_optimizer_is_idle_in_every_other_step(self):
        training = self.begin(
            steps=20,
            create_scheduler=lambda: torch.optim.lr_scheduler.LinearLR(
                self.optimizers["c"], 1, 0, 20
            ),
        )
        scheduler = self.scheduler
        for letters in itertools.cycle(["cg", "c"]):
            if training.done:
                break
            for letter in letters:
                self.optimizers[letter].step()
            scheduler.step()
        self.assertEqual((20, 19), (training.steps_taken, scheduler.last_epoch))

    @needs("lightning")
    def test_in_lightning_a_step_ends_with_its_batch_if_an_optimizer_is_idle(self):
        import lightning

        from dpwa.lightning import DpwaStrategy

        class Gan(lightning.LightningModule):
            def __init__(self):
                super().__init__()
                self.nets = nn.ModuleList(nn.Linear(1, 1) for _ in "gc")
                self.automatic_optimization = False

            def configure_optimizers(self):
                return [torch.optim.SGD(net.parameters(), 1) for net in self.nets]

            def training_step(self, _, index):
                generator, critic = self.optimizers()
                critic.step()
                seen.append(strategy.training.steps_taken)
                if index >= 2:
                    generator.step()

        seen = []
        strategy = DpwaStrategy(name="w1", config_file=cluster(1, DEFAULT))
        trainer = lightning.Trainer(
            strategy=strategy, accelerator="cpu", max_epochs=1, barebones=True
        )
        trainer.fit(Gan(), DataLoader(range(5)))
        strategy.training.close()
        self.assertEqual(([0, 1, 2, 3, 4], 5), (seen, strategy.training.steps_taken))


@needs()
class Hooks(unittest.TestCase):
    def begin(self):
        net = nn.Linear(1, 1)
        net(torch.ones(1)).backward()
        optimizer = torch.optim.Adam(net.parameters())
        training = dpwa.Training(net, optimizer, 100, name="w1", config_file=cluster(1, DEFAULT))
        self.addCleanup(training.close)
        return training, optimizer

    def test_torch_compile_does_not_trace_into_dpwa(self):
        from torch._dynamo import convert_frame

        training, optimizer = self.begin()
        step = torch.compile(optimizer.step, backend="eager")
        with mock.patch.object(
            convert_frame, "_compile", wraps=convert_frame._compile
        ) as compile_frame:
            for _ in range(3):
                step()

        packages = {
            call.args[1]["__name__"].partition(".")[0] for call in compile_frame.call_args_list
        }
        self.assertEqual((3, {"torch"}), (training.steps_taken, packages))

    def test_a_subclass_takes_one_step_at_a_time_also_after_an_exception(self):
        class Subclass(torch.optim.SGD):
            def step(self, closure=None):
                super().step(closure)

        net = nn.Linear(1, 1)
        # An instance gives its class the hooks.
        _, optimizer = (kind(net.parameters(), 0.1) for kind in (torch.optim.SGD, Subclass))
        with dpwa.Training(
            net, optimizer, 100, name="w1", config_file=cluster(1, DEFAULT)
        ) as training:
            torch.optim.lr_scheduler.StepLR(optimizer, 1)  # wraps step() too
            self.assertRaises(ZeroDivisionError, optimizer.step, lambda: 1 / 0)
            optimizer.step()
            optimizer.step()
        self.assertEqual(2, training.steps_taken)

    def test_the_first_step_of_a_warm_up_counts_although_its_rate_is_zero(self):
        training, optimizer = self.begin()
        optimizer.param_groups[0]["lr"] = 0
        optimizer.step(closure=None)
        self.assertEqual(1, training.steps_taken)

    def test_a_step_that_is_captured_in_a_cuda_graph_is_rejected(self):
        _, optimizer = self.begin()
        is_capturing = mock.patch.multiple(
            torch.cuda, is_initialized=lambda: True, is_current_stream_capturing=lambda: True
        )
        with is_capturing, self.assertRaisesRegex(RuntimeError, "CUDA graph"):
            optimizer.step()
