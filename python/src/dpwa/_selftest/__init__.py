"""``dpwa selftest`` checks that Dpwa trains correctly on this machine.

Only the modules in ``programs`` import PyTorch. They run in processes of their own, so that a
crash still gets a report.
"""
