"""Lets w1 die as the main process, and w2 take over."""

from tests.support.training import Net, Settings
from tests.support.waiting import TIMEOUT, until

# The highest loss counts as the best, so that the first checkpoint stays the best.
BEST = dict(
    eval_strategy="steps",
    eval_steps=20,
    save_steps=20,
    logging_steps=20,
    load_best_model_at_end=True,
    max_steps=120,
    metric_for_best_model="loss",
    greater_is_better=True,
    learning_rate=0.01,
)


def in_turn(me):
    """Returns a model with which w1 takes 50 steps alone and then dies, once w2 has joined."""
    if me.rank:
        me.barrier.wait(TIMEOUT)
    events = [] if me.rank else [("meet", 50), ("meet", 51), ("kill", 51)]
    return Net(me, Settings(starts_alone=True, events=events))


def take_over(me, training):
    """Lets w1 die when this worker has its state, and waits for the role."""
    if me.rank and not training.steps_taken:
        until(training.worker.core.read_main_state)
        me.barrier.wait(TIMEOUT)
        until(lambda: training.worker.status()["isMain"])
