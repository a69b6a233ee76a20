"""The entry point of the ``dpwa`` command, which starts the executable in this package."""

import os
import signal
import sys

from ._native import PROGRAM


def main() -> None:
    """Runs the command with the arguments of this process, and exits with its exit code."""
    # The command runs scripts with this interpreter, also if its environment is not activated.
    os.environ["DPWA_PYTHON"] = sys.executable
    start = _run_as_child if os.name == "nt" else _replace_process
    try:
        start([PROGRAM, *sys.argv[1:]])
    except OSError as error:
        print(
            f"Cannot start {PROGRAM}: {error.strerror}. Install the package with pip: the command "
            "does not run from a clone or from an unzipped wheel.",
            file=sys.stderr,
        )
        sys.exit(2)


def _replace_process(command: list[str]) -> None:
    """Replaces this process with the command, which then receives signals and owns the terminal."""
    # Python ignores these signals, and the command and its workers would inherit that.
    for number in (signal.SIGPIPE, signal.SIGXFSZ):
        signal.signal(number, signal.SIG_DFL)
    os.execv(PROGRAM, command)


def _run_as_child(command: list[str]) -> None:
    """Runs the command as a child process, because Windows has no real ``exec``."""
    import subprocess

    # The console sends Ctrl-C to the command too, which needs time to stop its workers.
    for number in (signal.SIGINT, signal.Signals["SIGBREAK"]):
        signal.signal(number, lambda *_: None)
    sys.exit(subprocess.call(command))


if __name__ == "__main__":
    main()
