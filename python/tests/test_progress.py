"""One progress and one end, the rank of a worker, and the plain loop. tests/python.sh runs it."""

import copy
import json
import math
import operator
import os
import pickle
import subprocess
import sys
import tempfile
import textwrap
import unittest
from pathlib import Path
from unittest import mock

import markers
import numpy
import torch
from test_adapters import DEFAULT, Warnings, cluster, together
from test_run import wait_until
from torch import nn
from torch.utils.data import DataLoader

import dpwa
from dpwa._data.position import Position
from dpwa.adapters.numpy import DpwaNumpyAdapter

REPOSITORY = Path(__file__).resolve().parents[2]


def numpy_worker(name, config):
    return DpwaNumpyAdapter(numpy.ones(4, numpy.float32), name, config)


def run(program, **variables):
    """Returns the output of a program in a new process."""
    return subprocess.run(
        [sys.executable, "-c", textwrap.dedent(program)],
        env={**os.environ, **variables},
        check=True,
        stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT,
        text=True,
    ).stdout


class CommonLoop(unittest.TestCase):
    def test_one_worker_reads_each_sample_once_in_an_epoch_and_needs_no_loss(self):
        with numpy_worker("w1", cluster(1, DEFAULT)) as worker:
            batches = [(batch, worker.step())[0] for batch in worker.batches(10, 4, epochs=2)]
            self.assertEqual([4, 4, 2] * 2, list(map(len, batches)))
            self.assertEqual(list(range(10)), sorted(sum(batches[3:], [])))
            self.assertEqual((1, 20), (worker.progress, worker.status()["samples"]))
            self.assertEqual([0, 1], [(step, worker.step())[0] for step in worker.steps(2)])
            self.assertEqual((8, None), (worker.status()["clock"], worker.status().get("loss")))
            with self.assertRaisesRegex(ValueError, "exactly one of epochs and steps"):
                next(worker.batches(10, 4))

    def test_one_worker_ends_the_training_for_all_and_the_first_saves(self):
        config = cluster(2, DEFAULT)

        def finish(worker, loop):
            for _ in loop:
                worker.step()
            return worker.final_merge()

        with numpy_worker("w1", config) as first, numpy_worker("w2", config) as second:
            # They take turns, because a thread that ran ahead would make the other's weights stale.
            loops = first.steps(10**9), second.steps(10**9)
            for _ in zip(*loops):
                if first.step().outcome == second.step().outcome == "averaged":
                    break
            self.assertFalse(first.is_ending or second.is_ending)
            second.stop("it is good enough")
            wait_until(lambda: first.is_ending and second.is_ending)
            results = together(lambda: finish(first, loops[0]), lambda: finish(second, loops[1]))
        self.assertEqual([(1, []), (1, [])], results)
        self.assertEqual(["w1", "w1"], [result.summary.saved_by for result in results])
        self.assertEqual(
            ("stopped", "w2", "it is good enough"),
            operator.attrgetter("outcome", "stopped_by", "stop_reason")(results[0].summary),
        )
        self.assertEqual(results[0].summary, pickle.loads(pickle.dumps(results[0])).summary)


class EndOfLoop(unittest.TestCase):
    def test_the_loop_goes_on_while_the_engine_repeats_steps_at_a_progress_of_1(self):
        for continues, held, expected in (1, [], False), (1, ["short"], True), (0, [], True):
            position = mock.Mock(steps=120, _feed=mock.Mock(held=held), _clock_at=lambda _: 120)
            step = mock.Mock(continues=continues, position=mock.Mock(progress=1))
            Position.move_to_step(position, step)
            self.assertEqual(expected, position.is_complete)


class Process(unittest.TestCase):
    @unittest.skipUnless(sys.platform == "linux", "the engine uses this signal only on Linux")
    def test_the_engine_survives_restored_signal_handlers_and_environment_changes(self):
        program = """
            import os, signal, numpy
            from dpwa.adapters.numpy import DpwaNumpyAdapter
            with DpwaNumpyAdapter(numpy.ones(4)) as worker:
                signal.signal(signal.SIGRTMIN, signal.getsignal(signal.SIGRTMIN))
                signal.raise_signal(signal.SIGRTMIN)
                for step in worker.steps(500):
                    os.environ[f"VARIABLE_{step}"] = "1"
                    worker.step()
                print(float(worker.status()["clock"]))"""
        self.assertEqual("500.0", run(program).splitlines()[-1])


