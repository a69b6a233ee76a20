"""Checkpoints in a bucket, for which fsspec's file system in memory stands in."""

import random

import pytest

from dpwa._integrations import files
from tests.support.skips import needs

pytestmark = needs("fsspec")


@pytest.fixture
def bucket():
    import fsspec

    memory = fsspec.filesystem("memory")
    memory.makedirs("run")
    yield memory
    memory.rm("run", recursive=True)


@pytest.mark.parametrize("size", [10, 3 * files.STAMPED_BYTES])
def test_a_checkpoint_has_the_same_stamp_in_a_bucket_as_on_a_disk(bucket, tmp_path, size):
    content = random.Random(0).randbytes(size)
    bucket.pipe_file("run/last.ckpt", content)
    (tmp_path / "last.ckpt").write_bytes(content)

    assert files.exists("memory://run/last.ckpt")
    assert files.has_stamp("memory://run/last.ckpt", files.stamp_of(str(tmp_path / "last.ckpt")))


def test_a_checkpoint_that_is_missing_in_a_bucket_has_no_stamp(bucket):
    assert not files.exists("memory://run/last.ckpt")
    assert files.stamp_of("memory://run/last.ckpt") is None
