"""What becomes of a recipe on several workers: its accumulation, its learning rate and its time
constants.
"""

import copy
import json
import math
import pickle
import unittest
from pathlib import Path

import markers
import torch
from teams import TIMEOUT, InFolder, needs
from test_adapters import cluster
from torch import nn
from torch.optim.swa_utils import AveragedModel
from torch.utils.data import DataLoader

import dpwa
from dpwa._integrations.accumulation import choose_split
from dpwa._native import abi
from dpwa._schedules.factor import StepRates

# An epoch has 83 batches, so its last step is short.
SAMPLES = 166
BATCH = 2
WHOLE = 8
EPOCHS = 2
STEPS = EPOCHS * 11


class Probe(nn.Module):
    """The loss has the gradient 1, so that a step shows whether it was the mean of its batches.

    It alternates between 0 and 2.
    """

    def __init__(self, me):
        super().__init__()
        self.weight = nn.Parameter(torch.ones(1))
        self.me = me
        self.batches = 0
        self.steps = []

    def forward(self, number, labels=None):
        if not (self.steps or self.batches):
            self.me.barrier.wait(TIMEOUT)
        self.batches += 1
        with open(f"samples{self.me.rank}", "a") as file:
            print(*number.tolist(), file=file)
        return {"loss": (self.weight - self.weight.detach()).sum() + 2 * (self.batches % 2)}

    def create_optimizer(self):
        optimizer = torch.optim.SGD(self.parameters(), 0.01)
        optimizer.register_step_post_hook(self._stepped)
        return optimizer

    def _stepped(self, *_):
        self.steps.append((self.batches, round(self.weight.grad.item(), 5)))
        self.batches = 0


def data():
    return [{"number": number} for number in range(SAMPLES)]


def with_trainer(me, options):
    from transformers import Trainer, TrainerCallback, TrainingArguments

    from dpwa.transformers import prepare_trainer

    class Watch(TrainerCallback):
        def on_step_end(self, args, state, control, **_):
            seen.append((int(state.global_step), args.gradient_accumulation_steps))

        def on_log(self, args, state, control, logs, **_):
            assert logs.get("loss", 0) <= 2, logs

    class Dependent(Trainer):
        reward_funcs = ()

    dpwa.init()
    net = Probe(me)
    seen = []
    resumes = options.pop("resumes", False)
    args = TrainingArguments(
        "out",
        use_cpu=True,
        disable_tqdm=True,
        save_steps=5,
        num_train_epochs=EPOCHS,
        max_grad_norm=0,
        logging_steps=4,
        max_steps=options.pop("max_steps", -1),
        per_device_train_batch_size=BATCH,
        gradient_accumulation_steps=WHOLE,
    )
    kind = Dependent if options.pop("depends", False) else Trainer
    trainer = prepare_trainer(
        kind(
            net,
            args,
            train_dataset=data(),
            callbacks=[Watch()],
            optimizers=(net.create_optimizer(), None),
        ),
        **options,
    )
    trainer.train(resumes and "out/checkpoint-5")
    return net, seen, trainer.dpwa


def with_lightning(me, options):
    import lightning as L
    from lightning.pytorch.callbacks import ModelCheckpoint

    from dpwa.lightning import DpwaStrategy

    class Module(L.LightningModule):
        def __init__(self):
            super().__init__()
            self.net = net

        def training_step(self, batch):
            self.log("flat", 1.0)
            return self.net(**batch)["loss"]

        def on_train_batch_end(self, output, batch, index):
            is_end = (index + 1) % trainer.accumulate_grad_batches == 0 or trainer.is_last_batch
            assert (not is_end or net.batches == 0) and trainer.estimated_stepping_batches == STEPS
            if is_end:
                seen.append((int(self.global_step), trainer.accumulate_grad_batches))

        def configure_optimizers(self):
            self.plateau = torch.optim.lr_scheduler.ReduceLROnPlateau(
                net.create_optimizer(), patience=STEPS
            )
            return [self.plateau.optimizer], [
                {"scheduler": self.plateau, "interval": "step", "monitor": "flat"}
            ]

        def on_train_end(self):
            assert (
                trainer.strategy.training.core.feed.split == 1
                or 0 < self.plateau.last_epoch <= STEPS
            )

    class Dependent(Module):
        def configure_gradient_clipping(self, optimizer, **_):
            nn.utils.clip_grad_value_(self.parameters(), 2)

    net = Probe(me)
    seen = []
    resumes = options.pop("resumes", False)
    steps = options.pop("max_steps", -1)
    module = Dependent() if options.pop("depends", False) else Module()
    trainer = L.Trainer(
        strategy=DpwaStrategy(**options),
        accelerator="cpu",
        max_epochs=EPOCHS if steps < 0 else -1,
        max_steps=steps,
        accumulate_grad_batches=WHOLE,
        logger=False,
        enable_progress_bar=False,
        enable_model_summary=False,
        callbacks=ModelCheckpoint("out", "{step}", every_n_train_steps=5, save_top_k=-1),
    )
    trainer.fit(module, DataLoader(data(), BATCH), ckpt_path="out/step=5.ckpt" if resumes else None)
    return net, seen, trainer.strategy.training


