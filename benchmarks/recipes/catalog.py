"""The recipes of the benchmark, as their users would write them for one process."""

from __future__ import annotations

from training import Recipe

# Most published recipes are of this kind: LoRA, an accumulation of 4, clipping and a cosine
# schedule. Each has its best rate for one process.
_USUAL = dict(accumulation=4, warmup=0.05, schedule="cosine", clips=True, workers=4, link=32)
USUAL = [Recipe("Llama", 0.008, 240, **_USUAL), Recipe("small BERT", 0.004, 160, **_USUAL)]

# Powers of two, up to the rate at which one process breaks down.
RATES = {
    "Llama": [0.001, 0.002, 0.004, 0.008, 0.016, 0.032],
    "small BERT": [0.0005, 0.001, 0.002, 0.004, 0.008],
}

AD_PSGD = dict(method="ad-psgd", link=0)

TEAMS = {
    "2 workers": dict(workers=2),
    "3 workers": dict(workers=3),
    "3 of 8": dict(workers=3, absent=5),
    "2 of 64": dict(workers=2, absent=62),
    "8 workers": dict(workers=8),
    "T = 512": dict(link=512),
}

# Recipes without accumulation, at rates that are 7 to 40 times below the best.
CAUTIOUS = [
    Recipe("MiniLM", 5e-5, 320, clips=True, workers=4),
    Recipe("Llama", 3e-4, 960, clips=True, workers=4),
    Recipe("transformer", 3e-4, 2400, warmup=0.05, clips=True, workers=4),
    Recipe("CNN", 0.003, 2400, warmup=0.05, workers=4),
    Recipe("diffusion", 1e-4, 3200, warmup=0.05, workers=4),
]

# The factor that Dpwa's log suggests for them if it cannot follow the slope.
CAUTIOUS_FACTOR = 4

# Their best rates for one process with the first seed, on a grid with the factor 2. For MiniLM, no
# higher one was tried.
TUNED = {
    recipe.task: recipe.but(rate=rate)
    for recipe, rate in zip(CAUTIOUS, (4e-4, 0.005, 0.005, 0.02, 0.004))
}
TUNED["Llama, AD-PSGD"] = TUNED["Llama"].but(**AD_PSGD)
TUNED["Llama, 8 workers"] = TUNED["Llama"].but(workers=8)


def without_accumulation(recipe: Recipe) -> Recipe:
    """Returns the recipe with a step for each batch."""
    return recipe.but(steps=recipe.steps * recipe.accumulation, accumulation=1)


# Each kind at its best rate for one process, and at a cautious one.
_LLAMA, _BERT = USUAL
ON_SLOW_LINK = [
    *(_LLAMA.but(rate=rate) for rate in (0.008, 0.001)),
    *(TUNED["Llama"].but(rate=rate) for rate in (0.005, 0.0003)),
    *(_BERT.but(rate=rate) for rate in (0.004, 0.001)),
    *(without_accumulation(_BERT).but(rate=rate) for rate in (0.001, 0.0005)),
    TUNED["transformer"].but(rate=0.0003),
    TUNED["CNN"],
]
