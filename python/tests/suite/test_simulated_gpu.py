"""The simulated GPU finds each kind of race, and none where the work is ordered.

Other tests rely on both.
"""

import contextlib
import threading

import pytest
import torch
import torch.distributed as dist

from tests.support.devices import GPU
from tests.support.skips import needs_simulated_gpu

pytestmark = [pytest.mark.gpu_gate, needs_simulated_gpu]


@pytest.fixture
def values():
    return torch.ones(8, device="cuda")


@pytest.fixture
def host():
    return torch.zeros(8).pin_memory()


@pytest.fixture
def main():
    return torch.cuda.current_stream()


@pytest.fixture
def side():
    return torch.cuda.Stream()


@pytest.fixture(autouse=True)
def idle_streams(values, host, main, side):
    """Each test begins and ends without queued work."""
    torch.cuda.synchronize()
    yield
    torch.cuda.synchronize()


@contextlib.contextmanager
def assert_race(text):
    with pytest.raises(RuntimeError, match=text):
        yield
    with pytest.raises(AssertionError, match=text):
        GPU.assert_no_races()
    GPU.races = 0


def test_unordered_streams_race_if_one_writes_the_same_bytes(side, values, host):
    with torch.cuda.stream(side):
        values[:4].add_(1)
        values[4:6].sum()
    values[4:].sum()
    values.view(torch.uint8)[24:].zero_()

    with assert_race(
        "aten::sum on stream 0 of device 0 reads memory that aten::add on stream .* may still write"
    ):
        values[3:].sum()
    with assert_race("aten::copy_ .* writes memory that aten::sum .* may still read"):
        torch._foreach_copy_([values[5:6]], [values[7:]])
    with assert_race("aten::copy_ .* reads"):
        host.copy_(values, non_blocking=True)


def test_an_event_orders_only_the_work_before_it(side, values, main):
    with torch.cuda.stream(side):
        values[:4].add_(1)
        event = side.record_event()
        values[4:].add_(1)
    third = torch.cuda.Stream()
    event.wait(third)
    main.wait_stream(third)

    values[:4].add_(1)
    with assert_race("aten::add"):
        values[4:].add_(1)


def test_a_wait_on_another_thread_orders_the_work_and_is_counted_apart(side, host, values):
    before = GPU.counters()
    event = torch.cuda.Event(blocking=True)
    with torch.cuda.stream(side):
        GPU.work(0.05)
        host.copy_(values, non_blocking=True)
        event.record()
    thread = threading.Thread(target=event.synchronize)
    thread.start()
    thread.join()

    values.add_(1)
    assert host.tolist() == [1] * 8
    assert event.query()
    assert GPU.synchronizations == before["synchronizations"]
    assert GPU.waits == before["waits"]


def test_the_target_of_a_copy_holds_nans_until_the_host_has_waited_for_its_stream(
    side, host, values, main
):
    with torch.cuda.stream(side):
        host.view(torch.uint8).copy_(values.view(torch.uint8), non_blocking=True)
    main.synchronize()
    assert host.isnan().all()

    side.synchronize()
    assert host.tolist() == [1] * 8


def test_the_host_must_not_change_the_source_or_the_target_of_a_copy(values, host):
    for target, source in (values, host), (host, values):
        target.copy_(source, non_blocking=True)
        host[3] = 5
        with assert_race("the host has changed memory"):
            torch.cuda.synchronize()


def test_copies_through_the_same_host_memory_need_an_order(side, host, values, main):
    other = torch.zeros(8, device="cuda")
    with torch.cuda.stream(side):
        host.copy_(values, non_blocking=True)
    with assert_race("aten::copy_ .* reads memory that aten::copy_"):
        other.copy_(host, non_blocking=True)

    main.wait_stream(side)
    assert other.copy_(host, non_blocking=True).tolist() == [1] * 8


def test_a_tensor_that_another_stream_uses_must_be_recorded_before_it_is_freed(side, main):
    def use_and_free(records):
        tensor = torch.ones(8, device="cuda")
        side.wait_stream(main)
        with torch.cuda.stream(side):
            tensor.add_(1)
        if records:
            tensor.record_stream(side)
        del tensor
        torch.zeros(8, device="cuda")

    use_and_free(records=True)
    with assert_race("freed too early"):
        use_and_free(records=False)


def test_new_memory_may_still_be_in_use_on_the_stream_of_its_allocation(values, side):
    values.add_(1)
    new = torch.empty(8, device="cuda")
    with assert_race("before its allocation"), torch.cuda.stream(side):
        new.zero_()


def test_a_collective_writes_its_tensor(side, values, tmp_path, exit_stack):

    dist.init_process_group("gloo", f"file://{tmp_path}/store", rank=0, world_size=1)
    exit_stack.callback(dist.destroy_process_group)
    with torch.cuda.stream(side):
        values.sum()
    with assert_race("c10d::allreduce_ .* writes"):
        dist.all_reduce(values)


def test_streams_work_at_the_same_time(side):
    start, beside, after = (torch.cuda.Event(enable_timing=True) for _ in range(3))
    with torch.cuda.device(1), torch.cuda.stream(busy := torch.cuda.Stream()):
        start.record()
        GPU.work(0.1)
    side.record_event(beside)
    side.wait_stream(busy)
    side.record_event(after)
    beside_is_done = beside.query()
    after.synchronize()

    assert beside_is_done
    assert start.elapsed_time(after) > 99
