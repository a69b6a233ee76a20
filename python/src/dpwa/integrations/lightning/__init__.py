"""Turns a PyTorch Lightning ``Trainer`` into a worker. Start with ``strategy``."""
