"""Dpwa for PyTorch Lightning, under both of its names."""
from .integrations.lightning import DpwaStrategy

__all__ = ["DpwaStrategy"]
