"""The tricks of docs/internals/architecture.md whose situations are hard to arrange in a real run.

Most tests call one method with a mock for ``self``. They show that Dpwa applies the trick, and not
how the framework reacts to it.
"""

from unittest import mock

import torch

from tests.support.skips import needs

pytestmark = needs("lightning")


def test_the_strategy_gets_the_device_of_the_trainer():
    import lightning

    from dpwa._integrations.lightning import strategy as module

    with mock.patch.object(module, "Session"):
        strategy = module.DpwaStrategy()
    lightning.Trainer(strategy=strategy, accelerator="cpu", logger=False)
    assert strategy.parallel_devices == [torch.device("cpu")]


def test_the_loss_is_recognized_under_any_name():
    from dpwa._integrations.lightning import internals
    from dpwa._integrations.lightning.loss import RunLoss

    training = mock.Mock(steps_taken=0)
    training.metrics.loss_since.return_value = 3.0
    loss = RunLoss(mock.Mock(), training)
    metrics = {"error": 2.0, "accuracy": 0.5}
    with mock.patch.object(internals, "training_step_metrics", return_value=metrics.items()):
        loss.record(torch.tensor(2.0))
    logged = []
    loss.log_metrics(logged.append, metrics)
    assert logged == [{"error": 3.0, "accuracy": 0.5}]


def test_a_new_main_process_starts_its_progress_bar():
    from dpwa._integrations.lightning.main_process import LightningMainProcess

    role = mock.Mock()
    LightningMainProcess._start_progress_bar(role)
    calls = [name for name, *_ in role._trainer.progress_bar_callback.method_calls]
    assert calls == ["enable", "on_train_start", "on_train_epoch_start"]


def test_a_resume_lifts_the_limits():
    from dpwa._integrations.lightning.fit import UNLIMITED, Fit

    for checkpoint, expected in (None, 100), ("last.ckpt", UNLIMITED):
        fit = mock.Mock(plan=mock.Mock(steps=100), _trainer=mock.Mock(ckpt_path=checkpoint))
        fit.plan.start.follows_fit = False
        loop = fit._trainer.fit_loop.epoch_loop
        loop.max_steps = 100
        Fit.suspend_limits(fit)
        assert loop.max_steps == expected


def test_signal_handlers_are_restored_before_the_session_finishes():
    from dpwa._integrations.lightning.fit import Fit

    fit = mock.Mock()
    fit._session.finish.side_effect = fit._trainer._signal_connector.teardown.assert_called_once
    Fit.finish(fit)
    fit._session.finish.assert_called_once()
