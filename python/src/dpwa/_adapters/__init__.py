"""Gives the engine the tensors of PyTorch or NumPy, for the classes of ``dpwa.adapters``.

Start with ``core``, which connects the other modules of the PyTorch adapter.
"""
