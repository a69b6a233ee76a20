"""Runs each example with the command at its top, and checks the result that it promises."""

import json
import os
import re
import shlex
import shutil
import subprocess
import sys
import tempfile

import pytest
import torch

from tests.support.clusters import free_ports
from tests.support.paths import PROGRAMS, REPOSITORY
from tests.support.skips import needs, needs_pytorch_2_6
from tests.support.waiting import TIMEOUT
from tests.support.workspace import Workspace

pytestmark = pytest.mark.examples

EXAMPLES = REPOSITORY / "examples" / "pytorch"

ACCURACY = r"Test accuracy: ([\d.]+)%"
LOSS = r"Test loss: ([\d.]+)"

# The trainings are so short that, on a busy machine, one worker could complete them before the
# other has started.
BEGIN_TOGETHER = """
import pathlib, time, dpwa
from torch.optim.optimizer import register_optimizer_step_pre_hook
@register_optimizer_step_pre_hook
def begin_together(*_, folder=pathlib.Path({folder!r})):
    (folder / f"ready{{dpwa.worker_info().rank}}").touch()
    while len(list(folder.glob("ready*"))) < 2:
        time.sleep(0.01)
"""

# Only rank 0 writes checkpoints, and it skips those that the run has passed meanwhile.
AWAIT_CHECKPOINTS = """
import itertools
@register_optimizer_step_pre_hook
def await_checkpoints(*_, steps=itertools.count()):
    due = dpwa.worker_info().rank * min(3, next(steps) // 150)
    while len(list(pathlib.Path("checkpoints").glob("*"))) < due:
        time.sleep(0.01)
"""


class Examples(Workspace):
    """Runs the examples in the test's folder."""

    def run_example(self, name, pattern, model, printing=2, hook=""):
        """Returns the result that the workers print, and checks that they have saved the model."""
        source = (EXAMPLES / name).read_text()
        begin_together = BEGIN_TOGETHER.format(folder=tempfile.mkdtemp(dir=self.folder))
        (self.folder / name).write_text(begin_together + hook + source)
        unwrapped = source.replace("\\\n", "")
        command = shlex.split(re.search(r"^    (dpwa run .*)", unwrapped, re.MULTILINE)[1])
        self.output = self.run_python("-m", *command, env=environment_in(self.folder))

        assert (self.folder / model).exists(), self.output
        results = re.findall(pattern, self.output)
        assert results == results[:1] * printing, self.output
        return results[0]

    def run_python(self, *arguments, env=None):
        """Runs Python in the folder, checks that it succeeds, and returns all its output."""
        run = subprocess.run(
            [sys.executable, *arguments],
            cwd=self.folder,
            env=env,
            timeout=TIMEOUT,
            text=True,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
        )
        assert run.returncode == 0, run.stdout
        return run.stdout


@pytest.fixture
def examples(tmp_path, exit_stack):
    return Examples(tmp_path, exit_stack)


