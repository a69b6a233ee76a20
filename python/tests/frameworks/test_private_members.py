"""The tables of the frameworks' private members are complete, and each member that is missing is
named before the first step.
"""

import ast
import contextlib
import importlib
import logging
import re
import sys
from unittest import mock

import pytest
import torch
from torch import nn
from torch.utils.data import DataLoader

import dpwa
from dpwa._frameworks import checks, private_members, versions
from tests.support.paths import REPOSITORY
from tests.support.skips import needs, needs_pytorch_2_6
from tests.support.sources import MODULES

pytestmark = pytest.mark.versions

# Names with an underscore that need no check, and why.
HARMLESS = {
    "_exit": "the standard library",
    "_make": "the standard library",
    "_replace": "the standard library",
    "_asdict": "the standard library",
    "_mod": "a part of a name",
    "_cuda_getDeviceCount": "exists only with CUDA, and is called by dpwa.init(), before any step",
    "_engine_run_backward": "only watches for training outside the run, and is wrapped if it exists",
    "_is_flat_param": "marks FSDP1, which is not supported",
    "_fsdp_flattened": "marks FSDP1, which is not supported",
    "_base_optimizer": "one of several names under which other people's wrappers keep an optimizer",
}

# The variables in which the integrations hold the objects of a framework.
FOREIGN = {
    "torch",
    "trainer",
    "_trainer",
    "fit_loop",
    "_fit_loop",
    "_callback",
    "epoch_loop",
    "loop",
    "_loop",
    "callback",
    "logger",
    "module",
    "net",
    "scheduler",
    "optimizer",
    "tensor",
    "args",
    "state",
    "control",
    "accelerator",
}

PRIVATE = re.compile(r"_(?!dpwa_)[A-Za-z]\w*")


def names_in_tables():
    return {
        name
        for table in private_members.TABLES.values()
        for row in table
        for member in row.members
        for name in re.findall(r"\w+", member)
    }


def nodes_of_sources():
    sources = [path for name, path in MODULES.items() if name != private_members.__name__]
    return [
        node for path in sources for node in ast.walk(ast.parse(path.read_text(encoding="utf-8")))
    ]


def last_name(node):
    return getattr(node, "attr", None) or getattr(node, "id", None)


def own_names(nodes):
    for node in nodes:
        if isinstance(node, (ast.FunctionDef, ast.ClassDef)):
            yield node.name
        elif isinstance(node, ast.Name) and isinstance(node.ctx, ast.Store):
            yield node.id
        elif (
            isinstance(node, ast.Attribute)
            and isinstance(node.ctx, ast.Store)
            and last_name(node.value) == "self"
        ):
            yield node.attr
        elif isinstance(node, ast.arg):
            yield node.arg


def foreign_names(nodes):
    """Yields the names that Dpwa does not define itself, or that it imports, or reads from the
    object of a framework.
    """
    own = set(own_names(nodes))
    for node in nodes:
        if isinstance(node, ast.Attribute) and (
            node.attr not in own or last_name(node.value) in FOREIGN
        ):
            yield node.attr
        elif (
            isinstance(node, ast.Constant) and isinstance(node.value, str) and node.value not in own
        ):
            yield node.value
        elif isinstance(node, ast.Call) and last_name(node.func) == "attrgetter":
            yield from re.findall(r"\w+", ast.unparse(node))
        elif isinstance(node, ast.keyword) and node.arg not in own:
            yield node.arg or ""
        elif isinstance(node, ast.Import) or (isinstance(node, ast.ImportFrom) and not node.level):
            yield from re.findall(r"\w+", ast.unparse(node))


def unlisted(nodes):
    return (
        set(filter(PRIVATE.fullmatch, foreign_names(nodes))) - names_in_tables() - HARMLESS.keys()
    )


class TestTables:
    def test_each_private_member_that_the_sources_use_is_listed(self):
        assert unlisted(nodes_of_sources()) == set()

    def test_the_search_finds_each_way_to_use_one(self):
        source = "from torch._a import b; x._b = 1; getattr(x, '_c'); vars(x).update(_d=1); self._e = trainer._e; self._own = y._own"
        assert unlisted(list(ast.walk(ast.parse(source)))) == {"_a", "_b", "_c", "_d", "_e"}

    def test_each_listed_member_is_used(self):
        text = "".join(
            path.read_text(encoding="utf-8")
            for name, path in MODULES.items()
            if name != private_members.__name__
        )
        assert names_in_tables() - set(re.findall(r"\w+", text)) == set()

    @needs("transformers", "accelerate", "lightning")
    def test_no_subclass_overrides_a_private_method(self):
        """The search would take it for one of Dpwa's own."""
        from lightning.pytorch.strategies import DDPStrategy, SingleDeviceStrategy
        from transformers.trainer_callback import CallbackHandler

        from dpwa._integrations.lightning import bases, strategy
        from dpwa._integrations.transformers import events

        ours = strategy.DpwaStrategy, bases.AllRanks, bases.OneProcess, events.RunEvents
        theirs = {*dir(DDPStrategy()), *dir(SingleDeviceStrategy()), *dir(CallbackHandler)}
        overridden = [
            name
            for kind in ours
            for name in vars(kind)
            if PRIVATE.fullmatch(name) and name in theirs
        ]
        assert overridden == []


