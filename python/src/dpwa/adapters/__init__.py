"""Low-level adapters for PyTorch and NumPy, with the ``update_send`` and ``update_wait`` calls of the original dpwa library."""