def train(me, options):
    net, seen, training = globals()[f"with_{options.pop('framework')}"](me, options)
    return {
        "steps": net.steps,
        "seen": seen,
        "summary": training.summary,
        "metrics": training.metrics,
        "weight": net.weight.item(),
        "planned": training.steps,
    }


class Splits(unittest.TestCase):
    def test_the_split_is_the_smallest_divisor_that_reaches_the_workers(self):
        for accumulation, workers, split in (
            (4, 1, 1),
            (4, 2, 2),
            (4, 3, 4),
            (4, 64, 4),
            (12, 5, 6),
            (7, 2, 7),
            (1, 4, 1),
            (8, 1.5, 2),
            (8, 0.5, 1),
        ):
            self.assertEqual(split, choose_split(accumulation, workers), (accumulation, workers))


class AccumulationCases:
    def run_on(self, workers, world_size=None, **options):
        team = self.team(
            workers, world_size=world_size, settings="timeout_ms: 300\n" if world_size else ""
        )
        return team.run(train, *[{"framework": self.framework, **options}] * workers)

    def assert_accumulates(self, batches, results):
        steps = [step for result in results for step in result["steps"]]
        self.assertEqual((batches, 1), max(set(steps), key=steps.count))
        self.assertEqual((batches, 1), tuple(map(max, zip(*steps))))
        for result in results:
            self.assertEqual((result["planned"], WHOLE), result["seen"][-1])
            # Transformers 4.51 does not count the short steps.
            self.assertIn(result["planned"], (STEPS, STEPS - EPOCHS))
            self.assertEqual("completed", result["summary"].outcome)

    def test_three_workers_divide_an_accumulation_of_eight_by_four_and_the_program_sees_its_own_steps(
        self,
    ):
        results = self.run_on(3)

        self.assert_accumulates(2, results)
        self.assert_read(SAMPLES, EPOCHS)
        self.assertRegex(
            str(results[0]["summary"]),
            f"Recipe: 2[12] steps, run as.*accumulation 2 instead of {WHOLE}",
        )
        self.assertAlmostEqual(1, results[0]["metrics"].loss_since(dpwa.Metrics()), delta=0.2)
        self.assertIn(", accumulation 2 instead of 8, ", (self.folder / "output0").read_text())

    def test_one_of_four_workers_moves_the_weights_as_far_as_one_process_and_resumes_alone_with_the_same_split(
        self,
    ):
        (result,) = self.run_on(1, world_size=4, max_steps=STEPS)

        self.assert_accumulates(2, [result])
        self.assertAlmostEqual(EPOCHS * SAMPLES, self.samples().total(), delta=2 * BATCH)
        self.assertAlmostEqual(0.01 * STEPS * self.mean_rate, 1 - result["weight"], delta=0.02)
        self.assert_outputs(result)
        self.assert_accumulates(2, self.run_on(1, max_steps=STEPS, resumes=True))

    @markers.slow
    def test_the_accumulation_is_kept_on_request_with_own_data_and_in_a_listed_case(self):
        for options in {"divide_accumulation": False}, {"divide_data": False}, {"depends": True}:
            with self.subTest(**options):
                self.assert_accumulates(WHOLE, self.run_on(2, **options))
        self.assertRegex((self.folder / "output0").read_text(), r"Method \S+, learning rate")


@markers.versions
@needs("transformers", "accelerate")
class Trainer(AccumulationCases, InFolder):
    framework = "trainer"
    mean_rate = 0.5

    def assert_outputs(self, result):
        self.assertEqual([(step, WHOLE) for step in range(1, STEPS + 1)], result["seen"])
        for step in 5, 10, 15, 20, STEPS:
            folder = Path(self.folder, "out", f"checkpoint-{step}")
            self.assertEqual(
                STEPS, json.loads((folder / "trainer_state.json").read_text())["max_steps"]
            )
            self.assertEqual(
                WHOLE,
                torch.load(
                    folder / "training_args.bin", weights_only=False
                ).gradient_accumulation_steps,
            )


