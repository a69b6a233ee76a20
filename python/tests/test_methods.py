"""Methods that are written in Python: their blocks and their errors in virtual time, and on real
workers.
"""

import gc
import re
import traceback

import numpy
import pytest

import dpwa
from dpwa.adapters.numpy import DpwaNumpyAdapter
from tests.support.clusters import cluster
from tests.support.logs import Warnings
from tests.support.quadratic import quadratic, square
from tests.support.waiting import together

MOST_STEPS = 1_000_000


class Halfway(dpwa.OneWayMethod):
    def visit(self, block, weights):
        block.set_anchor(weights)
        if block.random.random() * weights.nbytes < block.budget:
            block.send_to_one(weights)

    def receive(self, peer, block, message):
        change = (numpy.frombuffer(message, numpy.float32) - block.anchor) / 2
        block.add(change)
        block.set_anchor(block.anchor + change)


class Scripted(dpwa.OneWayMethod):
    """Calls functions, which the copies of a simulation share."""

    def __init__(self, visit=lambda *_: None, receive=lambda *_: None):
        self._visit = visit
        self._receive = receive

    def visit(self, block, weights):
        self._visit(block, weights)

    def receive(self, peer, block, message):
        return self._receive(peer, block, message)


def resting(_):
    return {"first": numpy.zeros(5000, numpy.float32), "second": numpy.ones(3)}, float


def simulate(method, create=resting, **options):
    return dpwa.simulate(create, [method], **{"workers": 2, "duration": 2, **options})[method.name]


def my_mistake(*_):
    raise LookupError("my mistake")


def use_first_block():
    """Returns a visit that keeps its first block, and uses it in later calls."""
    kept = []
    return lambda block, _: kept.append(block) or kept[0].anchor


class TestSimulated:
    def test_a_method_averages_through_a_kill_and_a_late_join_with_the_same_result_for_the_same_seed(
        self,
    ):
        def run():
            return dpwa.simulate(
                quadratic,
                [Halfway(), Scripted()],
                duration=20,
                outages=[(0, 0, 5), (1, 8, 12)],
                evaluate=square,
            )

        curves = run()
        assert (
            curves["Halfway"].consensus_distance[-1]
            < 0.7 * curves["Scripted"].consensus_distance[-1]
        )
        assert run() == curves

    def test_each_process_has_its_own_copy_which_is_reset_first(self):
        calls = []

        class Counting(Scripted):
            visit_interval = 4

            def reset(self, blocks):
                self.blocks = blocks

            def visit(self, block, weights):
                calls.append((self, self.blocks, block.steps))

        method = Counting()
        simulate(method, duration=10, outages=[(1, 3, 4)])

        assert len({id(one[0]) for one in calls}) == 3
        assert {one[1] for one in calls} == {3}
        assert calls[-1][2] == 4
        assert not hasattr(method, "blocks")

    def test_a_visit_gets_each_block_and_may_keep_its_weights(self):
        seen = {}
        simulate(
            Scripted(
                lambda block, weights: seen.update(
                    {block.index: (block.tensor, block.length, block.workers, weights)}
                )
            )
        )

        assert [(*seen[index][:3], set(seen[index][3])) for index in range(3)] == [
            ("first", 2500, 2, {0}),
            ("first", 2500, 2, {0}),
            ("second", 3, 2, {1}),
        ]

    def test_a_method_can_update_selected_weights_and_anchor_values(self):
        anchors = []

        def visit(block, weights):
            if block.tensor == "second":
                block.update([2, 0], 0, [1.25, 0.75])
                block.set_anchor([1.25, 0.75], [2, 0])
                anchors.append(block.anchor.tolist())

        assert simulate(Scripted(visit)).model["second"].tolist() == [0.75, 1, 1.25]
        assert anchors[-1] == [0.75, 1, 1.25]

    def test_an_answer_goes_to_the_sender(self):
        answers = set()

        def receive(peer, block, message):
            if message == b"?":
                assert not block.send_to("nobody", b"")
                block.send_to(peer, peer.encode())
            else:
                answers.add((peer, message.decode()))

        simulate(Scripted(lambda block, _: block.send_to_all(b"?"), receive), workers=3)

        assert answers == {
            (f"w{one}", f"w{other}") for one in (1, 2, 3) for other in (1, 2, 3) if one != other
        }

    def test_a_method_can_send_in_a_ring(self):
        edges = set()
        simulate(
            Scripted(
                lambda block, _: block.send_to(
                    block.names[(block.rank + 1) % len(block.names)], b""
                ),
                lambda peer, block, _: edges.add((peer, block.rank)),
            ),
            workers=3,
        )

        assert edges == {("w1", 1), ("w2", 2), ("w3", 0)}

    def test_a_malformed_message_is_logged(self):
        with Warnings() as warnings:
            simulate(
                Scripted(lambda block, _: block.send_to_all(b""), lambda *_: numpy.bool_(False))
            )

        assert re.search("Simulating Scripted, at .* sent a malformed message", "".join(warnings))

    @pytest.mark.parametrize(
        ("error", "text", "visit"),
        [
            (ValueError, "Expected \\d+ values, but got 2", lambda block, _: block.add([1, 2])),
            (ValueError, "NaN", lambda block, weights: block.set_anchor(weights + numpy.nan)),
            (ValueError, "indices must be", lambda block, _: block.update([2**32], 1, [0])),
            (ValueError, "integer indices", lambda block, _: block.update([0.5], 1, [0])),
            (ValueError, "limit is 65536", lambda block, _: block.send_to_all(bytes(65537))),
            (TypeError, "must be bytes", lambda block, _: block.send_to_all("text")),
            (ValueError, "read-only", lambda _, weights: weights.fill(0)),
            (RuntimeError, "only during the call", use_first_block()),
        ],
    )
    def test_misusing_a_block_raises_an_error(self, error, text, visit):
        with pytest.raises(error, match=text):
            simulate(Scripted(visit))

    def test_a_class_in_place_of_a_method_instance_is_rejected(self):
        with pytest.raises(TypeError, match=r"Pass Halfway\(\)"):
            dpwa.simulate(resting, [Halfway])


