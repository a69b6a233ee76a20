"""The integration for PyTorch Lightning, as either ``lightning`` or ``pytorch_lightning``."""

from ._integrations.lightning.strategy import DpwaStrategy

__all__ = ["DpwaStrategy"]
