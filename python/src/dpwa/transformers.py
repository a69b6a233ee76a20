"""Dpwa for the Trainer of Hugging Face's transformers, and its subclasses."""
from .integrations.transformers import prepare_trainer

__all__ = ["prepare_trainer"]
