"""The parts of torch.cuda and torch.mps that a CPU build lacks."""

import ctypes
import os
import types

import torch
from torch import accelerator


class Stream(torch.Stream):
    def __new__(cls, device=None, priority=0, **identity):
        if identity:
            return super().__new__(cls, **identity)
        torch.cuda.init()
        return super().__new__(
            cls,
            torch.device("cuda", torch.cuda._get_device_index(device, optional=True)),
            priority=priority,
        )


class Event:
    """PyTorch's methods accept no subclass of its generic event, which has the same methods."""

    def __new__(cls, enable_timing=False, blocking=False, interprocess=False, external=False):
        return torch.Event("cuda", enable_timing=enable_timing)


def add_storages(gpu, kind):
    """torch.load and deepcopy create storages, and FSDP resizes them."""
    usual_clone = torch.UntypedStorage.clone
    usual_resize = torch.UntypedStorage.resize_

    def load(storage, place):
        if not place.startswith(kind):
            return None
        return (
            torch.empty(0, dtype=torch.uint8, device=storage.device)
            .set_(storage)
            .to(place, copy=True)
            .untyped_storage()
        )

    def clone(storage):
        return (
            load(storage, str(storage.device))
            if storage.device.type == kind
            else usual_clone(storage)
        )

    def resize(storage, size):
        if storage.device.type != kind:
            return usual_resize(storage, size)
        gpu.library.simulated_resize(ctypes.c_void_p(storage._cdata), ctypes.c_int64(size))
        return storage

    torch.serialization.register_package(0, lambda _: None, load)
    torch.UntypedStorage.clone = clone
    torch.UntypedStorage.resize_ = resize


def add_mps():
    torch.mps.manual_seed = lambda seed: None
    torch.mps.synchronize = accelerator.synchronize


def add_cuda(gpu):
    """Supplies what torch.cuda needs from C, so that its own Python decides what is initialized
    when.
    """
    installed = gpu.gpus
    properties = types.SimpleNamespace(
        name="simulated", major=8, minor=0, total_memory=16 << 30, multi_processor_count=64
    )

    def listed():
        names = os.environ.get("CUDA_VISIBLE_DEVICES")
        return (
            list(range(installed))
            if names is None
            else [int(name) for name in names.split(",") if name and 0 <= int(name) < installed]
        )

    def start_driver():
        if gpu.visible is None:
            gpu.visible = listed()
            gpu.gpus = len(gpu.visible)
        return gpu.gpus

    def exchange_device(index):
        old = accelerator.current_device_index()
        if index >= 0:
            accelerator.set_device_index(index)
        return old

    def current_stream(index):
        stream = accelerator.current_stream(index)
        return stream.stream_id, stream.device_index, stream.device_type

    def reset_peak(device=None):
        gpu.peak_device_bytes = gpu.device_bytes

    vars(torch._C).update(
        _cuda_init=start_driver,
        _cuda_getDeviceCount=start_driver,
        _cuda_getDevice=accelerator.current_device_index,
        _cuda_setDevice=exchange_device,
        _cuda_synchronize=accelerator.synchronize,
        _cuda_emptyCache=lambda: None,
        _cuda_getCurrentStream=current_stream,
        _cuda_getCurrentRawStream=lambda index: current_stream(index)[0],
        _cuda_getDefaultStream=lambda index: (0, *current_stream(index)[1:]),
        _cuda_setStream=lambda **identity: accelerator.set_stream(torch.Stream(**identity)),
    )
    vars(torch.cuda).update(
        Stream=Stream,
        Event=Event,
        _cudart=object(),
        _queued_calls=[],
        _device_count_nvml=lambda: len(listed()),
        _exchange_device=exchange_device,
        # Dynamo refuses one function under two names.
        _maybe_exchange_device=lambda index: exchange_device(index),
        _get_device_properties=lambda _: properties,
        default_generators=[torch.Generator() for _ in range(installed)],
        is_bf16_supported=lambda *_, **__: True,
        is_current_stream_capturing=lambda: bool(gpu.is_capturing),
        memory_allocated=lambda device=None: gpu.device_bytes,
        memory_reserved=lambda device=None: gpu.device_bytes,
        max_memory_allocated=lambda device=None: gpu.peak_device_bytes,
        reset_peak_memory_stats=reset_peak,
        mem_get_info=lambda device=None: (
            properties.total_memory - gpu.device_bytes,
            properties.total_memory,
        ),
    )


def poison_forks(gpu):
    """Does what the fork handler of a CUDA build does, so that torch.cuda raises its own error in
    the child.
    """
    # torch::utils::set_requires_device_init(DeviceType, bool) has no Python binding in a CPU build.
    set_requires_init = ctypes.CDLL(torch._C.__file__)[
        "_ZN5torch5utils24set_requires_device_initEN3c1010DeviceTypeEb"
    ]

    def after_fork():
        if gpu.visible is not None:
            gpu.is_in_bad_fork = True
            set_requires_init(int(torch.autograd.DeviceType.CUDA), True)

    os.register_at_fork(after_in_child=after_fork)
    torch.cuda._is_in_bad_fork = lambda: bool(gpu.is_in_bad_fork)


def replace_nccl():
    """Frameworks and FSDP's default mesh ask for NCCL where there is CUDA. They get gloo."""
    c10d = torch.distributed.distributed_c10d
    usual = c10d._new_process_group_helper

    def new_group(size, rank, ranks, backend, *arguments, **options):
        return usual(
            size,
            rank,
            ranks,
            c10d.Backend("gloo") if "nccl" in backend else backend,
            *arguments,
            **options,
        )

    c10d.Backend.default_device_backend_map["cuda"] = "gloo"
    c10d._new_process_group_helper = new_group
