"""Low-level adapters for PyTorch and NumPy.

They have the ``update_send`` and ``update_wait`` calls of the original dpwa library.
"""

__all__: list[str] = []
