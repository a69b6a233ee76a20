"""Generated images of circles, squares and triangles, and a tiny YOLO for each task.

The tests and benchmarks/yolo.py use them, so neither downloads anything.
"""

import json
import shutil
from pathlib import Path

import matplotlib
import numpy
from PIL import Image, ImageDraw

SIZE = 64
NAMES = ["circle", "square", "triangle"]
CORNERS = [24, 4, 3]

BACKBONE = [
    [-1, 1, "Conv", [16, 3, 2]],
    [-1, 1, "Conv", [32, 3, 2]],
    [-1, 1, "Conv", [32, 3, 2]],
    [-1, 1, "C2f", [32, True]],
    [-1, 1, "Conv", [64, 3, 2]],
    [-1, 1, "C2f", [64, True]],
]
HEADS = {
    "detect": [[3, 5], 1, "Detect", ["nc"]],
    "segment": [[3, 5], 1, "Segment", ["nc", 8, 16]],
    "pose": [[3, 5], 1, "Pose", ["nc", "kpt_shape"]],
    "classify": [-1, 1, "Classify", ["nc"]],
}


def offline(folder):
    """Returns the environment variables with which YOLO uses neither the network nor the home."""
    settings = Path(folder, "settings", "Ultralytics")
    settings.mkdir(parents=True, exist_ok=True)
    font = Path(matplotlib.get_data_path(), "fonts/ttf/DejaVuSans.ttf")
    shutil.copy(font, settings / "Arial.ttf")  # YOLO would download it for its plots
    return {
        "YOLO_CONFIG_DIR": str(settings.parent),
        "YOLO_OFFLINE": "true",
        "YOLO_AUTOINSTALL": "false",
    }


def write_task(folder, task, train_images, val_images, is_end_to_end=False):
    """Writes a model and a dataset, and returns YOLO's arguments ``model`` and ``data``."""
    folder = Path(folder)
    random = numpy.random.default_rng(0)
    for split, count in (("train", train_images), ("val", val_images)):
        for number in range(count):
            _write_sample(folder / "data", task, split, number, random)

    # JSON is valid YAML.
    model = {"nc": len(NAMES), "backbone": BACKBONE, "head": [HEADS[task]]}
    if is_end_to_end:
        model.update(end2end=True, reg_max=1)
    data = {"path": str(folder / "data"), "train": "images/train", "val": "images/val"}
    if task == "pose":
        model["kpt_shape"] = data["kpt_shape"] = [1, 2]
    (folder / "tiny.yaml").write_text(json.dumps(model))
    (folder / "shapes.yaml").write_text(json.dumps({**data, "names": NAMES}))
    return folder / "tiny.yaml", folder / ("data" if task == "classify" else "shapes.yaml")


def _write_sample(root, task, split, number, random):
    image = Image.fromarray(random.integers(0, 90, (SIZE, SIZE, 3), numpy.uint8))
    count = 1 if task == "classify" else random.integers(1, 4)
    shapes = [_draw_shape(image, random) for _ in range(count)]
    if task == "classify":
        kind, _ = shapes[0]
        image.save(_new_file(root / split / NAMES[kind] / f"{number}.png"))
        return
    image.save(_new_file(root / "images" / split / f"{number}.png"))
    labels = [" ".join(map(str, [kind, *_label(task, outline)])) for kind, outline in shapes]
    _new_file(root / "labels" / split / f"{number}.txt").write_text("\n".join(labels))


def _draw_shape(image, random):
    """Returns the class of the shape, and its corners in fractions of the image."""
    kind = random.integers(len(NAMES))
    radius = random.uniform(0.12, 0.24)
    center = random.uniform(radius, 1 - radius, 2)
    angles = 2 * numpy.pi * (random.random() + numpy.arange(CORNERS[kind]) / CORNERS[kind])
    outline = center + radius * numpy.stack([numpy.cos(angles), numpy.sin(angles)], axis=1)
    color = tuple(random.integers(100, 256, 3).tolist())
    ImageDraw.Draw(image).polygon((SIZE * outline).flatten().tolist(), fill=color)
    return kind, outline


def _label(task, outline):
    if task == "segment":
        return outline.flatten()
    low, high = outline.min(0), outline.max(0)
    box = [*(low + high) / 2, *(high - low)]
    return [*box, *outline.mean(0)] if task == "pose" else box


def _new_file(path):
    path.parent.mkdir(parents=True, exist_ok=True)
    return path
