"""Repacks the dpwa command of a wheel as an archive that needs neither Python nor .NET.

python release/archive.py WHEEL VERSION FOLDER
"""

from __future__ import annotations

import os
import re
import shutil
import sys
import tarfile
import tempfile
import zipfile
from pathlib import Path

REPOSITORY = Path(__file__).resolve().parent.parent
VENDOR = REPOSITORY / "src" / "Dpwa.Cli" / "Dashboard" / "wwwroot" / "vendor"

# The executable loads the library from its parent folder, so the wheel's layout stays. The engine
# for AVX2 is left out, because only workers load it.
COMMAND_FILES = re.compile(r"dpwa/(bin/[^/]+|libdpwa\.so|libdpwa\.dylib|dpwa\.dll)")


def runtime_of(wheel: Path) -> str:
    """Returns the .NET name of the wheel's platform, such as linux-x64."""
    tag = wheel.stem.rpartition("-")[2]
    systems = {"manylinux": "linux", "macosx": "osx", "win": "win"}
    cpu = "arm64" if tag.endswith(("arm64", "aarch64")) else "x64"
    return f"{systems[tag.partition('_')[0]]}-{cpu}"


def extract_command(wheel: Path, folder: Path) -> None:
    (folder / "bin").mkdir(parents=True)
    with zipfile.ZipFile(wheel) as files:
        for name in filter(COMMAND_FILES.fullmatch, files.namelist()):
            path = folder / name.removeprefix("dpwa/")
            path.write_bytes(files.read(name))
            path.chmod(0o755)


def copy_licenses(runtime: str, folder: Path) -> None:
    shutil.copy(REPOSITORY / "LICENSE.txt", folder)
    licenses = folder / "licenses"
    licenses.mkdir()
    shutil.copy(REPOSITORY / "release" / "THIRD-PARTY.txt", licenses)
    for path in [*VENDOR.glob("*.LICENSE"), *VENDOR.glob("*.NOTICE")]:
        shutil.copy(path, licenses)

    # The build of the wheel has downloaded the two runtimes that it has compiled in.
    cache = Path(os.environ.get("NUGET_PACKAGES") or Path.home() / ".nuget" / "packages")
    packages = {
        "dotnet": f"microsoft.netcore.app.runtime.nativeaot.{runtime}",
        "aspnetcore": f"microsoft.aspnetcore.app.runtime.{runtime}",
    }
    for name, package in packages.items():
        notices = list((cache / package).glob("*/THIRD-PARTY-NOTICES.TXT"))
        if not notices:
            sys.exit(f"{cache} lacks the package {package}. Build the wheel on this machine first.")
        shutil.copyfile(max(notices, key=os.path.getctime), licenses / f"{name}.NOTICE")


def owned_by_root(entry: tarfile.TarInfo) -> tarfile.TarInfo:
    """Otherwise, root would unpack the files for whichever user has the ID of the builder."""
    entry.uid = entry.gid = 0
    entry.uname = entry.gname = "root"
    return entry


def main(wheel: Path, version: str, out: Path) -> None:
    runtime = runtime_of(wheel)
    name = f"dpwa-{version}-{runtime}"
    out.mkdir(parents=True, exist_ok=True)
    with tempfile.TemporaryDirectory() as work:
        folder = Path(work, name)
        extract_command(wheel, folder)
        copy_licenses(runtime, folder)
        if runtime.startswith("win"):
            shutil.make_archive(str(out / name), "zip", work, name)
            return
        with tarfile.open(out / f"{name}.tar.gz", "w:gz") as archive:
            archive.add(folder, name, filter=owned_by_root)


if __name__ == "__main__":
    main(Path(sys.argv[1]), sys.argv[2], Path(sys.argv[3]))