class TestVersions:
    def test_the_promised_versions_are_those_of_the_tests(self):
        here = REPOSITORY / "python/tests"
        project = (here.parent / "pyproject.toml").read_text()
        first = (here / "requirements-oldest.txt").read_text()
        last = (here / "requirements.txt").read_text()
        trainers = (here / "requirements-trainers.txt").read_text().partition("\n\nfastai")[2]
        for package, (oldest, newest) in versions.TESTED.items():
            package = package.removeprefix("pytorch_")
            assert set(re.findall(f'"{package}([<>=][^"]*)"', project)) <= {f">={oldest}"}
            assert f"\n{package}=={oldest}." in trainers + first
            assert f"\n{package}=={newest}." in trainers + last

    @needs_pytorch_2_6
    def test_an_untested_version_gets_one_line_and_trains(self, monkeypatch, caplog):
        net = nn.Linear(1, 1)
        monkeypatch.setattr(versions, "TESTED", {"torch": ("1.0", "1.1")})
        monkeypatch.setattr(versions, "_told", set())
        with caplog.at_level(logging.INFO, "dpwa"):
            for _ in range(2):
                dpwa.Training(net, torch.optim.SGD(net.parameters(), 0.1), steps=1).close()
        (record,) = (
            record for record in caplog.records if "not been tested" in record.getMessage()
        )
        assert record.levelname == "INFO"
        assert re.search(r"torch \S+ \(tested: 1.0 to 1.1\)", record.getMessage())


@needs("transformers", "accelerate", "datasets", "lightning")
class TestRenames:
    @pytest.mark.parametrize(
        "package",
        [
            "torch",
            pytest.param("transformers", marks=pytest.mark.slow),
            "datasets",
            "accelerate",
            pytest.param("lightning", marks=pytest.mark.slow),
        ],
    )
    def test_each_renamed_member_is_named(self, workspace, package):
        failures, tried = workspace.team(1).run_one(0, rename_each, package)
        assert failures == {}
        assert tried > 0

    def test_a_subclass_that_overrides_a_removed_method_does_not_hide_that(self, workspace):
        (error,) = workspace.team(1).run(without_method, "_determine_best_metric")
        assert re.search(
            r"transformers \S+, which lacks Trainer._determine_best_metric.*pip install 'transformers==5",
            error,
        )


def without_method(me, name):
    from transformers import Trainer

    subclass = type("Own", (Trainer,), {name: getattr(Trainer, name)})
    delattr(Trainer, name)
    return outcome_of(lambda: with_trainer(kind=subclass))


def rename_each(me, package):
    """Runs a program for each member.

    A framework cannot work without its members, so the name changes on Dpwa's side, in the table.
    """
    torch.distributed.init_process_group(
        "gloo", store=torch.distributed.HashStore(), rank=0, world_size=1
    )
    failures = {}
    tried = 0
    for row in private_members.TABLES[package]:
        if versions.release(importlib.import_module(package).__version__) < versions.release(
            row.since
        ):
            continue
        program = program_with(package, row.owner)
        if (outcome := outcome_of(program)) != "stepped":
            failures[row.owner] = outcome
        for member in row.members:
            renamed = re.sub(r"(\w)(\)?)$", r"\1_renamed\2", member)
            with mock.patch.dict(checks.TABLES, {package: [row._replace(members=[renamed])]}):
                outcome = outcome_of(program)
            tried += 1
            if f"which lacks {row.owner}.{renamed}. " not in outcome:
                failures[member] = outcome
    return failures, tried


class Stepped(Exception):
    pass


def outcome_of(program):
    try:
        program()
    except Stepped:
        return "stepped"
    except dpwa.ConfigurationError as error:
        return str(error)
    return "ended"


class Net(nn.Linear):
    """Ends its program in the first backward pass."""

    def __init__(self):
        super().__init__(1, 1)
        self.weight.register_hook(mock.Mock(side_effect=Stepped))

    def forward(self, labels):
        return {"loss": self.weight.sum()}


DATA = [{"labels": 0}] * 8


