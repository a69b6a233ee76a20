"""The integration for the Hugging Face ``Trainer`` and its subclasses."""

from ._integrations.transformers import prepare_trainer

__all__ = ["prepare_trainer"]
