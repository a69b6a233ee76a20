"""Islands in the Trainer, Lightning and Accelerate."""

import pytest

from tests.support import devices
from tests.support.islands import tensors_in
from tests.support.programs.island_rank import Island
from tests.support.skips import needs, needs_fsdp2

pytestmark = [needs("transformers", "accelerate", "lightning"), needs_fsdp2]


def test_training_with_accelerate_works(islands):
    reports = islands.train(Island(2), Island(0), framework="accelerate")

    islands.assert_one_model(reports, 3)
    assert min(report["last_rate"] for report in reports) < 0.1


@pytest.mark.gpu
@pytest.mark.slow
def test_the_trainer_resumes_with_different_island_sizes(islands):
    # accelerate has no FSDP for CPUs.
    common = dict(framework="trainer", is_sharded=devices.DEVICE == "cuda")
    islands.train(Island(2), Island(2), save_at=10, **common)
    reports = islands.train(
        Island(2), Island(1 if common["is_sharded"] else 0), resumes=True, **common
    )

    islands.assert_resumed(reports)
    islands.assert_one_model(reports, 3, "model.safetensors")


@pytest.mark.slow
@pytest.mark.parametrize(
    ("framework", "file"), [("trainer", "out/*/model.safetensors"), ("lightning", "saved.ckpt")]
)
def test_an_island_recovers_from_a_nan_before_its_checkpoint(islands, tmp_path, framework, file):
    islands.train(Island(2), Island(0), framework=framework, save_at=10, has_nan_at_save=True)

    (saved,) = tmp_path.glob(file)
    assert all(tensor.isfinite().all() for tensor in tensors_in(saved))


def test_lightning_with_ddp_beside_an_ordinary_worker(islands, tmp_path):
    islands.assert_one_model(
        islands.train(Island(2), Island(0), framework="lightning"), 3, "last.ckpt"
    )
    assert list(tmp_path.glob("prepared-*-1")) == []


@pytest.mark.slow
def test_lightning_resumes_from_a_sharded_checkpoint(islands):
    islands.train(Island(2), Island(2), framework="lightning", is_sharded=True, save_at=10)
    reports = islands.train(
        Island(2), Island(1), framework="lightning", is_sharded=True, resumes=True
    )

    islands.assert_resumed(reports)
    islands.assert_one_model(reports, 3, "last.ckpt")
