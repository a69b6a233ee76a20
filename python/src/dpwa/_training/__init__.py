"""The parts of :class:`dpwa.Training`. Start with ``core``, which has the life of a run."""
