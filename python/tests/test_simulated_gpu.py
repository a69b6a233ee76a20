"""The simulated GPU finds each kind of race, and none where the work is ordered.

Other tests rely on both.
"""

import contextlib
import tempfile
import threading
import unittest

import markers
import torch
import torch.distributed as dist
from devices import GPU

pytestmark = markers.gpu_gate


@unittest.skipUnless(GPU, "needs DPWA_TEST_DEVICE=simulated")
class SimulatedGpu(unittest.TestCase):
    def setUp(self):
        self.values = torch.ones(8, device="cuda")
        self.host = torch.zeros(8).pin_memory()
        self.main = torch.cuda.current_stream()
        self.side = torch.cuda.Stream()
        torch.cuda.synchronize()
        self.addCleanup(torch.cuda.synchronize)

    @contextlib.contextmanager
    def assert_race(self, text):
        with self.assertRaisesRegex(RuntimeError, text):
            yield
        self.assertRaisesRegex(AssertionError, text, GPU.assert_no_races)
        GPU.races = 0

    def test_unordered_streams_race_if_one_writes_the_same_bytes(self):
        with torch.cuda.stream(self.side):
            self.values[:4].add_(1)
            self.values[4:6].sum()
        self.values[4:].sum()
        self.values.view(torch.uint8)[24:].zero_()

        with self.assert_race(
            "aten::sum on stream 0 of device 0 reads memory that aten::add on stream .* may still write"
        ):
            self.values[3:].sum()
        with self.assert_race("aten::copy_ .* writes memory that aten::sum .* may still read"):
            torch._foreach_copy_([self.values[5:6]], [self.values[7:]])
        with self.assert_race("aten::copy_ .* reads"):
            self.host.copy_(self.values, non_blocking=True)

    def test_an_event_orders_only_the_work_before_it(self):
        with torch.cuda.stream(self.side):
            self.values[:4].add_(1)
            event = self.side.record_event()
            self.values[4:].add_(1)
        third = torch.cuda.Stream()
        event.wait(third)
        self.main.wait_stream(third)

        self.values[:4].add_(1)
        with self.assert_race("aten::add"):
            self.values[4:].add_(1)

    def test_a_wait_on_another_thread_orders_the_work_and_is_counted_apart(self):
        before = GPU.counters()
        event = torch.cuda.Event(blocking=True)
        with torch.cuda.stream(self.side):
            GPU.work(0.05)
            self.host.copy_(self.values, non_blocking=True)
            event.record()
        thread = threading.Thread(target=event.synchronize)
        thread.start()
        thread.join()

        self.values.add_(1)
        self.assertEqual([1] * 8, self.host.tolist())
        self.assertTrue(event.query())
        self.assertEqual(
            (before["synchronizations"], before["waits"]), (GPU.synchronizations, GPU.waits)
        )

    def test_the_target_of_a_copy_holds_nans_until_the_host_has_waited_for_its_stream(self):
        with torch.cuda.stream(self.side):
            self.host.view(torch.uint8).copy_(self.values.view(torch.uint8), non_blocking=True)
        self.main.synchronize()
        self.assertTrue(self.host.isnan().all())

        self.side.synchronize()
        self.assertEqual([1] * 8, self.host.tolist())

    def test_the_host_must_not_change_the_source_or_the_target_of_a_copy(self):
        for target, source in (self.values, self.host), (self.host, self.values):
            target.copy_(source, non_blocking=True)
            self.host[3] = 5
            with self.assert_race("the host has changed memory"):
                torch.cuda.synchronize()

    def test_copies_through_the_same_host_memory_need_an_order(self):
        other = torch.zeros(8, device="cuda")
        with torch.cuda.stream(self.side):
            self.host.copy_(self.values, non_blocking=True)
        with self.assert_race("aten::copy_ .* reads memory that aten::copy_"):
            other.copy_(self.host, non_blocking=True)

        self.main.wait_stream(self.side)
        self.assertEqual([1] * 8, other.copy_(self.host, non_blocking=True).tolist())

    def test_a_tensor_that_another_stream_uses_must_be_recorded_before_it_is_freed(self):
        def use_and_free(records):
            tensor = torch.ones(8, device="cuda")
            self.side.wait_stream(self.main)
            with torch.cuda.stream(self.side):
                tensor.add_(1)
            if records:
                tensor.record_stream(self.side)
            del tensor
            torch.zeros(8, device="cuda")

        use_and_free(records=True)
        with self.assert_race("freed too early"):
            use_and_free(records=False)

    def test_new_memory_may_still_be_in_use_on_the_stream_of_its_allocation(self):
        self.values.add_(1)
        new = torch.empty(8, device="cuda")
        with self.assert_race("before its allocation"), torch.cuda.stream(self.side):
            new.zero_()

    def test_a_collective_writes_its_tensor(self):
        folder = self.enterContext(tempfile.TemporaryDirectory())
        dist.init_process_group("gloo", f"file://{folder}/store", rank=0, world_size=1)
        self.addCleanup(dist.destroy_process_group)
        with torch.cuda.stream(self.side):
            self.values.sum()
        with self.assert_race("c10d::allreduce_ .* writes"):
            dist.all_reduce(self.values)

    def test_streams_work_at_the_same_time(self):
        start, beside, after = (torch.cuda.Event(enable_timing=True) for _ in range(3))
        with torch.cuda.device(1), torch.cuda.stream(busy := torch.cuda.Stream()):
            start.record()
            GPU.work(0.1)
        self.side.record_event(beside)
        self.side.wait_stream(busy)
        self.side.record_event(after)
        beside_is_done = beside.query()
        after.synchronize()

        self.assertTrue(beside_is_done)
        self.assertGreater(start.elapsed_time(after), 99)