class WorkerInfo(unittest.TestCase):
    def test_the_rank_is_known_without_a_model(self):
        self.assertEqual((1, 3, 0), dpwa.worker_info("w2", cluster(3)))
        with (
            mock.patch.dict(os.environ, RANK="5", WORLD_SIZE="2"),
            self.assertRaisesRegex(dpwa.ConfigurationError, "RANK is 5"),
        ):
            dpwa.worker_info()
        self.assertEqual((0, 1, 0), dpwa.worker_info())

    @markers.slow
    def test_init_hides_the_launcher_from_frameworks_but_not_from_the_engine_and_keeps_a_chosen_seed(
        self,
    ):
        program = """
            import os, torch, dpwa
            torch.manual_seed(7)
            print(tuple(dpwa.init()), tuple(dpwa.init()), "RANK" in os.environ, os.environ["CUDA_VISIBLE_DEVICES"], torch.initial_seed())"""
        output = run(
            program,
            TORCHELASTIC_RUN_ID="a",
            RANK="3",
            WORLD_SIZE="4",
            LOCAL_RANK="1",
            CUDA_VISIBLE_DEVICES="4,6",
        )
        self.assertEqual("(3, 4, 1) (3, 4, 1) False 6 7", output.strip())

    @unittest.skipUnless(torch.distributed.is_available(), "needs torch.distributed")
    @markers.slow
    def test_a_model_that_is_wrapped_over_all_workers_gets_a_warning(self):
        with tempfile.TemporaryDirectory() as folder:
            program = f"""
                import sys, torch
                from dpwa.adapters.pytorch import DpwaPyTorchAdapter
                torch.distributed.init_process_group("gloo", "file://{folder}/store", world_size=2, rank=RANK)
                net = torch.nn.parallel.DistributedDataParallel(torch.nn.Linear(2, 2))
                DpwaPyTorchAdapter(net, "w1", CONFIG).close()"""
            programs = [
                program.replace("RANK", str(rank)).replace("CONFIG", repr(cluster(2 + 2 * rank)))
                for rank in range(2)
            ]
            outputs = together(*(lambda text=text: run(text) for text in programs))
        self.assertEqual(
            [True, False],
            [
                "over all 2 workers" in output or "over all 4 workers" in output
                for output in outputs
            ],
        )


