"""Thin layers that connect frameworks to :class:`dpwa.Training`."""
