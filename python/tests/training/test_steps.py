"""Where a step of the training ends, and what Dpwa's hooks do in an optimizer's step."""

import itertools
from unittest import mock

import pytest
import torch
from torch import nn
from torch.utils.data import DataLoader

import dpwa
from tests.support.clusters import DEFAULT, cluster
from tests.support.logs import Warnings
from tests.support.skips import needs, needs_pytorch_2_6

pytestmark = needs_pytorch_2_6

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


class Gan:
    """The training of a generator and a critic, each with its own optimizer."""

    def __init__(self, exit_stack):
        self.exit_stack = exit_stack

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
        self.exit_stack.callback(training.close)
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
        assert "".join(events).strip() == expected


@pytest.fixture
def gan(exit_stack):
    return Gan(exit_stack)


class TestSeveralOptimizers:
    @pytest.mark.parametrize("expected", ORDERS.values(), ids=list(ORDERS))
    def test_a_step_ends_after_all_optimizers_step_or_at_the_next_batch(self, gan, expected):
        training = gan.begin(loader=DataLoader(range(100)))
        gan.assert_steps(training, gan.loader, expected)

    @pytest.mark.parametrize("expected", ORDERS.values(), ids=list(ORDERS))
    def test_without_a_loader_a_step_ends_when_all_have_stepped_or_else_when_done_is_read(
        self, gan, expected
    ):
        training = gan.begin()
        gan.assert_steps(training, iter(lambda: training.done, True), expected)

    def test_a_step_has_all_its_batches_although_an_optimizer_is_idle(self, gan):
        training = gan.begin(loader=DataLoader(range(100)), accumulation=3)
        gan.assert_steps(training, gan.loader, "c c c| c c cg| c c c|")

    def test_a_loop_that_never_ends_a_step_gets_a_warning(self, gan):
        gan.begin()
        with Warnings() as lines:
            for _ in range(500):
                gan.optimizers["c"].step()
        assert len(lines) == 1
        assert "has not been averaged" in lines[0]

    def test_a_schedule_ends_with_the_run_although_an_optimizer_is_idle_in_every_other_step(
        self, gan
    ):
        training = gan.begin(
            steps=20,
            create_scheduler=lambda: torch.optim.lr_scheduler.LinearLR(
                gan.optimizers["c"], 1, 0, 20
            ),
        )
        scheduler = gan.scheduler
        for letters in itertools.cycle(["cg", "c"]):
            if training.done:
                break
            for letter in letters:
                gan.optimizers[letter].step()
            scheduler.step()
        assert (training.steps_taken, scheduler.last_epoch) == (20, 19)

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
        assert (seen, strategy.training.steps_taken) == ([0, 1, 2, 3, 4], 5)


@pytest.fixture
def begin_training(exit_stack):
    def begin_training():
        net = nn.Linear(1, 1)
        net(torch.ones(1)).backward()
        optimizer = torch.optim.Adam(net.parameters())
        training = dpwa.Training(net, optimizer, 100, name="w1", config_file=cluster(1, DEFAULT))
        exit_stack.callback(training.close)
        return training, optimizer

    return begin_training


class TestHooks:
    def test_torch_compile_does_not_trace_into_dpwa(self, begin_training):
        from torch._dynamo import convert_frame

        training, optimizer = begin_training()
        step = torch.compile(optimizer.step, backend="eager")
        with mock.patch.object(
            convert_frame, "_compile", wraps=convert_frame._compile
        ) as compile_frame:
            for _ in range(3):
                step()

        packages = {
            call.args[1]["__name__"].partition(".")[0] for call in compile_frame.call_args_list
        }
        assert (training.steps_taken, packages) == (3, {"torch"})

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
            with pytest.raises(ZeroDivisionError):
                optimizer.step(lambda: 1 / 0)
            optimizer.step()
            optimizer.step()
        assert training.steps_taken == 2

    def test_the_first_step_of_a_warm_up_counts_although_its_rate_is_zero(self, begin_training):
        training, optimizer = begin_training()
        optimizer.param_groups[0]["lr"] = 0
        optimizer.step(closure=None)
        assert training.steps_taken == 1

    def test_a_step_that_is_captured_in_a_cuda_graph_is_rejected(self, begin_training):
        _, optimizer = begin_training()
        is_capturing = mock.patch.multiple(
            torch.cuda, is_initialized=lambda: True, is_current_stream_capturing=lambda: True
        )
        with is_capturing, pytest.raises(RuntimeError, match="CUDA graph"):
            optimizer.step()
