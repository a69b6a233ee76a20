"""The implementation of :class:`dpwa.Worker`, which does not depend on a framework."""
