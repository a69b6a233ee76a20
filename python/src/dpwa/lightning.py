"""The integration for PyTorch Lightning. It supports both the ``lightning`` and the ``pytorch_lightning`` package."""

from .integrations.lightning.strategy import DpwaStrategy

__all__ = ["DpwaStrategy"]