@unittest.skipUnless(
    hasattr(torch.optim.Optimizer, "register_state_dict_post_hook"), "needs PyTorch 2.1"
)
class Join(unittest.TestCase):
    def train(self, joins, epochs=3, first=0, saved=None, stop_after=None):
        torch.manual_seed(1)
        net = nn.Linear(3, 1)
        optimizer = torch.optim.AdamW(net.parameters(), 1e-3)
        loader = DataLoader(torch.arange(30.0).view(10, 3), 4)
        scheduler = torch.optim.lr_scheduler.OneCycleLR(optimizer, 1e-3, epochs * len(loader))
        if joins:
            loader = dpwa.join(net, optimizer, loader, epochs, scheduler=scheduler)
        for part, state in zip((net, optimizer, scheduler), saved or ()):
            part.load_state_dict(state)
        for _ in range(first, stop_after or epochs):
            for batch in loader:
                optimizer.zero_grad()
                net(batch).square().sum().backward()
                optimizer.step()
                scheduler.step()
        return loader, copy.deepcopy([part.state_dict() for part in (net, optimizer, scheduler)])

    def test_a_single_worker_matches_plain_pytorch_also_after_a_resume(self):
        _, (expected, *_) = self.train(joins=False)
        with Warnings():
            loader, (whole, *_) = self.train(joins=True)
            interrupted, saved = self.train(joins=True, stop_after=1)
            interrupted.training.close()
            resumed, (continued, *_) = self.train(joins=True, first=1, saved=saved)
        self.assertEqual(
            (True, True, True),
            (loader.training.done, resumed.training.done, loader.training.is_main),
        )
        self.assertTrue(torch.equal(expected["weight"], whole["weight"]))
        self.assertTrue(torch.equal(expected["weight"], continued["weight"]))

    def test_evaluations_do_not_count_as_epochs_and_epochs_after_an_early_stop_are_no_ops(self):
        net = nn.Linear(3, 1)
        optimizer = torch.optim.AdamW(net.parameters())
        scheduler = torch.optim.lr_scheduler.StepLR(optimizer, 1)
        with Warnings():
            loader = dpwa.join(
                net,
                optimizer,
                DataLoader(torch.ones(10, 3), 4),
                3,
                scheduler=scheduler,
                scheduler_interval="epoch",
            )

        def epoch():
            return len([(net(batch).sum().backward(), optimizer.step()) for batch in loader])

        self.assertEqual((3, 3), (len(list(loader)), epoch()))
        self.assertIs(torch.optim.lr_scheduler.StepLR, type(pickle.loads(pickle.dumps(scheduler))))
        loader.finish()
        merged = net.weight.clone()
        self.assertEqual((1, 1, 3), (epoch(), epoch(), len(list(loader))))
        self.assertTrue(torch.equal(merged, net.weight))

    @markers.slow
    def test_the_adam_lr_factor_ramps_up_and_counts_only_active_workers(self):
        config = cluster(4, "timeout_ms: 1000\n")
        optimizers = []
        factors = []
        with Warnings():
            for name in "w1", "w2":
                net = nn.Linear(1, 1, bias=False)
                net.weight.grad = torch.zeros(1, 1)
                optimizers.append(torch.optim.Adam(net.parameters(), 1e-3))
                self.addCleanup(
                    dpwa.Training(
                        net, optimizers[-1], math.inf, name=name, config_file=config
                    ).close
                )
            optimizers[0].register_step_pre_hook(
                lambda optimizer, *_: factors.append(optimizer.param_groups[0]["lr"] / 1e-3)
            )

            # Without a plan, the ramp ends at step 2,000.
            while len(factors) < 2200 or (factors[-1] < 1.41 and len(factors) < 10**5):
                for optimizer in optimizers:
                    optimizer.step()
        self.assertEqual(1, factors[0])
        self.assertLess(max(factors[:1000]), 1.21)
        self.assertAlmostEqual(math.sqrt(2), max(factors), delta=0.005)


class Documents(unittest.TestCase):
    PAGES = (
        "tutorials/quickstart-pytorch",
        *(
            f"guides/{name}"
            for name in (
                "coming-from-ddp",
                "pytorch-loop",
                "frameworks",
                "notebooks",
                "checkpoints",
                "gpus",
                "islands",
                "spot",
                "qlora",
            )
        ),
    )

    def test_every_documented_python_line_is_in_a_tested_program(self):
        examples = REPOSITORY / "examples/pytorch"
        programs = [
            REPOSITORY / f"python/tests/{name}.py"
            for name in ("programs", "guides", "test_relay", "qlora")
        ]
        programs += examples.glob("*.py")
        known = {
            code(line) for program in programs for line in program.read_text("utf-8").splitlines()
        }
        known |= {
            code(line)
            for cell in json.loads((examples / "notebook.ipynb").read_text())["cells"]
            for line in cell["source"]
        }
        known.add('dpwa.init("dpwa1-...")')  # test_examples.py runs it with a real token
        for page in ("README.md", "python/README.md", *(f"docs/{name}.md" for name in self.PAGES)):
            with self.subTest(page):
                blocks = [
                    text.split("```")[0]
                    for text in (REPOSITORY / page).read_text("utf-8").split("```python\n")[1:]
                ]
                self.assertEqual(
                    set(), {code(line) for block in blocks for line in block.splitlines()} - known
                )
                # test_examples.py runs both sides of its diff.
                self.assertTrue(blocks or page == "docs/guides/coming-from-ddp.md")


def code(line):
    """Returns a line without its comment, and without the arguments that only the tests pass."""
    for own, usual in (
        (", **options.dpwa", ""),
        ("**options.dpwa", ""),
        ("**limit()", "epochs"),
        ("options.", ""),
        (", **settings", ""),
    ):
        line = line.replace(own, usual)
    return f"  {line}".split("  #")[0].strip()
