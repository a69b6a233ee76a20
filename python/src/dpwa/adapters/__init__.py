"""Low-level adapters for PyTorch and NumPy.

They have the ``update_send`` and ``update_wait`` calls of the original dpwa library. To read the
PyTorch adapter, start with ``_core.py``, which connects the other modules.
"""
