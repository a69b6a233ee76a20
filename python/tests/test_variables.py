"""Reading and writing the variables of a running function, which differs between Pythons.

It needs only the standard library, so tests/python.sh --scripts also runs it with our oldest and
our newest Python.
"""

import runpy
import unittest
import weakref
from pathlib import Path

# An import would load the whole package.
SOURCE = Path(__file__).parents[1] / "src/dpwa/_integrations/accelerate/variables.py"
Variables = runpy.run_path(str(SOURCE))["Variables"]


def find(name="counter"):
    return Variables.of_caller_with([name])


class Tensor:
    pass


class RunningFunctions(unittest.TestCase):
    def test_a_loop_goes_on_from_the_value_that_is_written(self):
        seen = []
        counter = 0
        while counter < 10:
            variables = find()
            variables.write("counter", variables.read()["counter"] + 3)
            counter += 1
            seen.append(counter)
        self.assertEqual([4, 8, 12], seen)

    def test_a_write_changes_no_other_variable(self):
        counter, other, deleted = 0, "old", 1
        variables = find()
        variables.read()
        other = "new"
        del deleted
        variables.write("counter", 5)
        self.assertEqual((5, "new"), (counter, other))
        self.assertNotIn("deleted", variables.read())

    def test_a_closure_sees_the_write(self):
        counter = 0

        def read():
            return counter

        find().write("counter", 7)
        self.assertEqual(7, read())

    def test_a_deleted_tensor_is_freed_at_once(self):
        counter, tensor = 0, Tensor()
        reference = weakref.ref(tensor)
        find().write("counter", find().read()["counter"] + 1)
        del tensor
        self.assertEqual((1, None), (counter, reference()))

    def test_the_nearest_caller_that_has_assigned_the_variable_is_found(self):
        def not_yet_assigned():
            find().write("counter", 2)
            counter = 100
            return counter

        counter = 1
        not_yet_assigned()
        self.assertEqual(2, counter)
        self.assertIsNone(find("no_such_name"))

    def test_the_top_level_of_a_script_and_its_global_variables(self):
        script = {"find": find}
        exec(
            "counter, flag = 1, False\n"
            "find().write('counter', 5)\n"
            "def train(step):\n"
            "    find('step').write('flag', find('step').read()['counter'] == 5)\n"
            "train(0)\n",
            script,
        )
        self.assertEqual((5, True), (script["counter"], script["flag"]))


if __name__ == "__main__":
    unittest.main()
