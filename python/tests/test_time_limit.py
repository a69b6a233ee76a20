"""A run that a time limit has stopped can go on, but one that early stopping has ended cannot.

SuspensionTests.cs tests the rules.
"""

import base64
import sys
from pathlib import Path

import markers
import torch
from teams import TIMEOUT, InFolder, needs
from test_relay import Machines
from torch import nn
from torch.utils.data import DataLoader

import dpwa

CONTINUES = "To continue the run, resume from its last checkpoint."
STEPS = 60
DATA = [{"labels": number} for number in range(STEPS)]

# It takes the steps in its first argument, and resumes if it has a second.
PROGRAM = f"""
import sys
sys.path.append({str(Path(__file__).parent)!r})
import test_time_limit as test
summary = test.with_trainer([test.time_limit(int(sys.argv[1]))], resumes=len(sys.argv) > 2)
print("Outcome:", summary.outcome, summary.samples_read)
"""


class Net(nn.Linear):
    def __init__(self):
        super().__init__(1, 1)

    def forward(self, labels):
        return {"loss": (self.weight - 1).square().sum()}


def time_limit(steps):
    from transformers import TrainerCallback

    class TimeLimit(TrainerCallback):
        def on_step_end(self, args, state, control, **_):
            control.should_training_stop |= state.global_step >= steps

    return TimeLimit()


def with_trainer(callbacks, resumes=False, output_dir="../out", **options):
    from transformers import Trainer, TrainingArguments

    from dpwa.transformers import prepare_trainer

    args = TrainingArguments(
        output_dir,
        use_cpu=True,
        disable_tqdm=True,
        report_to="none",
        num_train_epochs=1,
        per_device_train_batch_size=1,
        **options,
    )
    trainer = Trainer(Net(), args, train_dataset=DATA, eval_dataset=DATA[:1], callbacks=callbacks)
    prepare_trainer(trainer).train(resume_from_checkpoint=resumes)
    return trainer.dpwa.summary


def with_lightning(ckpt_path=None, **options):
    import lightning as L

    from dpwa.lightning import DpwaStrategy

    class Module(L.LightningModule):
        def __init__(self):
            super().__init__()
            self.net = Net()

        def training_step(self, batch):
            self.log("score", 1.0)
            return self.net(**batch)["loss"]

        def configure_optimizers(self):
            return torch.optim.SGD(self.parameters(), 0.01)

    strategy = DpwaStrategy()
    trainer = L.Trainer(
        strategy=strategy,
        accelerator="cpu",
        max_epochs=10,
        logger=False,
        enable_checkpointing=False,
        enable_progress_bar=False,
        **options,
    )
    trainer.fit(Module(), DataLoader(DATA[:2]), ckpt_path=ckpt_path)
    return strategy.training.summary


@needs("transformers", "accelerate", "lightning")
class Causes(InFolder):
    def assert_stopped(self, summary, can_continue):
        self.assertEqual(("stopped", can_continue), (summary.outcome, CONTINUES in str(summary)))

    @markers.versions
    def test_only_the_trainers_early_stopping_completes_the_run(self):
        from transformers import EarlyStoppingCallback

        options = dict(
            output_dir=str(self.folder),
            eval_strategy="steps",
            eval_steps=1,
            metric_for_best_model="loss",
        )
        impatient = EarlyStoppingCallback(1, early_stopping_threshold=100)
        patient = EarlyStoppingCallback(100)

        self.assert_stopped(with_trainer([impatient], **options), can_continue=False)
        self.assert_stopped(with_trainer([patient, time_limit(2)], **options), can_continue=True)

    @markers.versions
    def test_only_lightnings_early_stopping_completes_the_run(self):
        from lightning.pytorch.callbacks import EarlyStopping, LambdaCallback

        def stop(trainer, *_):
            trainer.should_stop = True

        impatient = EarlyStopping("score", patience=1)
        others = [EarlyStopping("score", patience=100), LambdaCallback(on_train_batch_end=stop)]

        self.assert_stopped(with_lightning(callbacks=[impatient]), can_continue=False)
        self.assert_stopped(with_lightning(callbacks=others), can_continue=True)


def resume_without_time_left(me, seconds):
    import lightning as L

    state = dict(epoch=0, global_step=0, callbacks={"Timer": {"time_elapsed": {"train": seconds}}})
    weights = {f"net.{name}": value for name, value in Net().state_dict().items()}
    state |= {"state_dict": weights, "pytorch-lightning_version": L.__version__}
    torch.save(state, "last.ckpt")
    try:
        with_lightning(ckpt_path="last.ckpt", max_time={"seconds": seconds})
    except dpwa.ConfigurationError as error:
        return str(error)


@needs("lightning")
class Requeue(InFolder):
    @markers.versions
    def test_a_checkpoint_that_has_used_up_max_time_is_refused(self):
        (error,) = self.team(2).run(resume_without_time_left, 60)
        self.assertIn("trained for 60 s, which has used up max_time", error)


@markers.slow
@needs("transformers", "accelerate")
class Jobs(Machines):
    def job(self, machine, run, *arguments):
        """Runs a job with these options of ``dpwa run``, and returns its exit code and output."""
        command = [sys.executable, "-c", PROGRAM, *map(str, arguments)]
        process = self.start(machine, "run", *run, "--wait", "0", "--", *command)
        return process.wait(TIMEOUT), Path(f"{machine}.log").read_text()

    def check(self, run, second_machine, restart_relay=lambda: None):
        code, output = self.job("first", run, 10)
        self.assertEqual((0, True), (code, CONTINUES in output), output)
        restart_relay()

        code, output = self.job(second_machine, run, 2 * STEPS)
        self.assertEqual((1, True), (code, "--continue-anyway" in output), output)

        code, output = self.job(second_machine, run, 2 * STEPS, "resume")
        self.assertEqual((0, True), (code, f"Outcome: completed {STEPS}" in output), output)

    def check_with_relay(self, *options):
        token = self.new_token()
        relays = []

        def restart_relay():
            for relay in relays:
                relay.terminate()
                relay.wait(TIMEOUT)
            relays.append(self.start("relay", "relay", token, *options))
            self.await_line("relay", "listens")

        restart_relay()
        self.check(["--join", token], "second", restart_relay)

    def test_with_a_relay_that_keeps_the_model(self):
        self.check_with_relay("--keep", "runs")

    def test_with_a_relay_that_only_forwards(self):
        self.check_with_relay()

    def test_without_a_relay(self):
        token = self.new_token()
        # The token has a key of 16 bytes and the world size before its address, and a CRC after it.
        address = base64.urlsafe_b64decode(token.removeprefix("dpwa1-") + "==")[18:-4].decode()
        self.check(["--join", token, "--address", address], "first")
