"""The implementation of :class:`dpwa.Worker`, which does not depend on a framework.

A call passes through three layers:

- ``Worker`` is the API for users.
- ``core.WorkerCore`` has one method for each call to the engine. The rest of the package uses it
  as ``worker.core``, and each adapter subclasses it.
- ``handle.WorkerHandle`` owns the worker in the engine, and deals with signals, forks and exits.
"""
