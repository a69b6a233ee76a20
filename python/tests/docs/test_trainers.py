"""The examples for Keras and fastai in docs/guides/trainers.md, taken from the page itself."""

import os
import time

import pytest
import torch
from torch import nn
from torch.utils.data import TensorDataset

import dpwa
from tests.support.guides import from_guide
from tests.support.skips import needs

pytestmark = [pytest.mark.trainers, needs("keras", "fastai")]

SAMPLES = 640
EPOCHS = 3
RATE = 0.02
KERAS_RATE = 0.002


def data():
    """Returns inputs whose first column is their number, and targets that are easy to learn."""
    inputs = torch.randn(SAMPLES, 4, generator=torch.Generator().manual_seed(0))
    inputs[:, 0] = torch.arange(SAMPLES) / SAMPLES
    return inputs, inputs[:, 1:].sum(1, keepdim=True)


def note(me, inputs):
    is_first = not os.path.exists(f"samples{me.rank}")
    with open(f"samples{me.rank}", "a") as file:
        print(*(SAMPLES * inputs[:, 0]).round().int().tolist(), file=file)
    if is_first:
        me.barrier.wait()
    time.sleep(0.02)  # sparse gossip sends by the clock


def with_keras(me, stops):
    os.environ.update(KERAS_BACKEND="torch", KERAS_HOME=os.getcwd())
    dpwa.init()
    import keras

    # Without a hidden layer, the loss after so few steps would depend on the signs of four weights.
    keras.utils.set_random_seed(0)
    hidden = [keras.layers.BatchNormalization(), keras.layers.Dense(256, "relu")]
    model = keras.Sequential([keras.Input([4]), *hidden, keras.layers.Dense(1)])
    model.compile(keras.optimizers.AdamW(KERAS_RATE), "mse")
    train_step = model.train_step
    rates = []

    def noted_step(batch):
        note(me, batch[0])
        return train_step(batch)

    def update_step(gradients, weights, rate, original=model.optimizer._backend_update_step):
        rates.append(float(rate))
        original(gradients, weights, rate)

    model.train_step = noted_step
    model.optimizer._backend_update_step = update_step
    callbacks = [keras.callbacks.EarlyStopping("loss", min_delta=100)] if stops else []
    result = from_guide("fit_keras")(
        model, TensorDataset(*data()), 8, EPOCHS, lambda x: 1 - x, callbacks=callbacks, verbose=0
    )
    result.save("model.keras", model.save)
    result.save("model.weights.h5", model.save_weights)
    me.barrier.wait()
    loss = keras.saving.load_model("model.keras").evaluate(*data(), verbose=0)
    return result.summary, loss, rates


def with_fastai(me, stops):
    dpwa.init()
    from fastai.callback import schedule  # noqa: F401 (it adds fit_one_cycle)
    from fastai.callback.core import Callback, CancelFitException
    from fastai.data.core import DataLoaders
    from fastai.learner import Learner

    rates = []

    class Notes(Callback):
        def before_step(self):
            note(me, self.x)

        def after_epoch(self):
            if stops:
                raise CancelFitException

    def note_rate(weight, lr, **_):
        rates.append(lr)

    inputs, targets = data()
    samples = list(zip(inputs, targets))
    loaders = DataLoaders.from_dsets(samples, samples[:16], bs=8, device="cpu")
    learn = Learner(loaders, nn.Linear(4, 1), nn.functional.mse_loss, cbs=Notes())
    learn.create_opt()
    learn.opt.cbs.append(note_rate)
    worker = from_guide("Worker", Callback=Callback)()
    learn.fit_one_cycle(EPOCHS, 2 * RATE, cbs=worker)
    worker.result.save("model.pt", lambda path: torch.save(learn.model.state_dict(), path))
    me.barrier.wait()
    learn.model.load_state_dict(torch.load("model.pt"))
    loss = nn.functional.mse_loss(learn.model(inputs), targets).item()
    return worker.result.summary, loss, rates


def with_wrapper_of_fastai(me):
    from fastai.optimizer import OptimWrapper

    model = nn.Linear(4, 1)
    optimizer = OptimWrapper(model.parameters(), torch.optim.AdamW, lr=RATE)
    with dpwa.Training(model, optimizer, steps=3) as training:
        optimizer.set_hyper("lr", 2 * RATE)
        optimizer.step()
        return training.steps_taken


def check_training(workspace, program, peak_rate):
    for summary, loss, rates in workspace.team(2).run(program, False):
        assert (summary.outcome, summary.samples_unread) == ("completed", 0)
        assert loss < 0.1  # it starts at about 3
        # Two workers raise the rate, and the schedule reaches its end.
        assert max(rates) > 1.05 * peak_rate
        assert rates[-1] < 0.1 * peak_rate
    workspace.assert_read(SAMPLES, EPOCHS)
    assert workspace.samples().total() < 1.25 * EPOCHS * SAMPLES


def check_stop(workspace, program):
    for summary, _, _ in workspace.team(2).run_each(program, True, False):
        assert (summary.outcome, summary.stopped_by) == ("stopped", "w1")


@pytest.fixture
def method():
    return "sparse"


def test_keras_shares_the_samples_and_follows_the_schedule(workspace, tmp_path):
    check_training(workspace, with_keras, KERAS_RATE)
    assert "not averaged" not in (tmp_path / "output0").read_text()
    assert (tmp_path / "model.weights.h5").exists()


def test_fastai_shares_the_samples_and_follows_the_schedule(workspace):
    check_training(workspace, with_fastai, 2 * RATE)


def test_early_stopping_of_keras_ends_the_run(workspace):
    check_stop(workspace, with_keras)


def test_a_cancelled_fit_of_fastai_ends_the_run(workspace):
    check_stop(workspace, with_fastai)


def test_the_wrapper_of_fastai_needs_no_marks(workspace):
    assert workspace.team(1).run(with_wrapper_of_fastai) == [1]
