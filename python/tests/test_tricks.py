"""The tricks of docs/concepts/architecture.md whose situations are hard to arrange in a real run.

Most tests call one method with a mock for ``self``. They show that Dpwa applies the trick, and not
how the framework reacts to it.
"""

import unittest
from unittest import mock

import torch
from teams import needs


@needs("transformers", "accelerate")
class Trainer(unittest.TestCase):
    def test_a_checkpoint_never_looks_older_than_the_latest(self):
        from dpwa._integrations.transformers.main_process import TrainerMainProcess

        for step, best, expected in (30, None, 41), (40, 40, 41), (40, 20, 40), (50, 40, 50):
            role = mock.Mock(_latest_step=40)
            role._trainer.state = mock.Mock(global_step=step, best_global_step=best)
            TrainerMainProcess.claim_checkpoint(role)
            self.assertEqual(expected, role._trainer.state.global_step)

    def test_the_trainer_does_not_rotate_while_it_saves(self):
        from dpwa._integrations.transformers.main_process import TrainerMainProcess

        args = mock.Mock(output_dir="out", save_total_limit=2)
        role = mock.MagicMock(_has_final_checkpoint=False)
        role._trainer.args = args
        limits = []
        TrainerMainProcess.save_checkpoint(role, lambda: limits.append(args.save_total_limit))
        self.assertEqual(([None], 2), (limits, args.save_total_limit))

    def test_the_trainer_ends_at_the_last_step_of_the_run(self):
        from dpwa._integrations.transformers.progress import Progress

        for is_done, expected in (False, 100), (True, 70):
            progress = mock.Mock(_session=mock.Mock(step=70), _training=mock.Mock(done=is_done))
            state = mock.Mock(max_steps=100)
            Progress.end_step(progress, mock.Mock(), state)
            self.assertEqual(expected, state.max_steps)

    def test_a_complete_run_replaces_the_epoch(self):
        from dpwa._integrations.transformers import worker as module

        names = ["TrainerMainProcess", "TrainerHistory", "Progress", "internals"]
        for is_done in False, True:
            worker = mock.MagicMock()
            training = worker.session.prepare.return_value
            training.done = is_done
            training.core.feed.split = 1
            with mock.patch.multiple(module, **dict.fromkeys(names, mock.DEFAULT)) as mocks:
                module.TrainerWorker.join_run(worker, mock.MagicMock())
            self.assertEqual(is_done, mocks["internals"].replace_epochs.called)

    def test_the_final_model_is_pushed_only_after_the_save(self):
        from dpwa._integrations.transformers import methods

        def save_model(output_dir=None, _internal_call=False):
            events.append("written" if _internal_call else "written and pushed")

        def save(path, write, all_ranks):
            write("temporary")
            events.append("renamed")
            return path

        events = []
        worker = mock.Mock()
        worker.trainer.dpwa.core.merge.return_value.save = save
        worker.trainer.dpwa.core.on_next_training = None
        worker.trainer.push_to_hub = lambda **_: events.append("pushed")
        methods.save_model(worker, save_model, "out")
        self.assertEqual(["written", "renamed", "pushed"], events)


@needs("lightning")
class Lightning(unittest.TestCase):
    def test_the_strategy_gets_the_device_of_the_trainer(self):
        import lightning

        from dpwa._integrations.lightning import strategy as module

        with mock.patch.object(module, "Session"):
            strategy = module.DpwaStrategy()
        lightning.Trainer(strategy=strategy, accelerator="cpu", logger=False)
        self.assertEqual([torch.device("cpu")], strategy.parallel_devices)

    def test_the_loss_is_recognized_under_any_name(self):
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
        self.assertEqual([{"error": 3.0, "accuracy": 0.5}], logged)

    def test_a_new_main_process_starts_its_progress_bar(self):
        from dpwa._integrations.lightning.main_process import LightningMainProcess

        role = mock.Mock()
        LightningMainProcess._start_progress_bar(role)
        calls = [name for name, *_ in role._trainer.progress_bar_callback.method_calls]
        self.assertEqual(["enable", "on_train_start", "on_train_epoch_start"], calls)

    def test_a_resume_lifts_the_limits(self):
        from dpwa._integrations.lightning.fit import UNLIMITED, Fit

        for checkpoint, expected in (None, 100), ("last.ckpt", UNLIMITED):
            fit = mock.Mock(plan=mock.Mock(steps=100), _trainer=mock.Mock(ckpt_path=checkpoint))
            fit.plan.start.follows_fit = False
            loop = fit._trainer.fit_loop.epoch_loop
            loop.max_steps = 100
            Fit.suspend_limits(fit)
            self.assertEqual(expected, loop.max_steps)

    def test_signal_handlers_are_restored_before_the_session_finishes(self):
        from dpwa._integrations.lightning.fit import Fit

        fit = mock.Mock()
        fit._session.finish.side_effect = fit._trainer._signal_connector.teardown.assert_called_once
        Fit.finish(fit)
        fit._session.finish.assert_called_once()
