"""Turns the trainers of other frameworks into workers, on top of :class:`dpwa.Training`.

A trainer keeps its own loop, and believes that it trains alone. Each subpackage therefore gives one
framework this worker's batches, overwrites its counters with those of the run, and decides which
worker writes its files. The modules beside them hold what the frameworks share. Start with
``session``, and with ``auto`` for a program that does not mention Dpwa.
"""