def program_with(package, owner):
    """Returns a program that uses the class or the module of a row."""
    import datasets
    import lightning as L
    from accelerate import Accelerator
    from lightning.fabric.utilities.distributed import DistributedSamplerWrapper
    from lightning.pytorch.core.optimizer import LightningOptimizer
    from torch.distributed.algorithms._checkpoint.checkpoint_wrapper import checkpoint_wrapper
    from torch.distributed.tensor import distribute_module, init_device_mesh
    from torch.optim.lr_scheduler import ChainedScheduler, LinearLR, SequentialLR

    from dpwa.adapters.pytorch import DpwaPyTorchAdapter

    def with_wrapped_optimizer():
        net = Net()
        with DpwaPyTorchAdapter(
            net, optimizer=LightningOptimizer(torch.optim.SGD(net.parameters(), 0.1))
        ):
            net(0)["loss"].backward()

    special = {
        "DTensor": lambda: with_loop(
            part=distribute_module(nn.Linear(1, 1), init_device_mesh("cpu", (1,))).requires_grad_(
                False
            )
        ),
        "OptimizedModule": lambda: with_loop(part=torch.compile(nn.Linear(1, 1), backend="eager")),
        "ActivationWrapper": lambda: with_loop(part=checkpoint_wrapper(nn.Linear(1, 1))),
        "SequentialLR": lambda: with_loop(
            schedule=lambda one: SequentialLR(one, [LinearLR(one), LinearLR(one)], [1])
        ),
        "ChainedScheduler": lambda: with_loop(
            schedule=lambda one: ChainedScheduler([LinearLR(one)])
        ),
        "IterableDataset": lambda: with_loop(
            DataLoader(datasets.Dataset.from_list(DATA).to_iterable_dataset())
        ),
        "DataLoaderAdapter": lambda: with_loop(Accelerator(cpu=True).prepare(DataLoader(DATA))),
        "DistributedSamplerWrapper": lambda: with_loop(
            DataLoader(DATA, sampler=DistributedSamplerWrapper(range(8)))
        ),
        "_FabricDataLoader": lambda: with_loop(
            L.Fabric(accelerator="cpu").setup_dataloaders(DataLoader(DATA))
        ),
        "LightningOptimizer": with_wrapped_optimizer,
        "WeightAveraging": lambda: with_lightning(
            callbacks=[L.pytorch.callbacks.WeightAveraging()]
        ),
        "CSVLogger": lambda: with_lightning(logger=L.pytorch.loggers.CSVLogger(".")),
        "TensorBoardLogger": lambda: with_lightning(
            logger=L.pytorch.loggers.TensorBoardLogger(".")
        ),
    }
    if owner.endswith("Callback"):
        return lambda: with_trainer(tracker_without_service(owner))
    return (
        special.get(owner)
        or {"torch": with_loop, "transformers": with_trainer, "lightning": with_lightning}[package]
    )


def with_loop(loader=None, part=None, schedule=torch.optim.lr_scheduler.LinearLR):
    net = Net()
    optimizer = torch.optim.SGD(net.parameters(), 0.1)
    net.part = part
    loader = DataLoader(DATA) if loader is None else loader
    for batch in dpwa.join(
        net, optimizer, loader, steps=8, scheduler=schedule(optimizer), scheduler_interval="step"
    ):
        net(**batch)["loss"].backward()


def with_trainer(*callbacks, kind=None):
    from transformers import Trainer, TrainingArguments

    from dpwa.transformers import prepare_trainer

    args = TrainingArguments("out", use_cpu=True, report_to="none", disable_tqdm=True)
    prepare_trainer(
        (kind or Trainer)(Net(), args, train_dataset=DATA, callbacks=[*callbacks])
    ).train()


def tracker_without_service(name):
    from transformers.integrations import integration_utils

    with contextlib.ExitStack() as patches:
        for service in "comet", "dvclive", "mlflow", "swanlab", "trackio", "wandb":
            patches.enter_context(
                mock.patch.dict(sys.modules, {service: mock.MagicMock(Live=type("Live", (), {}))})
            )
            patches.enter_context(
                mock.patch.object(
                    integration_utils, f"is_{service}_available", return_value=True, create=True
                )
            )
        patches.enter_context(
            mock.patch.multiple(
                integration_utils, _is_comet_installed=True, _is_comet_recent_enough=True
            )
        )
        tracker = getattr(integration_utils, name)()
    tracker.setup = mock.Mock()
    return tracker


def with_lightning(logger=False, **options):
    import lightning as L

    from dpwa.lightning import DpwaStrategy

    class Module(L.LightningModule):
        def training_step(self, batch):
            self.log("loss", loss := self.net(**batch)["loss"])
            return loss

        def configure_optimizers(self):
            return torch.optim.SGD(self.parameters(), 0.1)

    module = Module()
    module.net = Net()
    trainer = L.Trainer(
        strategy=DpwaStrategy(),
        accelerator="cpu",
        max_epochs=1,
        logger=logger,
        enable_progress_bar=False,
        enable_model_summary=False,
        **options,
    )
    trainer.fit(module, DataLoader(DATA))
