"""Starts the command ``dpwa``, a compiled program in this package."""
import os
import signal
import sys

PROGRAM = os.path.join(os.path.dirname(os.path.abspath(__file__)), "bin", "dpwa.exe" if os.name == "nt" else "dpwa")


def main() -> None:
    """Runs the command with the arguments of this process, and exits with its exit code."""
    try:
        (_run_as_child if os.name == "nt" else _replace_process)([PROGRAM, *sys.argv[1:]])
    except OSError as error:
        print(f"Cannot start {PROGRAM}: {error.strerror}. Install the package with pip; a clone or an unzipped wheel cannot run it.",
              file=sys.stderr)
        sys.exit(2)


def _replace_process(command: list[str]) -> None:
    """Becomes the command, so that it gets signals and the terminal directly."""
    # Python ignores these signals, and the command and its workers would inherit that.
    for number in (signal.SIGPIPE, signal.SIGXFSZ):
        signal.signal(number, signal.SIG_DFL)
    os.execv(PROGRAM, command)


def _run_as_child(command: list[str]) -> None:
    """Waits for the command, because Windows cannot replace a process."""
    import subprocess

    # The console sends Ctrl-C to the command too, which needs time to stop its workers.
    for number in (signal.SIGINT, signal.Signals["SIGBREAK"]):
        signal.signal(number, lambda *_: None)
    sys.exit(subprocess.call(command))


if __name__ == "__main__":
    main()
