"""Learning rates: schedulers that follow the run, and the factor for several workers. :class:`dpwa.Training` uses them."""
