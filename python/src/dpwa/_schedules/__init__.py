"""Adapts learning rates to a run with several workers. :class:`dpwa.Training` uses this package.

Workers take different numbers of steps, and may join late, so nothing may depend on a worker's own
step count:

- ``schedules`` makes the script's learning rate schedulers follow the progress of the run.
- ``decay`` does the same for the decay of moving averages.
- ``factor`` scales the optimizer's settings for the number of workers.
"""
