"""Reading and writing the variables of a running function, which differs between Pythons.

It needs only pytest, so tests/python.sh --scripts also runs it with our oldest and
our newest Python.
"""

import runpy
import weakref

from tests.support.paths import REPOSITORY

# An import would load the whole package.
SOURCE = REPOSITORY / "python/src/dpwa/_integrations/accelerate/variables.py"

Variables = runpy.run_path(str(SOURCE))["Variables"]


def find(name="counter"):
    return Variables.of_caller_with([name])


class Tensor:
    pass


def test_a_loop_goes_on_from_the_value_that_is_written():
    seen = []
    counter = 0
    while counter < 10:
        variables = find()
        variables.write("counter", variables.read()["counter"] + 3)
        counter += 1
        seen.append(counter)
    assert seen == [4, 8, 12]


def test_a_write_changes_no_other_variable():
    counter, other, deleted = 0, "old", 1
    variables = find()
    variables.read()
    other = "new"
    del deleted
    variables.write("counter", 5)
    assert (counter, other) == (5, "new")
    assert "deleted" not in variables.read()


def test_a_closure_sees_the_write():
    counter = 0

    def read():
        return counter

    find().write("counter", 7)
    assert read() == 7


def test_a_deleted_tensor_is_freed_at_once():
    counter, tensor = 0, Tensor()
    reference = weakref.ref(tensor)
    find().write("counter", find().read()["counter"] + 1)
    del tensor
    assert (counter, reference()) == (1, None)


def test_the_nearest_caller_that_has_assigned_the_variable_is_found():
    def not_yet_assigned():
        find().write("counter", 2)
        counter = 100
        return counter

    counter = 1
    not_yet_assigned()
    assert counter == 2
    assert find("no_such_name") is None


def test_the_top_level_of_a_script_and_its_global_variables():
    script = {"find": find}
    exec(
        "counter, flag = 1, False\n"
        "find().write('counter', 5)\n"
        "def train(step):\n"
        "    find('step').write('flag', find('step').read()['counter'] == 5)\n"
        "train(0)\n",
        script,
    )
    assert script["counter"] == 5
    assert script["flag"] is True
