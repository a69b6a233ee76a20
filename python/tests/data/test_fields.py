"""Which fields of its samples a worker lets its peers compare."""

import os
import random
import types
import uuid

import numpy
import pytest
import torch
from torch.utils.data import DataLoader, Dataset, Subset

from tests.support.skips import needs_pytorch_2_6

pytestmark = [pytest.mark.versions, needs_pytorch_2_6]


class Photos(Dataset):
    """Has a field for each kind of augmentation."""

    def __init__(self, first=0):
        self.first = first
        self.recent = []

    def __len__(self):
        return 100

    def __getitem__(self, index):
        photo = (torch.arange(16.0) * (self.first + index)).sin()
        self.recent = [*self.recent[-7:], photo]
        return {
            "label": index % 4,
            "seeded": photo + torch.rand(16) + numpy.random.rand() + random.random(),
            "unseeded": photo + os.urandom(1)[0],
            "mosaic": photo + random.choice(self.recent),
            "caption": random.choice(["a photo", "a picture"]),
        }


def read(dataset, **options):
    # Debian's older PyTorch cannot import this, and skips these tests.
    from dpwa._data.sampling import read_fields

    fields = read_fields(DataLoader(dataset, **options), list(range(32)))
    return {field.name.partition(" #")[0]: field for field in fields}


def elements(sample):
    from dpwa._data.fields import elements_of

    return {name: (one.is_numeric, one.values) for name, one in elements_of(sample).items()}


def test_only_what_depends_on_the_index_and_the_seed_is_compared():
    dataset = Photos()
    assert read(dataset).keys() == {"label", "seeded"}
    assert read(dataset).keys() == {"label", "seeded"}, "after the dataset has been read"


def test_an_augmented_image_shows_another_order_although_the_labels_agree():
    first, second = read(Photos()), read(Photos(first=50))
    assert first["label"] == second["label"]
    assert first["seeded"].name == second["seeded"].name
    assert first["seeded"] != second["seeded"]


def test_the_seed_of_a_worker_and_its_loader_processes_change_no_field():
    torch.manual_seed(1)
    first = read(Photos())
    state = torch.manual_seed(2).get_state()
    assert read(Photos(), num_workers=2) == first
    assert torch.equal(torch.get_rng_state(), state)


class Folders(Dataset):
    """Has equally large classes with the same file names, and a generator that Dpwa cannot seed."""

    def __init__(self, root, classes):
        self.items = [
            (f"{root}/{name}/{number}.png", label)
            for label, name in enumerate(classes)
            for number in range(20)
        ]
        self.cache = [None] * len(self.items)

    def __len__(self):
        return len(self.items)

    def __getitem__(self, index):
        return torch.tensor(list(os.urandom(4))) / 255, self.items[index][1]


@pytest.mark.parametrize("wrap", [lambda one: one, lambda one: Subset(one, range(39, -1, -1))])
def test_the_list_of_the_files_shows_another_order_that_an_augmentation_hides(wrap):
    first = read(wrap(Folders("/data", ["cat", "dog"])))
    assert read(wrap(Folders("/mnt/other/place", ["cat", "dog"]))) == first
    swapped = read(wrap(Folders("/data", ["dog", "cat"])))
    assert [name for name in first if first[name] != swapped[name]] == ["order of dataset.items"]


def test_a_dataset_that_only_reads_batches_is_compared():
    class Batches(Dataset):
        def __len__(self):
            return 100

        def __getitems__(self, indices):
            return [{"label": index} for index in indices]

    assert read(Batches()).keys() == {"label"}


def test_a_segmentation_mask_is_a_measurement_and_a_uuid_is_no_field():
    sample = {"mask": torch.ones(300, 300, dtype=torch.int64), "id": str(uuid.uuid4())}
    assert {name: is_numeric for name, (is_numeric, _) in elements(sample).items()} == {
        "mask": True
    }


def test_augmented_fields_are_not_compared_between_versions_of_a_library(monkeypatch):
    first = read(Photos())
    monkeypatch.setattr(numpy, "__version__", "99")
    second = read(Photos())
    assert first["label"] == second["label"]
    assert first["seeded"].name != second["seeded"].name


@pytest.mark.parametrize(
    "attribute",
    [{"classes": ["dog", "cat"]}, {"class_to_idx": {"cat": 1, "dog": 0}}],
    ids=["list", "dict"],
)
def test_the_names_of_the_classes_are_compared_in_their_order(attribute):
    from dpwa._data.attributes import class_fields

    (field,) = class_fields(types.SimpleNamespace(**attribute))
    (same,), (other,) = (
        class_fields(types.SimpleNamespace(classes=one)) for one in (["dog", "cat"], ["cat", "dog"])
    )
    assert field.samples == same.samples != other.samples


@pytest.mark.parametrize(
    ("first", "second"),
    [
        pytest.param([1, 2, 3], torch.tensor([[1, 2, 3]], dtype=torch.int32), id="tokens"),
        pytest.param([1, 2, 3], numpy.array([1, 2, 3], numpy.uint16), id="array"),
        pytest.param([0.5, 2.0], torch.tensor([0.5, 2], dtype=torch.bfloat16), id="dtype"),
        pytest.param("/mnt/a/7.png", "C:\\data\\7.png", id="folder"),
    ],
)
def test_a_field_is_the_same_in_another_container(first, second):
    assert elements({"x": first}) == elements(types.SimpleNamespace(x=second))


def test_the_messages_of_a_chat_share_their_fields():
    chat = [{"role": "user", "content": "Hello there"}, {"role": "assistant", "content": "Hi"}]
    assert elements({"chat": chat}) == elements(
        {"chat": {"role": "user assistant", "content": "Hello there Hi"}}
    )
