"""Prints the median milliseconds in which two workers average a float32 vector in place. __main__.py runs it.

    mpirun -n 2 python3 all_reduce.py mpi BYTES
    python3 all_reduce.py gloo BYTES
"""
import os
import statistics
import sys
import tempfile
import time

WORKERS, WARM_UP, STEPS = 2, 3, 30


def pin(rank):
    os.sched_setaffinity(0, {sorted(os.sched_getaffinity(0))[rank]})


def measure(rank, vector, all_reduce, barrier):
    times = []
    for _ in range(WARM_UP + STEPS):
        barrier()
        start = time.perf_counter()
        all_reduce(vector)
        vector *= 1 / WORKERS
        times.append(1000 * (time.perf_counter() - start))
    barrier()
    assert vector[0] == (WORKERS + 1) / 2, vector[0]
    if rank == 0:
        print(statistics.median(times[WARM_UP:]), flush=True)


def mpi(elements):
    import numpy
    from mpi4py import MPI

    world = MPI.COMM_WORLD
    pin(world.rank)
    vector = numpy.full(elements, world.rank + 1, numpy.float32)
    measure(world.rank, vector, lambda values: world.Allreduce(MPI.IN_PLACE, values, MPI.SUM), world.Barrier)


def gloo_worker(rank, elements, folder):
    import torch
    import torch.distributed as dist

    pin(rank)
    dist.init_process_group("gloo", init_method=f"file://{folder}/rendezvous", rank=rank, world_size=WORKERS)
    measure(rank, torch.full((elements,), rank + 1.0), dist.all_reduce, dist.barrier)


def gloo(elements):
    import torch.multiprocessing

    with tempfile.TemporaryDirectory() as folder:
        torch.multiprocessing.spawn(gloo_worker, (elements, folder), nprocs=WORKERS)


if __name__ == "__main__":
    {"mpi": mpi, "gloo": gloo}[sys.argv[1]](int(sys.argv[2]) // 4)
