"""Process groups that act as one worker. See :func:`dpwa.init`."""
