"""Which messages are shown, and where."""

import logging
import os
import subprocess
import sys

from torch import nn

from tests.support.adapters import Pair

EVERY_LEVEL = ["debug", "info", "warning"]


def printed(setup, **variables):
    """Returns the lines on standard error after a message of each level."""
    code = f"""if True:
        import logging
        from dpwa._native.log import LOGGER
        {setup}
        for level in {EVERY_LEVEL}:
            getattr(LOGGER, level)("%s!", level)
        """
    command = [sys.executable, "-c", code]
    environment = {**os.environ, **variables}
    run = subprocess.run(command, env=environment, check=True, capture_output=True, text=True)
    return run.stderr.splitlines()


def test_messages_are_shown_by_default_and_are_ordinary_records_if_logging_is_configured():
    assert printed("") == ["dpwa: info!", "dpwa: warning: warning!"]
    records = ["DEBUG:dpwa:debug!", "INFO:dpwa:info!", "WARNING:dpwa:warning!"]
    assert printed("logging.basicConfig()") == records[1:]
    assert printed("logging.basicConfig(level='DEBUG')") == records
    quiet = "logging.getLogger('dpwa').setLevel('WARNING')"
    assert printed(quiet) == ["dpwa: warning: warning!"]


def test_a_launcher_gets_every_message_unless_the_script_has_a_handler_for_dpwa():
    assert printed("logging.basicConfig(level='ERROR')", DPWA_LOGS="dpwa-logs/") == [
        "dpwa: debug: debug!",
        "dpwa: info!",
        "dpwa: warning: warning!",
    ]
    handler = "logging.getLogger('dpwa').addHandler(logging.StreamHandler())"
    assert printed(handler, DPWA_LOGS="dpwa-logs/") == ["info!", "warning!"]


def test_the_messages_of_the_engine_have_the_name_of_their_event(caplog):
    with caplog.at_level(logging.DEBUG, "dpwa"), Pair(nn.Linear(2, 2), nn.Linear(2, 2)):
        pass
    assert "Listening" in [record.event_name for record in caplog.records]
