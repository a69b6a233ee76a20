"""What depends on the kind of GPU, or on the moment at which CUDA starts.

Each test has a process with simulated GPUs of its own.
"""

import os
import textwrap
import unittest
from unittest import mock

import markers
from devices import GPU
from test_progress import run

pytestmark = markers.gpu

TORCHRUN = {
    "TORCHELASTIC_RUN_ID": "a",
    "RANK": "1",
    "LOCAL_RANK": "1",
    "WORLD_SIZE": "2",
    "LOCAL_WORLD_SIZE": "2",
}
MPIRUN = {
    "OMPI_COMM_WORLD_RANK": "1",
    "OMPI_COMM_WORLD_LOCAL_RANK": "1",
    "OMPI_COMM_WORLD_SIZE": "2",
    "OMPI_COMM_WORLD_LOCAL_SIZE": "2",
}


def run_on(kind, gpus, program, **variables):
    start = (
        f"import simulated_gpu\ngpu = simulated_gpu.install({kind!r}, {gpus})\nimport torch, dpwa\n"
    )
    with mock.patch.dict(os.environ):
        os.environ.pop("CUDA_VISIBLE_DEVICES", None)
        return run(start + textwrap.dedent(program), **variables)


@unittest.skipUnless(GPU, "needs DPWA_TEST_DEVICE=simulated")
class GpuOfAWorker(unittest.TestCase):
    def choose(self, first_line, variables):
        program = f"""
            {first_line}
            dpwa.init()
            index = torch.zeros(1, device="cuda").device.index
            print("on GPU", gpu.physical(index), "of", torch.cuda.device_count())"""
        return run_on("cuda", 2, program, **variables).splitlines()

    def test_torchrun_and_mpirun_leave_a_worker_its_own_gpu(self):
        for variables in TORCHRUN, MPIRUN:
            self.assertEqual(["on GPU 1 of 1"], self.choose("pass", variables))

    def test_after_cuda_has_started_the_gpu_becomes_the_current_one_with_a_warning(self):
        warning, choice = self.choose("torch.cuda.is_available()", TORCHRUN)
        self.assertIn("CUDA was initialized before dpwa.init()", warning)
        self.assertEqual("on GPU 1 of 2", choice)

    def test_a_program_that_already_uses_its_own_gpu_gets_no_warning(self):
        self.assertEqual(
            ["on GPU 1 of 2"], self.choose("net = torch.nn.Linear(1, 1).to('cuda:1')", TORCHRUN)
        )


@unittest.skipUnless(GPU, "needs DPWA_TEST_DEVICE=simulated")
class Forks(unittest.TestCase):
    def test_a_child_can_use_cuda_only_if_its_parent_has_not_started_the_driver(self):
        program = """
            import os, warnings
            warnings.simplefilter("ignore", DeprecationWarning)  # for a fork with threads

            def try_in_child(use):
                if os.fork():
                    os.wait()
                    return
                try:
                    use()
                    print("works", flush=True)
                except RuntimeError as error:
                    print(str(error).partition(".")[0], flush=True)
                os._exit(0)

            def create():
                return torch.ones(1, device="cuda")

            torch.cuda.device_count()
            try_in_child(create)
            torch.cuda.is_available()
            try_in_child(create)
            inherited = create()
            try_in_child(create)
            try_in_child(inherited.sum)
            try_in_child(inherited.cpu)
            try_in_child(lambda: torch.rand(1, generator=torch.manual_seed(0)))  # as in a worker of a DataLoader"""
        of_torch = "Cannot re-initialize CUDA in forked subprocess"
        of_driver = "CUDA error: initialization error"
        self.assertEqual(
            ["works", of_torch, of_torch, of_driver, of_driver, "works"],
            run_on("cuda", 1, program).splitlines(),
        )


@unittest.skipUnless(GPU, "needs DPWA_TEST_DEVICE=simulated")
class Apple(unittest.TestCase):
    def test_each_tensor_is_averaged_once_although_its_address_is_not_that_of_its_values(self):
        program = """
            from test_adapters import cluster, DpwaPyTorchAdapter, nn

            def filled(value):
                net = nn.Sequential(*(nn.Linear(64, 64) for _ in range(4))).to("mps")
                net[1].weight.data = net[0].weight.data
                net[1].bias.data = net[0].weight.data[5]
                for parameter in net.parameters():
                    parameter.data.fill_(value)
                return net

            mine, config = filled(0), cluster()
            with DpwaPyTorchAdapter(mine, "w1", config) as w1, DpwaPyTorchAdapter(filled(10), "w2", config) as w2:
                w2.update_send(1)
                w1.update_send(1)
                w1.update_wait(1)
                print(len(w1.core.exchanged), {value for parameter in mine.parameters() for value in parameter.flatten().tolist()})"""
        self.assertEqual("6 {3.0}", run_on("mps", 1, program).splitlines()[-1])
