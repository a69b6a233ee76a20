"""A simulated GPU for a CPU build of PyTorch on Linux.

For PyTorch and all its users, the tensors are really on "cuda" or "mps".

    from tests.support import simulated_gpu
    gpu = simulated_gpu.install("cuda", gpus=2)     # before "import torch"; the first call compiles device.cpp
    gpu.work(0.1)                                   # returns at once; the current stream is busy for 100 ms
    print(gpu.counters())

It has streams, events, page-locked memory, asynchronous copies, collectives (gloo stands in for
NCCL), the check that tensors are on one device, and CUDA's rule that CUDA_VISIBLE_DEVICES is read
once. It lacks graphs, cuDNN, Triton, operators without a CPU kernel, and real speeds. Streams do
not slow each other down, and random numbers come from the CPU's generator. A process that has run a
backward pass cannot run one in a forked child.

As with CUDA, a child cannot use the device if it was forked after the driver had started. Even
torch.cuda.is_available() starts the driver, while torch.cuda.device_count() does not.

It raises an error for these races, however long the work takes:

- Two streams use the same bytes, one of them writes, and neither an event nor a wait of the host
  orders them.
- A tensor is freed while another stream than its own may use it, or is used there before its own
  stream has reached its allocation.
- The host changes page-locked memory before it has waited for a copy from or to it. If it reads the
  target too early, it gets NaNs.

A wait or a successful query on any thread counts for all threads. So it can hide that another
thread has not waited.
"""

import ctypes
import fcntl
import hashlib
import importlib.metadata
import importlib.util
import os
import subprocess
import sys
import tempfile
from pathlib import Path

SETTINGS = [
    ("gpus", ctypes.c_int64),
    ("is_mps", ctypes.c_int64),
    # 1 by default; a benchmark sets 0, which saves a copy of each transfer
    ("finds_races", ctypes.c_int64),
    # 1 pretends that a CUDA graph is captured, so that the host must not wait
    ("is_capturing", ctypes.c_int64),
    # 1 in a process that was forked after the driver had started
    ("is_in_bad_fork", ctypes.c_int64),
    ("bytes_per_second", ctypes.c_double),  # between the host and a device: 20 GB/s
    # that kernels and copies read and write within a device: 1 TB/s
    ("device_bytes_per_second", ctypes.c_double),
    ("seconds_per_copy", ctypes.c_double),  # between the host and a device: 10 µs
]

COUNTERS = [
    # with the copies within a device; a foreach operator counts for each tensor
    ("kernels", ctypes.c_int64),
    ("copies_to_host", ctypes.c_int64),
    ("copies_to_device", ctypes.c_int64),
    ("bytes_to_host", ctypes.c_int64),
    ("bytes_to_device", ctypes.c_int64),
    # calls of the main thread that wait if the device is busy; independent of timing
    ("synchronizations", ctypes.c_int64),
    ("waits", ctypes.c_int64),  # those of them that had to wait
    ("other_waits", ctypes.c_int64),  # the same for other threads, among them autograd's
    ("device_bytes", ctypes.c_int64),
    ("peak_device_bytes", ctypes.c_int64),  # torch.cuda.reset_peak_memory_stats() resets it
    ("pinned_bytes", ctypes.c_int64),
    ("races", ctypes.c_int64),
    ("waited", ctypes.c_double),  # seconds, like the rest
    ("other_waited", ctypes.c_double),
    ("busy", ctypes.c_double),  # the work that was queued on default streams
    ("idle", ctypes.c_double),  # the gaps in that work, also those for events of other streams
    # what the main thread has spent in CPU kernels and copies that stand in for the device
    ("emulated", ctypes.c_double),
    ("emulated_cpu", ctypes.c_double),  # the same in CPU time, which other processes do not inflate
]


class Gpu(ctypes.Structure):
    """The settings and the counters of state.h, for all devices together."""

    _fields_ = [*SETTINGS, *COUNTERS, ("first_race", ctypes.c_char * 400)]

    #: the GPUs of the machine that this process sees; None until the driver has read
    #: CUDA_VISIBLE_DEVICES
    visible = None

    def work(self, seconds):
        """Queues a kernel that takes so long on the current stream."""
        self.library.simulated_work(ctypes.c_double(seconds))

    def counters(self):
        return {name: getattr(self, name) for name, _ in COUNTERS}

    def physical(self, index=0):
        """Returns the GPU of the machine that cuda:index is."""
        return self.visible[index]

    def assert_no_races(self):
        """Also fails for a race whose exception was caught, or was raised on another thread."""
        assert not self.races, (
            f"{self.races} races on the simulated GPU. The first: {self.first_race.decode()}"
        )


def install(kind="cuda", gpus=1):
    """Gives this process up to 8 devices of the kind "cuda", or one of the kind "mps"."""
    if "torch" in sys.modules:
        raise RuntimeError(
            "PyTorch asks only once whether it has CUDA, so install the device before you import it."
        )
    if not 1 <= gpus <= 8:
        raise ValueError(f"The simulation has 1 to 8 GPUs, not {gpus}.")
    library = ctypes.CDLL(str(build()), ctypes.RTLD_GLOBAL)
    gpu = Gpu.in_dll(library, "simulated")
    gpu.library = library
    gpu.is_mps = kind == "mps"
    gpu.gpus = gpus

    from . import bindings

    library.simulated_install()
    bindings.add_storages(gpu, kind)
    if kind == "cuda":
        bindings.add_cuda(gpu)
        bindings.poison_forks(gpu)
        bindings.replace_nccl()
    else:
        bindings.add_mps()
    return gpu


def build():
    """Returns the library.

    Compiles it once for each version of the sources and installation of PyTorch, in about half a
    minute.
    """
    folder = Path(__file__).parent
    package = Path(importlib.util.find_spec("torch").origin).parent
    sources = b"".join(
        path.read_bytes() for path in sorted([*folder.glob("*.h"), *folder.glob("*.cpp")])
    )
    mark = hashlib.sha256(
        sources + f"{package} {importlib.metadata.version('torch')}".encode()
    ).hexdigest()[:12]
    library = Path(tempfile.gettempdir()) / f"simulated-gpu-{os.getuid()}" / f"{mark}.so"
    library.parent.mkdir(mode=0o700, exist_ok=True)
    if library.parent.stat().st_uid != os.getuid():
        raise PermissionError(
            f"{library.parent} belongs to another user. Set TMPDIR to a folder of your own."
        )

    with open(library.with_suffix(".lock"), "w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        if not library.exists():
            # pip keeps the headers in the package, and conda in the environment.
            headers = ["-isystem", package / "include", "-isystem", Path(sys.prefix, "include")]
            libraries = [
                f"-L{package}/lib",
                "-lc10",
                "-ltorch_cpu",
                f"-Wl,-rpath,{(package / 'lib/libc10.so').resolve().parent}",
            ]
            options = ["-std=c++20", "-O1", "-Wall", "-shared", "-fPIC", "-o", f"{library}.new"]
            subprocess.run(
                [
                    os.environ.get("CXX", "c++"),
                    *options,
                    *headers,
                    folder / "device.cpp",
                    *libraries,
                ],
                check=True,
            )
            os.replace(f"{library}.new", library)
    return library
