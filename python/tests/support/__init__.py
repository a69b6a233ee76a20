"""The code that the tests share. Their fixtures are in conftest.py.

The workers' programs import this package too, so this file must import nothing.
"""
