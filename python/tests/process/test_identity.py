"""The rank of a worker, and the launcher from which it comes."""

import pytest
import torch

import dpwa
from tests.support.clusters import cluster
from tests.support.processes import run_python
from tests.support.waiting import together


def test_the_rank_is_known_without_a_model(monkeypatch):
    assert dpwa.worker_info("w2", cluster(3)) == (1, 3, 0)
    assert dpwa.worker_info() == (0, 1, 0)

    monkeypatch.setenv("RANK", "5")
    monkeypatch.setenv("WORLD_SIZE", "2")
    with pytest.raises(dpwa.ConfigurationError, match="RANK is 5"):
        dpwa.worker_info()


@pytest.mark.slow
def test_init_hides_the_launcher_from_frameworks_but_not_from_the_engine_and_keeps_a_chosen_seed():
    program = """
        import os, torch, dpwa
        torch.manual_seed(7)
        print(tuple(dpwa.init()), tuple(dpwa.init()), "RANK" in os.environ, os.environ["CUDA_VISIBLE_DEVICES"], torch.initial_seed())"""
    output = run_python(
        program,
        TORCHELASTIC_RUN_ID="a",
        RANK="3",
        WORLD_SIZE="4",
        LOCAL_RANK="1",
        CUDA_VISIBLE_DEVICES="4,6",
    )
    assert output.strip() == "(3, 4, 1) (3, 4, 1) False 6 7"


@pytest.mark.skipif(not torch.distributed.is_available(), reason="needs torch.distributed")
@pytest.mark.slow
def test_a_model_that_is_wrapped_over_all_workers_gets_a_warning(tmp_path):
    program = f"""
        import sys, torch
        from dpwa.adapters.pytorch import DpwaPyTorchAdapter
        torch.distributed.init_process_group("gloo", "file://{tmp_path}/store", world_size=2, rank=RANK)
        net = torch.nn.parallel.DistributedDataParallel(torch.nn.Linear(2, 2))
        DpwaPyTorchAdapter(net, "w1", CONFIG).close()"""
    programs = [
        program.replace("RANK", str(rank)).replace("CONFIG", repr(cluster(2 + 2 * rank)))
        for rank in range(2)
    ]
    outputs = together(*(lambda text=text: run_python(text) for text in programs))
    has_warned = [
        "over all 2 workers" in output or "over all 4 workers" in output for output in outputs
    ]
    assert has_warned == [True, False]
