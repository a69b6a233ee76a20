"""One list of checks for the Trainer, Lightning, accelerate and a plain loop.

To run all of it with sparse gossip: DPWA_TEST_METHOD=sparse bash tests/python.sh
python/tests/test_conformance.py
"""

from dataclasses import replace

import markers
from teams import TIMEOUT, InFolder, Net, Settings, needs, train

pytestmark = markers.versions


class FrameworkCases:
    """The promises of a run, in every integration."""

    framework: str

    def settings(self, **changes):
        return Settings(self.framework, **changes)

    def test_workers_with_other_batch_sizes_seeds_and_prefetch_read_every_sample_in_every_epoch(
        self,
    ):
        results = self.team(2).run(
            train,
            self.settings(batch=32, loader_workers=1),
            self.settings(batch=5, accumulation=3, seed=1),
        )

        self.assert_complete(results)
        counted = [sum(self.samples(rank).values()) for rank in range(2)]
        self.assertEqual(counted, [share.samples for share in results[0][0].workers])

    def test_a_fast_worker_reads_a_stragglers_remaining_samples(self):
        results = self.team(2).run(train, self.settings(follows=5), self.settings())

        self.assert_complete(results)
        _, fast = results[0][0].workers
        self.assertGreater(fast.steps, 1.5 * 120)

    def test_local_datasets_of_any_size_are_read(self):
        small, large = (
            self.settings(samples=samples, divide_data=False)
            for samples in (range(100), range(100, 960))
        )
        self.assert_complete(self.team(2).run(train, small, large))

    def test_the_survivor_reads_a_killed_workers_unread_and_prefetched_samples(self):
        dies = self.settings(loader_workers=1, events=[("meet", 12), ("kill", 12)])
        _, survivor = self.team(2).run(train, dies, self.settings(events=[("meet", 12)]))
        self.assert_complete([survivor])

    def test_a_worker_that_is_told_to_shut_down_does_not_stop_the_run(self):
        team = self.team(2)
        team.start(0, train, self.settings(events=[("terminate", 5)]))
        team.start(1, train_after_event, self.settings())
        left = team.result(0)
        team.event.set()

        self.assertEqual("left", left[0].outcome if left else "left")
        self.assert_complete([team.result(1)])

    def test_early_stopping_in_one_worker_stops_all(self):
        endless = self.settings(epochs=10_000)
        (first, weights, _), (second, same, _) = self.team(2).run(
            train, endless, replace(endless, stop_at=10)
        )

        self.assertEqual(
            [("stopped", "w2")] * 2,
            [(summary.outcome, summary.stopped_by) for summary in (first, second)],
        )
        self.assertIn("stopped early", str(first))
        self.assertEqual(weights, same)
        self.assert_saved(weights)

    def test_a_run_resumes_with_fewer_workers(self):
        self.resume(before=2, after=1)

    def test_a_run_resumes_with_more_workers(self):
        self.resume(before=2, after=3)

    def test_workers_resume_the_run_of_a_single_one(self):
        self.team(1).run(train, self.settings(save_at=120, events=[("kill", 121)]))
        results = self.team(2).run(train, *[self.settings(resumes=True)] * 2)

        self.assert_complete(results)

    def resume(self, before, after):
        dies = self.settings(events=[("meet", 20), ("meet", 41), ("kill", 41)])
        self.team(before).run(train, replace(dies, save_at=40), *[dies] * (before - 1))
        first = self.samples(0)
        results = self.team(after).run(train, *[self.settings(resumes=True)] * after)

        self.assert_complete(results)
        if after == 1:
            # The 320 samples of the checkpoint's own steps are not read again.
            self.assertLessEqual(sum((self.samples(0) - first).values()), 2 * 960 - 320)


def train_after_event(me, settings):
    """Pauses in its third batch until the test sets the event."""
    original = Net._before_batch

    def before_batch(net, numbers):
        original(net, numbers)
        assert net.batches != 3 or me.event.wait(TIMEOUT)

    Net._before_batch = before_batch
    return train(me, settings)


@markers.gpu
@markers.slow
@needs("transformers", "accelerate")
class Trainer(FrameworkCases, InFolder):
    framework = "trainer"

    @markers.gpu_gate
    def test_a_run_resumes_with_more_workers(self):
        super().test_a_run_resumes_with_more_workers()


@markers.gpu
@markers.slow
@needs("lightning")
class Lightning(FrameworkCases, InFolder):
    framework = "lightning"

    @markers.gpu_gate
    def test_a_run_resumes_with_more_workers(self):
        super().test_a_run_resumes_with_more_workers()


@markers.gpu
@markers.slow
@needs("accelerate")
class Accelerate(FrameworkCases, InFolder):
    framework = "accelerate"

    @markers.gpu_gate
    def test_a_run_resumes_with_more_workers(self):
        super().test_a_run_resumes_with_more_workers()


@needs()
class Loop(FrameworkCases, InFolder):
    framework = "loop"


@markers.gpu
class SparseLoop(Loop):
    method = "sparse"


@needs("transformers", "accelerate")
class SparseTrainer(FrameworkCases, InFolder):
    framework = "trainer"
    method = "sparse"


@markers.slow
@needs("lightning")
class SparseLightning(FrameworkCases, InFolder):
    framework = "lightning"
    method = "sparse"
