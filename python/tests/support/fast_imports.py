"""Saves a quarter of the time that a process needs to import the frameworks and to exit.

The garbage collector would scan their million objects many times. tests/python.sh installs this
file as ``sitecustomize``, while tests/wheel.sh runs with Python's defaults.
"""

import atexit
import gc

gc.set_threshold(100_000)
atexit.register(gc.freeze)