@markers.versions
@needs("lightning")
class Lightning(AccumulationCases, InFolder):
    framework = "lightning"
    mean_rate = 1

    def assert_outputs(self, result):
        self.assertEqual(
            {f"step={step}.ckpt" for step in (5, 10, 15, 20)},
            {path.name for path in self.folder.glob("out/*")} - {"step=22.ckpt"},
        )


def keep_averages(me, _):
    """Returns by how many steps the count of a moving average lags the recipe, and the count of one
    that is updated rarely.
    """
    net = nn.Linear(1, 1)
    optimizer = torch.optim.SGD(net.parameters(), 0.01)
    often = AveragedModel(net)
    rarely = AveragedModel(net)
    loader = dpwa.join(
        net, optimizer, DataLoader(torch.rand(200, 1)), epochs=1, ema=[often, rarely]
    )
    lags = set()
    for step, batch in enumerate(loader):
        if step < 60:
            me.barrier.wait(TIMEOUT)
        net(batch).sum().backward()
        optimizer.step()
        often.update_parameters(net)
        if step in (10, 20):
            rarely.update_parameters(net)
            copies = copy.deepcopy(often), pickle.loads(pickle.dumps(often))
            copies[0].update_parameters(net)
            assert copies[0].n_averaged - 1 == copies[1].n_averaged == often.n_averaged
        if not loader.training.done:
            lags.add(round(200 * loader.training.progress) - int(often.n_averaged))
    loader.finish()
    return max(lags), int(rarely.n_averaged), "update_parameters" in vars(often)


class Shadow:
    """Counts the updates of its first parameter.

    Like the EMAModel of diffusers, it takes the parameters as an iterable.
    """

    def __init__(self, net):
        self.shadow_params = [one.detach().clone() for one in net.parameters()]
        self.updates = 0

    def step(self, parameters):
        self.updates += bool(list(parameters))


def pause_until_the_end(me, _):
    """Rank 0 pauses after ten steps, until its peer has read all samples.

    Returns the updates of the average.
    """
    net = nn.Linear(1, 1)
    optimizer = torch.optim.SGD(net.parameters(), 0.01)
    average = Shadow(net)
    loader = dpwa.join(
        net, optimizer, DataLoader(torch.rand(100, 1)), epochs=1, ema=average, method="sparse"
    )
    merge = loader.training.worker.final_merge
    loader.training.worker.final_merge = lambda **options: me.event.set() or merge(**options)
    for step, batch in enumerate(loader):
        if step < 10:
            me.barrier.wait(TIMEOUT)
        elif me.rank == 0:
            assert me.event.wait(TIMEOUT)
        net(batch).sum().backward()
        optimizer.step()
        average.step(net.parameters())
    loader.finish()
    return average.updates


@needs()
class TimeConstants(InFolder):
    def test_the_average_of_a_saver_that_has_paused_catches_up(self):
        updates, _ = self.team(2, settings="bootstrap: none\n").run(pause_until_the_end, None, None)
        self.assertGreater(updates, 70)

    def test_a_moving_average_takes_an_update_for_each_step_of_the_recipe(self):
        for lag, rare_updates, is_patched in self.team(2, settings="bootstrap: none\n").run(
            keep_averages, None, None
        ):
            self.assertLessEqual(lag, 3)
            self.assertEqual((2, False), (rare_updates, is_patched))


