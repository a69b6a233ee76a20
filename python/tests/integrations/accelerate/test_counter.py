"""The step counter of an unchanged script follows the run."""

import pytest

from tests.support.skips import needs_pytorch_2_6

pytestmark = needs_pytorch_2_6

CONDITIONS = {
    "multiple": lambda step: step % 50 == 0,
    "next step": lambda step: (step + 1) % 40 == 0,
    "equal": lambda step: step == 51,
    "listed": lambda step: step in (25, 75, 125),
    "guarded": lambda step: step >= 20 and step % 20 == 0,
    "two intervals": lambda step: step % 30 == 0 or step % 70 == 0,
}

PACES = {
    "fast": [step / 2 for step in range(1, 390)],
    "slow": [*range(7, 195, 7), 195, 195],
    "paused": [*range(1, 40, 2), *range(90, 195, 2)],
}


def steps_that_pass(test, clocks):
    """Returns the steps at which a script's test is true, while the run takes these values."""
    from dpwa._integrations.accelerate.counter import StepCounter
    from dpwa._integrations.accelerate.variables import Variables

    global_step = 0
    counter = StepCounter("global_step", 0)
    passed = []
    for clock in clocks:
        counter.advance(Variables.of_caller_with(["global_step"]), clock, 200, is_main=True)
        global_step += 1
        if test(global_step):
            passed.append(global_step)
    assert set(map(type, passed)) == {int}  # or else torch.load would reject them
    return passed


@pytest.mark.parametrize("test", CONDITIONS.values(), ids=list(CONDITIONS))
@pytest.mark.parametrize("clocks", PACES.values(), ids=list(PACES))
def test_the_script_sees_each_number_that_it_tests_once(test, clocks):
    expected = [step for step in range(1, 195) if test(step)]
    assert steps_that_pass(test, clocks) == expected


def test_a_short_interval_does_not_hold_the_counter_back():
    passed = steps_that_pass(lambda step: step % 2 == 0, range(20, 200, 20))
    assert passed[-1] >= 175
