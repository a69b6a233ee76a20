"""Programs that ``dpwa run`` turns into workers without an edit, and Lightning Fabric."""

import collections
import json
import os
import sys

import markers
import torch
import unchanged
from teams import InFolder, Net, Settings, needs, weights_in
from torch.utils.data import DataLoader

import dpwa

pytestmark = markers.versions

ANNOUNCEMENT = "Dpwa was applied automatically"

TRAINING = """\
import torch
w = {weights}(torch.ones(3))
for step in range(100):
    print("step".upper(), step)
    loss = w.square().sum()
    {update}
"""


class Unchanged(InFolder):
    def launch(self, *command, **variables):
        return self.dpwa_run("--workers", "2", "--", sys.executable, *command, **variables)

    def assert_one_training(self, run, final, returning=1):
        self.assertEqual(0, run.returncode, run.stdout)
        self.assertEqual(1, (self.folder / "dpwa-logs/w2.log").read_text().count(ANNOUNCEMENT))
        read = collections.Counter(
            int(word) for file in self.folder.glob("samples-*") for word in file.read_text().split()
        )
        self.assertEqual(
            [], [number for number in range(unchanged.SAMPLES) if read[number] < unchanged.EPOCHS]
        )
        self.assertLess(read.total(), 1.5 * unchanged.EPOCHS * unchanged.SAMPLES)
        results = [json.loads(file.read_text()) for file in self.folder.glob("result-*")]
        self.assertEqual(
            [weights_in(self.folder / final)] * returning, [result["weights"] for result in results]
        )
        self.assertLess(max(result["rate"] for result in results), 0.05)
        return results

    @needs("transformers", "accelerate")
    def test_a_subclass_of_the_trainer_joins_with_options_from_the_environment(self):
        run = self.launch(unchanged.__file__, "trainer", DPWA_EXCLUDE="local")

        (saver,) = self.assert_one_training(run, "out/model.safetensors")
        self.assertEqual(1, saver["local"])
        self.assertEqual(
            ["first-w1", "prepared-w1"],
            sorted(
                file.name
                for name in ("first", "prepared")
                for file in self.folder.glob(f"{name}-*")
            ),
        )

    @markers.slow
    @needs("transformers", "accelerate")
    def test_a_worker_that_starts_after_a_short_first_stage_follows_into_the_second(self):
        run = self.launch(unchanged.__file__, "stages", DPWA_STAGGER="1")

        self.assertEqual(
            (0, ["result-w1"]),
            (run.returncode, [file.name for file in self.folder.glob("result-*")]),
            run.stdout,
        )
        self.assertEqual(2, run.stdout.count("| Done: "), run.stdout)
        self.assertEqual(
            set(range(16, unchanged.SAMPLES)),
            {
                int(word)
                for file in self.folder.glob("samples-*")
                for word in file.read_text().split()
            },
        )

    @needs("transformers", "accelerate")
    @markers.slow
    def test_a_worker_that_the_run_rejects_fails_without_returning_into_its_program(self):
        run = self.launch(unchanged.__file__, "other_length")

        self.assertEqual(
            (1, ["returned-w1"]),
            (run.returncode, [file.name for file in self.folder.glob("returned-*")]),
            run.stdout,
        )
        self.assertRegex(run.stdout, "w2 cannot join the run: w1 .*1 epoch.* 2 epochs")
        self.assertNotIn("Traceback", run.stdout)

    @needs("accelerate")
    def test_a_program_that_steps_without_joining_is_told_its_lines_before_the_first_step(self):
        run = self.launch(
            "-c",
            "import accelerate, torch; torch.optim.SGD([torch.zeros(1)], 1).step(); print('stepped'.upper())",
        )
        self.assertEqual(
            (1, True), (run.returncode, "loader = dpwa.join(" in run.stdout), run.stdout
        )
        self.assertNotRegex(run.stdout, "STEPPED|Traceback")

    def assert_stopped_early(self, weights, update):
        run = self.launch("-c", TRAINING.format(weights=weights, update=update))
        self.assertEqual(1, run.returncode, run.stdout)
        self.assertIn("docs/guides/trainers.md", run.stdout)
        self.assertNotRegex(run.stdout, "STEP 30|Traceback")

    @needs()
    def test_a_program_that_updates_its_weights_by_hand_is_stopped_within_its_first_steps(self):
        self.assert_stopped_early("torch.nn.Parameter", "loss.backward(); w.data -= 0.01 * w.grad")

    @markers.slow
    @needs()
    def test_a_program_that_trains_plain_tensors_with_autograd_grad_is_stopped(self):
        update = "w.data -= 0.01 * torch.autograd.grad(loss, w)[0]"
        self.assert_stopped_early("torch.Tensor.requires_grad_", update)

    @markers.slow
    @needs()
    def test_a_program_that_only_computes_gradients_is_not_stopped(self):
        program = """if True:
            import torch
            net, attack = torch.nn.Linear(4, 1), torch.zeros(4, requires_grad=True)
            for size in range(1, 50):
                net(torch.rand(size, 4)).sum().backward()  # accumulation, or a Fisher estimate
            for size in range(1, 50):
                torch.nn.Linear(4, 1)(torch.rand(size, 4)).sum().backward()  # a new model each time
            for _ in range(50):
                attack.data += torch.autograd.grad(net(attack).sum(), attack)[0].sign()
            for _ in range(50):
                torch.func.grad(lambda x: x.square().sum())(torch.rand(4))
            net.requires_grad_(False)
            for _ in range(50):
                net(torch.rand(4, requires_grad=True)).sum().backward()  # saliency
            print("computed".upper())"""
        run = self.launch("-c", program)
        self.assertIn("COMPUTED", run.stdout)
        self.assertNotIn("takes optimizer steps", run.stdout)

    @markers.slow
    def test_a_program_that_imports_dpwa_only_after_some_steps_may_still_join(self):
        program = TRAINING.format(
            weights="torch.nn.Parameter", update="loss.backward(); w.data -= 0.01 * w.grad"
        )
        program += "from dpwa.adapters.pytorch import DpwaPyTorchAdapter\n"
        program += "DpwaPyTorchAdapter(torch.nn.Linear(1, 1)).close()\n"
        (self.folder / "train.py").write_text(program)
        run = self.launch("train.py")
        self.assertEqual(0, run.returncode, run.stdout)

    @markers.slow
    @needs("transformers", "accelerate")
    def test_a_program_that_also_calls_dpwa_joins_once(self):
        self.assert_one_training(
            self.launch(unchanged.__file__, "trainer", "--explicit"),
            "out/model.safetensors",
            returning=2,
        )

    @needs("pytorch_lightning")
    @markers.slow
    def test_a_lightning_script_for_ddp_on_two_nodes_joins(self):
        self.assert_one_training(self.launch(unchanged.__file__, "lightning"), "out/final.ckpt")

        self.assertEqual(["first-w1"], [file.name for file in self.folder.glob("first-*")])
        first_batch = [int(word) for word in (self.folder / "samples-w1").read_text().split()[:8]]
        self.assertGreater(max(first_batch) - min(first_batch), 64, "DDP would have shuffled")

    @markers.slow
    @needs("lightning")
    def test_a_lightning_script_keeps_its_backend(self):
        program = """if True:
            import lightning, torch
            torch.distributed.is_nccl_available = lambda: True
            lightning.Trainer(devices=1, strategy=lightning.pytorch.strategies.DDPStrategy(process_group_backend="cpu:gloo"))
            print("backend", torch.distributed.get_backend())
            """
        self.assertIn("backend cpu:gloo", self.launch("-c", program).stdout)

    def test_the_hooks_preserve_sitecustomize_import_lazily_and_can_be_disabled(self):
        (self.folder / "own/transformers").mkdir(parents=True)
        (self.folder / "own/sitecustomize.py").write_text("MARK = 'own'")
        (self.folder / "own/transformers/training_args.py").write_text(
            "class TrainingArguments:\n    def __post_init__(self): pass\n"
            "    should_save = main_process_first = process_index = local_process_index = 0"
        )
        program = (
            "import sys, sitecustomize; early = 'dpwa' in sys.modules; from transformers.training_args import TrainingArguments; "
            "print(sitecustomize.MARK, early, hasattr(TrainingArguments.__post_init__, '__wrapped__'))"
        )
        (self.folder / "own/transformers/__init__.py").touch()
        path = os.pathsep.join([str(self.folder / "own"), os.environ.get("PYTHONPATH", "")])

        for switch, expected in (("", "own False True"), ("0", "own False False")):
            run = self.launch("-c", program, PYTHONPATH=path, DPWA_AUTO=switch)
            self.assertIn(expected, run.stdout)
            self.assertEqual(1, run.returncode)
            self.assertIn("never joined the run", run.stdout)

    @markers.slow
    def test_workers_build_their_model_with_one_seed_and_train_with_their_own(self):
        program = """if True:
            import json, os, random, sys, numpy, torch
            from dpwa.adapters.numpy import DpwaNumpyAdapter
            if sys.argv[1:]:
                numpy.random.seed(0)
            draw = lambda: [torch.rand(1).item(), random.random(), numpy.random.rand()]
            building = draw()
            with DpwaNumpyAdapter(numpy.zeros(1, "f4")), open(os.environ["DPWA_NAME"], "w") as file:
                json.dump(building + draw(), file)"""

        def equal_draws(*arguments, **variables):
            run = self.launch("-c", program, *arguments, **variables)
            self.assertEqual(0, run.returncode, run.stdout)
            return [
                one == other
                for one, other in zip(
                    *(json.loads((self.folder / name).read_text()) for name in ("w1", "w2"))
                )
            ]

        self.assertEqual([True] * 3 + [False] * 3, equal_draws())
        self.assertEqual(
            [True] * 3 + [False, False, True], equal_draws("with its own seed for NumPy")
        )
        self.assertEqual([False] * 6, equal_draws(DPWA_COMMON_SEED="0"))

    @markers.slow
    def test_only_the_child_processes_of_a_launcher_get_the_common_seed(self):
        program = """if True:
            import os, subprocess, sys
            child = [sys.executable, "-c", "import random; print(random.random())"]
            count = lambda **variables: len({subprocess.check_output(child, env={**os.environ, **variables}) for _ in range(3)})
            print("distinct:", count(), count(TORCHELASTIC_RUN_ID="1"))"""
        self.assertIn("distinct: 3 1", self.launch("-c", program).stdout)
        (self.folder / "conda").write_text(program)
        self.assertIn("distinct: 1 1", self.launch("conda").stdout)

    def test_a_staggered_worker_imports_its_framework_while_the_first_one_prepares(self):
        (self.folder / "transformers").mkdir()
        (self.folder / "transformers/__init__.py").touch()
        (self.folder / "transformers/lazy.py").write_text(
            "import os; open('imported-' + os.environ['DPWA_NAME'], 'w').close()"
        )
        program = """if True:
            import os, pathlib, time
            from transformers import lazy
            while not any("Waiting until" in log.read_text() for log in pathlib.Path("dpwa-logs").glob("w2.log")):
                time.sleep(0.01)
            with open("order", "a") as file:
                print(os.environ["DPWA_NAME"], os.path.exists("imported-w2"), file=file)
        """
        run = self.launch("-c", program, DPWA_STAGGER="1", DPWA_REQUIRE_JOIN="0")
        self.assertEqual("w1 True\nw2 True\n", (self.folder / "order").read_text(), run.stdout)


