"""The tricks of docs/internals/architecture.md whose situations are hard to arrange in a real run.

Most tests call one method with a mock for ``self``. They show that Dpwa applies the trick, and not
how the framework reacts to it.
"""

from unittest import mock

import pytest

from tests.support.skips import needs

pytestmark = needs("transformers", "accelerate")


@pytest.mark.parametrize(
    ("step", "best", "expected"), [(30, None, 41), (40, 40, 41), (40, 20, 40), (50, 40, 50)]
)
def test_a_checkpoint_never_looks_older_than_the_latest(step, best, expected):
    from dpwa._integrations.transformers.main_process import TrainerMainProcess

    role = mock.Mock(_latest_step=40)
    role._trainer.state = mock.Mock(global_step=step, best_global_step=best)
    TrainerMainProcess.claim_checkpoint(role)
    assert role._trainer.state.global_step == expected


def test_the_trainer_does_not_rotate_while_it_saves():
    from dpwa._integrations.transformers.main_process import TrainerMainProcess

    args = mock.Mock(output_dir="out", save_total_limit=2)
    role = mock.MagicMock(_has_final_checkpoint=False)
    role._trainer.args = args
    limits = []
    TrainerMainProcess.save_checkpoint(role, lambda: limits.append(args.save_total_limit))
    assert (limits, args.save_total_limit) == ([None], 2)


@pytest.mark.parametrize(("is_done", "expected"), [(False, 100), (True, 70)])
def test_the_trainer_ends_at_the_last_step_of_the_run(is_done, expected):
    from dpwa._integrations.transformers.progress import Progress

    progress = mock.Mock(_session=mock.Mock(step=70), _training=mock.Mock(done=is_done))
    state = mock.Mock(max_steps=100)
    Progress.end_step(progress, mock.Mock(), state)
    assert state.max_steps == expected


@pytest.mark.parametrize("is_done", [False, True])
def test_a_complete_run_replaces_the_epoch(is_done):
    from dpwa._integrations.transformers import worker as module

    names = ["TrainerMainProcess", "TrainerHistory", "Progress", "internals"]
    worker = mock.MagicMock()
    training = worker.session.prepare.return_value
    training.done = is_done
    training.core.feed.split = 1
    with mock.patch.multiple(module, **dict.fromkeys(names, mock.DEFAULT)) as mocks:
        module.TrainerWorker.join_run(worker, mock.MagicMock())
    assert mocks["internals"].replace_epochs.called == is_done


def test_the_final_model_is_pushed_only_after_the_save():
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
    assert events == ["written", "renamed", "pushed"]