@needs()
class Optimizers(unittest.TestCase):
    def settings_in_step(self, optimizer):
        """Returns the settings that a scaled step changes."""
        own = dict(optimizer.param_groups[0])
        seen = {}
        StepRates([optimizer], is_scaled=True).scale(
            abi.Scale(learning_rate=2, weight_decay=0.5, workers=16, beta1_phase=1, beta2_power=2)
        )
        optimizer.register_step_pre_hook(lambda *_: seen.update(optimizer.param_groups[0]))
        optimizer.step(lambda: torch.zeros(()))
        self.assertEqual(own, optimizer.param_groups[0])
        return {key: value for key, value in seen.items() if value != own[key]}

    def test_each_kind_of_optimizer_gets_its_own_settings_and_only_during_a_step(self):
        betas = {"betas": (0.5, 0.999**2)}
        for name, kind, expected in [
            ("AdamW", abi.ADAM, {"lr": 0.2, "weight_decay": 0.05, **betas}),
            ("Adam", abi.ADAM, {"lr": 0.2, **betas}),
            ("SGD", abi.SGD, {"lr": 0.2}),
            ("RMSprop", abi.ADAPTIVE, {"lr": 0.2}),
            ("Adadelta", abi.UNSCALED, {}),
            ("Adafactor", abi.ADAPTIVE, {"lr": 0.2, "weight_decay": 0.05}),
            ("Muon", abi.ADAPTIVE, {"lr": 0.2, "weight_decay": 0.05}),
        ]:
            with self.subTest(name):
                optimizer = getattr(torch.optim, name)(
                    [nn.Parameter(torch.ones(2, 2))], lr=0.1, weight_decay=0.1
                )
                self.assertEqual(expected, self.settings_in_step(optimizer))
                self.assertEqual(kind, StepRates([optimizer], is_scaled=True).kind)

    def test_optimizers_of_other_packages_are_recognized_by_their_settings(self):
        class Optimizer2State(torch.optim.Optimizer):
            __module__ = "bitsandbytes.optim.optimizer"

            def step(self, closure):
                pass

        for name, more, changed in (
            ("adam", {}, "lr betas weight_decay"),
            ("lion", {}, "lr weight_decay"),
            ("prodigy", {"d0": 1e-6}, ""),
        ):
            optimizer = Optimizer2State(
                nn.Linear(1, 1).parameters(),
                {"lr": 0.001, "betas": (0.9, 0.99), "weight_decay": 0.1, **more},
            )
            optimizer.optimizer_name = name
            self.assertEqual(changed.split(), list(self.settings_in_step(optimizer)))

    def test_lr_factor_also_applies_to_own_data_but_not_without_scaling(self):
        for options, factor in ({}, 0.5), ({"divide_data": False}, 0.5), ({"scale_lr": False}, 1):
            net = nn.Linear(1, 1, bias=False)
            before = net.weight.item()
            optimizer = torch.optim.SGD(net.parameters(), 0.1)
            loader = dpwa.join(
                net,
                optimizer,
                DataLoader(range(9)),
                1,
                name="w1",
                config_file=cluster(2, "lr_factor: 0.5\n"),
                **options,
            )
            next(iter(loader))
            net.weight.sum().backward()
            optimizer.step()
            loader.training.close()
            self.assertAlmostEqual(factor, (before - net.weight.item()) / 0.1, places=4)

    def test_the_simulator_counts_only_the_workers_that_run(self):
        def create_worker(worker):
            net = nn.Linear(1, 1)
            worker.scale_lr(torch.optim.AdamW(net.parameters()), ddp_ranks=4)
            return net, lambda: factors.update({worker.progress > 0.5: worker.lr_factor})

        factors = {}
        dpwa.simulate(
            create_worker,
            "sparse",
            duration=20,
            step_time=1,
            points=1,
            outages=[(rank, 12, None) for rank in (1, 2, 3)],
        )
        self.assertEqual({False: 1, True: 0.5}, factors)

    @markers.slow
    def test_the_weights_decay_as_in_one_process_whatever_the_factor(self):
        def decay(method, split, config):
            def create_worker(worker):
                net = nn.ParameterList([torch.ones(4096)])
                optimizer = torch.optim.AdamW(net.parameters(), 0.002, weight_decay=0.02)
                worker.scale_lr(optimizer, ddp_ranks=split)

                def step():
                    net[0].grad = torch.randn(4096)
                    optimizer.step()

                return net, step

            curves = dpwa.simulate(
                create_worker,
                method,
                duration=800 * split / 4,
                step_time=1,
                points=1,
                config=config,
            )
            return -math.log(curves[method].model[0].mean().item())

        for method in "sparse", "ad-psgd":
            for split, config in (1, None), (1, "lr_factor: 1"), (2, None):
                with self.subTest(method, split=split, config=config):
                    self.assertAlmostEqual(
                        1, decay(method, split, config) / (800 * 0.002 * 0.02), delta=0.2
                    )

    @markers.slow
    def test_four_simulated_workers_beat_three_quarters_of_the_steps_of_one_process_with_the_factor_for_a_cautious_rate(
        self,
    ):
        def loss_after(steps, method, is_scaled=True):
            def create_worker(worker):
                net = nn.Linear(64, 16)
                optimizer = torch.optim.AdamW(net.parameters(), 3e-4)
                if is_scaled:
                    worker.scale_lr(optimizer)

                def step():
                    optimizer.zero_grad()
                    (loss := loss_of(net, 32)).backward()
                    optimizer.step()
                    return loss

                return net, step

            curves = dpwa.simulate(
                create_worker,
                method,
                duration=steps,
                step_time=1,
                points=1,
                evaluate=lambda net: loss_of(net, 4096),
                config="lr_factor: 4",
            )
            return curves[method].merged.evaluation

        def loss_of(net, samples):
            inputs = torch.randn(samples, 64)
            return (net(inputs) - inputs[:, :16]).square().mean()

        alone = loss_after(600, "alone")
        for method in "sparse", "ad-psgd":
            self.assertLess(loss_after(200, method), alone)
            self.assertGreater(loss_after(200, method, is_scaled=False), alone)