class TestExamples:
    @needs_pytorch_2_6
    def test_the_quick_start_runs(self, examples):
        assert first_block("tutorials/quickstart-pytorch.md", "python") == code_of("quickstart.py")
        assert float(examples.run_example("quickstart.py", ACCURACY, "model.pt")) > 90

    @needs_pytorch_2_6
    def test_the_plain_loop_example_runs(self, examples):
        assert float(examples.run_example("loop.py", ACCURACY, "model.pt")) > 90

    @needs_pytorch_2_6
    def test_the_diff_for_ddp_users_turns_a_working_script_into_the_plain_loop(
        self, examples, tmp_path
    ):
        before, after = sides_of_diff("guides/coming-from-ddp.md")
        assert after == code_of("loop.py")

        (tmp_path / "train.py").write_text(before)
        output = examples.run_python(
            "-m",
            "torch.distributed.run",
            "--master-port",
            str(free_ports(1)[0]),
            "--nproc-per-node",
            "2",
            "train.py",
        )
        assert float(re.search(ACCURACY, output)[1]) > 90

    @needs("matplotlib")
    def test_the_custom_method_tutorial_runs(self, examples, tmp_path):
        page = (REPOSITORY / "docs" / "tutorials/your-own-method.md").read_text("utf-8")
        blocks = re.findall(r"```python\n(.*?)```", page, re.DOTALL)
        assert "".join(blocks).split() == code_of("elastic_gossip.py").split()

        output = examples.run_python(str(EXAMPLES / "elastic_gossip.py"), "simulate")
        losses = dict(re.findall(r"(\S+): final evaluation ([\d.]+)", output))
        assert float(losses["ElasticGossip"]) < min(
            float(losses[name]) for name in ("NoGossip", "alone", "all-reduce")
        )
        assert (tmp_path / "curves.png").exists()
        assert float(examples.run_example("elastic_gossip.py", LOSS, "model.pt")) < 0.4

    @needs("safetensors")
    def test_the_remaining_code_blocks_of_the_guides_run(self, examples):
        examples.run_python(str(PROGRAMS / "guides.py"))

    @needs("transformers")
    def test_the_trainer_example_runs(self, examples):
        loss = examples.run_example("trainer.py", LOSS, "out/model.safetensors", printing=1)
        assert float(loss) < 2.15

    @needs("accelerate")
    def test_the_diff_for_accelerate_keeps_the_checkpoints_and_resumes_from_those_that_it_wrote(
        self, examples, tmp_path
    ):
        before, after = sides_of_diff("guides/frameworks.md")
        assert after == code_of("with_accelerate.py")
        assert float(re.search(ACCURACY, examples.run_python("-c", before))[1]) > 90
        checkpoints = tmp_path / "checkpoints"
        alone = sorted(checkpoints.iterdir())
        shutil.rmtree(checkpoints)

        accuracy = examples.run_example(
            "with_accelerate.py", ACCURACY, "model.pt", hook=AWAIT_CHECKPOINTS
        )
        assert float(accuracy) > 90
        written = sorted(checkpoints.iterdir())[:-2]
        kept = written[-1]
        assert {*written} <= {*alone}
        for path in checkpoints.iterdir():
            if path != kept:
                shutil.rmtree(path)
        (tmp_path / "model.pt").unlink()

        assert float(examples.run_example("with_accelerate.py", ACCURACY, "model.pt")) > 90
        assert min(checkpoints.iterdir()) == kept
        assert max(checkpoints.iterdir()) == alone[-1]
        assert "(32,000 samples)" in examples.output
        assert "; all samples read" in examples.output

    @needs("lightning")
    def test_the_lightning_example_runs(self, examples):
        assert float(examples.run_example("with_lightning.py", ACCURACY, "model.ckpt")) > 90

    @needs_pytorch_2_6
    def test_the_fsdp_islands_example_runs(self, examples):
        assert float(examples.run_example("fsdp_islands.py", ACCURACY, "model.pt")) > 90

    @needs("transformers", "peft")
    def test_the_lora_example_runs(self, examples, tmp_path):
        # A folder with the name of a model takes the place of the Hub.
        save_tiny_model(tmp_path / "HuggingFaceTB" / "SmolLM2-135M")
        shutil.copy(REPOSITORY / "docs" / "internals/protocol.md", tmp_path / "book.txt")
        before, after = examples.run_example(
            "lora.py",
            r"Test loss: ([\d.]+) before, ([\d.]+) after",
            "adapter/adapter_model.safetensors",
        )

        assert float(after) < float(before)


class Tutorial(Workspace):
    """Follows the tutorial on one machine, with a tiny model.

    benchmarks/spot/tutorial.py runs it at full size.
    """

    def __init__(self, folder, exit_stack):
        super().__init__(folder, exit_stack)
        shutil.copy(EXAMPLES / "finetune.py", self.folder)
        (self.folder / "export.py").write_text(first_block("tutorials/fine-tuning.md", "python"))
        self.page = (
            (REPOSITORY / "docs/tutorials/fine-tuning.md")
            .read_text("utf-8")
            .replace("relay.example.com", f"127.0.0.1:{free_ports(1)[0]}")
        )

    def start(self, beginning, options=""):
        """Starts the command of the page that begins with a text."""
        command = re.sub(
            "^dpwa", "python -m dpwa", re.search(f"^{beginning}.*", self.page, re.MULTILINE)[0]
        )
        process = subprocess.Popen(
            f"exec {command} {options}",
            shell=True,
            cwd=self.folder,
            env=environment_in(self.folder),
            text=True,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
        )
        self.exit_stack.callback(process.__exit__, None, None, None)
        self.exit_stack.callback(process.terminate)
        return process

    def output_of(self, beginning, options="", exit_code=0):
        process = self.start(beginning, options)
        output, _ = process.communicate(timeout=TIMEOUT)
        assert process.returncode == exit_code, output
        return output

    def follow(self, options):
        from transformers import pipeline

        save_tiny_model(self.folder / "minilm", pad_token_id=0)
        (self.folder / "banking77").mkdir()
        for split, count in ("train", 800), ("test", 20):
            rows = [
                f"{number} {intent},{intent}\n"
                for intent in ("card", "fee")
                for number in range(count)
            ]
            (self.folder / f"banking77/{split}.csv").write_text("".join(["text,category\n", *rows]))
        options += " --model minilm --data banking77"

        self.output_of("dpwa token")
        self.start("dpwa relay")
        assert "Test accuracy: 100.0%" in self.output_of("dpwa run", options)
        self.output_of("dpwa pull")
        assert "Test accuracy: 100.0%" in self.output_of("python export.py", options)
        first, second = [
            (self.folder / name / "model.safetensors").read_bytes() for name in ("out", "intents")
        ]
        assert first == second
        classify = pipeline("text-classification", str(self.folder / "intents"), device="cpu")
        assert classify("7 fee")[0]["label"] == "fee"


