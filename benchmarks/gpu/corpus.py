"""A corpus that needs no download: the Python sources of the installed packages."""

from __future__ import annotations

import random
from concurrent.futures import ThreadPoolExecutor
from importlib.util import find_spec
from pathlib import Path

from device import DEVICE

# isort: split
import numpy
import torch
from torch import Tensor

# Transformers is not among them, because its models are near copies of each other.
PACKAGES = [
    *("torch", "sympy", "scipy", "sklearn", "statsmodels", "pandas", "matplotlib", "networkx"),
    *("numpy", "jax", "numba", "skimage", "xarray", "flax", "botorch", "torch_geometric"),
]

# Smaller files are mostly imports, and larger ones generated.
FILE_BYTES = range(500, 200_000)
TOKENIZER_MEGABYTES = 8
FILES_PER_BATCH = 1000
END_OF_FILE = 0
HELD_OUT_SHARE = 0.04


def list_sources() -> list[Path]:
    """Returns the files in a fixed, random order."""
    specs = filter(None, map(find_spec, PACKAGES))
    folders = [Path(spec.origin).parent for spec in specs if spec.origin]
    paths = sorted(path for folder in folders for path in folder.rglob("*.py"))
    random.Random(0).shuffle(paths)
    return paths


def take(paths: list[Path], megabytes: float) -> list[str]:
    """Returns the texts of the first files, without duplicates."""
    chosen = []
    total = 0
    for path in paths:
        size = path.stat().st_size
        if size in FILE_BYTES:
            chosen.append(path)
            total += size
        if total > megabytes * 1e6:
            break
    with ThreadPoolExecutor(32) as threads:  # for a disk with a long latency
        texts = threads.map(lambda path: path.read_text("utf-8", "ignore"), chosen)
        return list(dict.fromkeys(texts))


def write_corpus(path: Path, vocabulary: int, megabytes: float) -> int:
    """Trains a tokenizer, writes the sources as 16-bit tokens, and returns their number."""
    from tokenizers import ByteLevelBPETokenizer, Tokenizer

    sources = list_sources()
    bpe = ByteLevelBPETokenizer()
    bpe.train_from_iterator(
        take(sources, min(megabytes, TOKENIZER_MEGABYTES)),
        vocab_size=vocabulary,
        special_tokens=["<end>"],
        show_progress=False,
    )
    tokenizer = Tokenizer.from_str(bpe.to_str())

    texts = take(sources, megabytes)
    with path.open("wb") as file:
        for start in range(0, len(texts), FILES_PER_BATCH):
            for encoded in tokenizer.encode_batch_fast(texts[start : start + FILES_PER_BATCH]):
                file.write(numpy.array([*encoded.ids, END_OF_FILE], numpy.int16).tobytes())
    return path.stat().st_size // 2


class Corpus:
    """Windows of ``context + 1`` tokens. The first files are held out."""

    def __init__(self, path: Path, context: int) -> None:
        tokens = torch.from_numpy(numpy.fromfile(path, numpy.int16)).to(DEVICE)
        held_out = int(HELD_OUT_SHARE * len(tokens))
        self._held_out = tokens[:held_out]
        self._training = tokens[held_out:]
        self._window = torch.arange(context + 1, device=DEVICE)

    def draw(self, rows: int) -> Tensor:
        """Returns random windows for training."""
        starts = torch.randint(len(self._training) - len(self._window), (rows,), device=DEVICE)
        return self._training[starts[:, None] + self._window].long()

    def held_out(self, rows: int) -> Tensor:
        """Returns evenly spaced windows, which are the same in every call."""
        spacing = (len(self._held_out) - len(self._window)) // rows
        starts = spacing * torch.arange(rows, device=DEVICE)
        return self._held_out[starts[:, None] + self._window].long()
