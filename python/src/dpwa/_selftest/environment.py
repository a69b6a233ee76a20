"""Separates the self-test from the user's environment.

No settings of a run get in, and no files or private names get out.
"""

from __future__ import annotations

import os
import re
import secrets
import socket
from pathlib import Path

# These would make a program part of the user's run or of a scheduler's job.
IGNORED_PREFIXES = (
    "DPWA_",
    "ACCELERATE_",
    "FLUX_",
    "HOROVOD_",
    "JSM_",
    "LSB_",
    "MPI_",
    "MV2_",
    "OMPI_",
    "PMI_",
    "PMIX_",
    "SLURM_",
    "TORCHELASTIC_",
)
IGNORED_NAMES = (
    "RANK",
    "LOCAL_RANK",
    "WORLD_SIZE",
    "LOCAL_WORLD_SIZE",
    "MASTER_ADDR",
    "MASTER_PORT",
    "JOB_COMPLETION_INDEX",
    "ALL_PROXY",
    "HTTPS_PROXY",
    "HF_TOKEN",
)

# The places where Dpwa and the libraries keep state and caches.
FOLDERS = (
    "TMPDIR",
    "TEMP",
    "TMP",
    "XDG_DATA_HOME",
    "XDG_CACHE_HOME",
    "HF_HOME",
    "TORCHINDUCTOR_CACHE_DIR",
    "TRITON_CACHE_DIR",
)

SETTINGS = {
    "HF_HUB_OFFLINE": "1",
    "HF_HUB_DISABLE_TELEMETRY": "1",
    "HF_HUB_DISABLE_PROGRESS_BARS": "1",
    "OMP_NUM_THREADS": "1",  # the same with and without Dpwa, so that the step times are comparable
    "PIP_DISABLE_PIP_VERSION_CHECK": "1",  # bitsandbytes runs pip when it is imported
    "PYTHONFAULTHANDLER": "1",  # shows where a native library has crashed
    "PYTHONIOENCODING": "utf-8",
    "PYTHONUNBUFFERED": "1",
    "PYTHONWARNINGS": "ignore::FutureWarning",  # they would fill the excerpt of a log
}

# The folders of an absolute path. Inner names may contain spaces, as in C:\Users\Ada Lovelace\.
PARENT_FOLDERS = re.compile(
    r"""(?<![\w./\\])(?!//)(?:[A-Za-z]:)?[/\\]+(?:[^\s/\\"':,]+(?: [^\s/\\"':,]+){0,2}[/\\]+)+"""
)


def create_environment(folder: Path, gpus: int) -> dict[str, str]:
    """Returns the variables for a program that writes only to a folder, and uses the first GPUs.

    If ``gpus`` is 0, the program sees all GPUs.
    """
    variables = {name: value for name, value in os.environ.items() if not _is_ignored(name.upper())}
    variables.update(SETTINGS)
    variables.update(dict.fromkeys(FOLDERS, str(folder)))
    variables["DPWA_CLUSTER_KEY"] = secrets.token_hex(32)  # or Dpwa would create one in the home

    # The program has another working directory.
    if paths := variables.get("PYTHONPATH"):
        variables["PYTHONPATH"] = os.pathsep.join(
            os.path.abspath(path) for path in paths.split(os.pathsep)
        )

    # A single Trainer would spread over all GPUs, and dpwa run detects only those of NVIDIA.
    if gpus:
        indices = ",".join(str(index) for index in range(gpus))
        visible = variables.get("CUDA_VISIBLE_DEVICES", indices)
        variables["CUDA_VISIBLE_DEVICES"] = ",".join(visible.split(",")[:gpus])
    return variables


def anonymize(log: str) -> str:
    """Removes tokens, folders and the names of the user and the host.

    A path within an installed package stays.
    """
    log = re.sub(r"\b(dpwa1-[\w-]+|hf_[A-Za-z0-9]{20,})", "<token>", log)
    log = PARENT_FOLDERS.sub(_shorten_folders, log)

    host = socket.gethostname()
    user = os.path.basename(os.path.expanduser("~"))
    for name, placeholder in (
        (host, "<host>"),
        (host.partition(".")[0], "<host>"),
        (user, "<user>"),
    ):
        if name:
            whole_word = rf"(?<![\w<]){re.escape(name)}(?!\w)"
            log = re.sub(whole_word, placeholder, log, flags=re.IGNORECASE)
    return log


def _is_ignored(name: str) -> bool:
    return name in IGNORED_NAMES or name.startswith(IGNORED_PREFIXES)


def _shorten_folders(folders: re.Match[str]) -> str:
    parts = re.split(r"(?:site|dist)-packages[/\\]+", folders.group())
    if len(parts) == 1:
        return ".../"
    return f".../{parts[-1]}"