@pytest.fixture
def tutorial(tmp_path, exit_stack):
    return Tutorial(tmp_path, exit_stack)


@needs("transformers", "datasets", "peft")
class TestFineTuning:
    def test_the_pulled_model_is_the_saved_one(self, tutorial):
        tutorial.follow("")

    def test_the_pulled_adapter_is_the_saved_one(self, tutorial):
        tutorial.follow("--lora")

    def test_an_offline_machine_is_told_what_to_download(self, tutorial):
        output = tutorial.output_of("python finetune.py", exit_code=1)
        assert "hf download" in output
        assert "Traceback" not in output


@needs("ipykernel", "jupyter_client")
class TestNotebook:
    def test_two_kernels_end_with_one_model(self, kernels, tmp_path):
        cells = json.loads((EXAMPLES / "notebook.ipynb").read_text())["cells"]
        invitation, training = (
            "".join(cell["source"]) for cell in cells if cell["cell_type"] == "code"
        )
        _, first = kernels.kernel("first")
        _, second = kernels.kernel("second")
        first.execute(
            invitation.replace("invite=2", f"invite=2, address='127.0.0.1:{free_ports(1)[0]}'")
        )
        second.execute(
            invitation.replace("dpwa.init(invite=2)", kernels.until(first, "dpwa.init[(].*[)]")[0])
        )
        for client in (first, second):
            client.execute(BEGIN_TOGETHER.format(folder=str(tmp_path)) + training)

        one, other = (float(kernels.until(client, ACCURACY)[1]) for client in (first, second))
        assert other == one
        assert one > 90
        assert list(tmp_path.glob("*/model.pt")) == [tmp_path / "first" / "model.pt"]


def environment_in(folder):
    """Returns the variables for a command that uses this Python, and neither the Hub nor the user's
    caches.
    """
    return {
        **os.environ,
        "PATH": os.pathsep.join([os.path.dirname(sys.executable), os.environ["PATH"]]),
        "HF_HUB_OFFLINE": "1",
        "XDG_DATA_HOME": str(folder),
        "HF_HOME": str(folder / "cache"),
    }


def first_block(page, language):
    text = (REPOSITORY / "docs" / page).read_text("utf-8")
    return text.split(f"```{language}\n")[1].split("```")[0]


def sides_of_diff(page):
    lines = first_block(page, "diff").splitlines()
    return (
        "".join(line[1:] + "\n" for line in lines if not line.startswith(sign)) for sign in "+-"
    )


def code_of(example):
    """Returns an example without the docstring at its top."""
    return (EXAMPLES / example).read_text().split('"""\n\n', 1)[1]


def save_tiny_model(folder, **settings):
    from tokenizers import Tokenizer, models, pre_tokenizers
    from transformers import LlamaConfig, LlamaForCausalLM, PreTrainedTokenizerFast

    letters = sorted(pre_tokenizers.ByteLevel.alphabet())
    tokenizer = Tokenizer(models.BPE({letter: number for number, letter in enumerate(letters)}, []))
    tokenizer.pre_tokenizer = pre_tokenizers.ByteLevel()
    PreTrainedTokenizerFast(tokenizer_object=tokenizer, pad_token=letters[0]).save_pretrained(
        folder
    )
    torch.manual_seed(0)
    config = LlamaConfig(
        vocab_size=len(letters),
        hidden_size=32,
        intermediate_size=64,
        num_hidden_layers=1,
        num_attention_heads=2,
        **settings,
    )
    LlamaForCausalLM(config).save_pretrained(folder)
