"""The programs that the tests start as workers."""