class Pair:
    """Two real workers in this process, which take turns."""

    def __init__(self, exit_stack):
        self.exit_stack = exit_stack

    def join(self, *methods):
        config = cluster(2, "timeout_ms: 60000\n")
        self.weights = numpy.zeros((2, 5000), numpy.float32)
        self.workers = [
            DpwaNumpyAdapter(self.weights[i], f"w{i + 1}", config, method=method)
            for i, method in enumerate(methods)
        ]
        for worker in self.workers:
            self.exit_stack.callback(worker.close)
            worker.update_send()

    def train_until(self, condition):
        for _ in range(MOST_STEPS):
            self.weights[0] += 1e-3
            for worker in self.workers:
                worker.step()
            if condition():
                return
        pytest.fail("the condition was never true")


@pytest.fixture
def pair(exit_stack):
    return Pair(exit_stack)


class TestReal:
    def test_two_workers_average_and_merge(self, pair):
        pair.join(Halfway(), Halfway())
        pair.train_until(lambda: pair.weights[1].min() > 0.01)

        methods = [worker.status()["decisions"]["method"] for worker in pair.workers]
        assert methods == ["Halfway"] * 2
        together(*(worker.final_merge for worker in pair.workers))
        first, second = pair.weights.tolist()
        assert first == second

    def test_a_name_replaces_the_method_of_the_configuration(self, pair):
        pair.join("gosgd", "gosgd")
        pair.train_until(lambda: pair.weights[1].min() > 0)

        assert pair.workers[0].status()["decisions"]["method"] == "gosgd"
        with pytest.raises(dpwa.ConfigurationError, match="ad-psgd"):
            DpwaNumpyAdapter(numpy.zeros(1), "w1", cluster(1, ""), method="gossip")

    @pytest.mark.parametrize(
        "method",
        [Scripted(my_mistake), Scripted(lambda block, _: block.send_to_all(b""), my_mistake)],
    )
    def test_an_exception_reaches_the_loop_with_its_traceback(self, pair, method):
        pair.join(Scripted(lambda block, _: block.send_to_all(b"")), method)
        with pytest.raises(LookupError) as caught:
            pair.train_until(lambda: False)
        assert traceback.extract_tb(caught.tb)[-1].name == "my_mistake"

        # The model is not lost.
        together(*(worker.final_merge for worker in pair.workers))
        first, second = pair.weights.tolist()
        assert first == second

    @pytest.mark.parametrize(("other", "name"), [(Scripted(), "Scripted"), (None, "ad-psgd")])
    def test_a_method_mismatch_between_workers_is_reported(self, pair, other, name):
        with Warnings() as warnings:
            pair.join(Halfway(), other)
            texts = [
                f"uses the method {name}, but this worker uses Halfway",
                f"uses the method Halfway, but this worker uses {name}",
            ]
            pair.train_until(lambda: all(text in "".join(warnings) for text in texts))
        assert set(pair.weights[1]) == {0}

    def test_a_worker_can_be_collected_inside_its_method(self, pair):
        config = cluster(2, "")
        workers = []

        def drop(*_):
            workers.clear()
            gc.collect()

        workers.append(
            DpwaNumpyAdapter(numpy.zeros(3), "w1", config, method=Scripted(receive=drop))
        )
        workers[0].update_send()
        with DpwaNumpyAdapter(
            numpy.zeros(3), "w2", config, method=Scripted(lambda block, _: block.send_to_all(b""))
        ) as sender:
            pair.workers = [sender]
            pair.weights = numpy.zeros(1)
            sender.update_send()
            pair.train_until(lambda: not workers and sender.step().outcome == "no_peer")
