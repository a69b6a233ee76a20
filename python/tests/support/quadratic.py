"""A model for simulations whose optimum is known."""

import numpy


def quadratic(worker):
    """A noisy quadratic with the optimum 0.

    The ranks start from different weights, which the simulation must replace.
    """
    weights = numpy.full(5000, 1.0 + worker.rank, numpy.float32)

    def step():
        weights[:] -= 0.1 * (weights + numpy.random.standard_normal(weights.size))
        return square(weights)

    return weights, step


def square(weights):
    return numpy.square(weights).mean()
