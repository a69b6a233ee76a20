"""The public names of the package.

A change of this file is a change of the API, so review it as one.
"""

import dataclasses
import inspect
import pkgutil
import re

import pytest
import torch

import dpwa
from tests.support.paths import REPOSITORY
from tests.support.skips import needs

pytestmark = needs("transformers", "lightning")

INDEX = REPOSITORY / "docs" / "reference/python-api.md"

# The members that each class adds to its base class.
MEMBERS = {
    "Training": "begin clock close done epoch every finish is_main is_main_worker is_terminated loss metrics progress rank step steps steps_taken "
    "stop summary tokens worker world_size",
    "loop.Loader": "as_dataloader finish reset stop training",
    "StepFactors": "betas learning_rate weight_decay",
    "Worker": "batches close final_merge is_ending progress rank status step steps stop update_send update_wait weights_loaded world_size",
    "adapters.pytorch.DpwaPyTorchAdapter": "load_state_dict state_dict",
    "adapters.numpy.DpwaNumpyAdapter": "",
    "UpdateResult": "bytes factor model_was_replaced outcome peer reason",
    "Metrics": "epoch loss_since loss_steps loss_sum samples step tokens",
    "WorkerInfo": "local_rank rank world_size",
    "ConfigurationError": "",
    "MergeResult": "has_final_model merged missing save summary",
    "RunSummary": "duration loss lr_factor merge_time missing_share outcome planned_samples samples_read samples_read_twice samples_unread "
    "saved_by saved_to startup_time stop_reason stopped_by text throughput_ratio unit why_coverage_is_unknown workers",
    "WorkerShare": "bytes_sent contribution host idle_time missing_steps name samples steps",
    "OneWayMethod": "name receive requires_common_model reset visit visit_interval",
    "WeightBlock": "add anchor budget index is_outlier length names random rank send_to send_to_all send_to_one set_anchor steps tensor "
    "update workers",
    "SimulatedWorker": "lr_factor progress rank scale_lr world_size",
    "LearningCurve": "bytes_sent consensus_distance evaluation loss merged method model steps time",
    "CurvePoint": "bytes_sent consensus_distance evaluation loss steps time",
}

# The members that only the package itself uses. Their docstrings say ":meta private:".
INTERNAL = {
    "Training": ["core"],
    "Worker": ["core"],
    "loop.Loader": ["epoch_of_run"],
    "MergeResult": ["core"],
}

PARAMETERS = {
    "init": "token invite address run wait island",
    "load_weights": "path model ema strict",
    "join": "model optimizer loader epochs steps accumulation divide_data seed options",
    "Training": "model optimizer steps algorithm scheduler scheduler_interval steps_done ddp_ranks scale_lr ema name config_file options",
    "transformers.prepare_trainer": "trainer options",
    "lightning.DpwaStrategy": "strategy seed options",
    "adapters.pytorch.DpwaPyTorchAdapter": "net name config_file include exclude include_frozen same_start ema optimizer method",
    "adapters.numpy.DpwaNumpyAdapter": "arrays name config_file method",
    "worker_info": "name config_file",
    "is_main_process": "",
    "main_process_first": "",
    "simulate": "create_worker methods workers duration step_time speeds bandwidth latency gpu message_loss outages pauses evaluate "
    "points seed config",
}


def public(names):
    return [name for name in names if not name.startswith("_")]


def members_of(kind):
    fields = (
        [field.name for field in dataclasses.fields(kind)]
        if dataclasses.is_dataclass(kind)
        else getattr(kind, "_fields", [])
    )
    names = {*vars(kind), *re.findall(r"\bself\.(\w+)", inspect.getsource(kind))} - set(
        dir(kind.__base__)
    )
    return sorted(public({*names, *fields}))


def test_the_package_and_its_index_list_the_same_names():
    names = {*MEMBERS, *PARAMETERS}
    assert set(re.findall(r"^\| `dpwa\.([\w.]+)`", INDEX.read_text("utf-8"), re.MULTILINE)) == names
    assert set(dpwa.__all__) == {name for name in names if "." not in name}


@pytest.mark.parametrize(("name", "members"), MEMBERS.items(), ids=list(MEMBERS))
def test_each_class_has_only_the_listed_members(name, members):
    kind = pkgutil.resolve_name(f"dpwa.{name}")
    internal = INTERNAL.get(name, [])
    assert members_of(kind) == sorted(members.split() + internal), name
    for member in internal:
        assert ":meta private:" in getattr(kind, member).__doc__


@pytest.mark.parametrize(("name", "parameters"), PARAMETERS.items(), ids=list(PARAMETERS))
def test_each_function_has_only_the_listed_parameters(name, parameters):
    actual = public(inspect.signature(pkgutil.resolve_name(f"dpwa.{name}")).parameters)
    assert actual == parameters.split()


def test_join_rejects_a_misspelled_option():
    net = torch.nn.Linear(1, 1)
    with pytest.raises(TypeError, match="unexpected keyword argument 'exlude'"):
        dpwa.join(net, torch.optim.SGD(net.parameters(), 1), [1], epochs=1, exlude=["bias"])