@needs("lightning")
class Fabric(InFolder):
    @markers.slow
    def test_fabric_shards_the_loader_and_only_the_main_process_saves_and_prints(self):
        (first, weights), (second, same) = self.team(2).run(with_fabric, None, None)

        self.assertEqual([(0, 1, True), (0, 1, False)], [first, second])
        self.assert_read()
        self.assertEqual(weights, same)
        self.assertEqual(
            ["before-0", "final-0"], sorted(path.stem for path in self.folder.glob("*.ckpt"))
        )
        checkpoint = torch.load(self.folder / "final-0.ckpt", weights_only=False)
        self.assertEqual(weights, checkpoint["model"]["layer.weight"].tolist())
        self.assertEqual(
            [True, False],
            ["printed" in (self.folder / f"output{rank}").read_text() for rank in (0, 1)],
        )


def with_fabric(me, _):
    import lightning

    dpwa.init()
    fabric = lightning.Fabric(accelerator="cpu", devices=1)
    net = Net(me, Settings())
    net, optimizer = fabric.setup(net, torch.optim.SGD(net.parameters(), 0.01))
    loader = fabric.setup_dataloaders(
        DataLoader([{"number": number} for number in range(960)], 8, shuffle=True)
    )
    loader = dpwa.join(net, optimizer, loader, epochs=2)
    ranks = (fabric.global_rank, fabric.world_size, fabric.is_global_zero)
    fabric.save(f"before-{me.rank}.ckpt", {"model": net})
    fabric.print("printed", flush=True)
    for _ in range(2):
        for batch in loader:
            optimizer.zero_grad()
            fabric.backward(net(**batch)["loss"])
            optimizer.step()
    loader.finish()
    fabric.save(f"final-{me.rank}.ckpt", {"model": net, "optimizer": optimizer})
    return ranks, net.layer.weight.tolist()
