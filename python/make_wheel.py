#!/usr/bin/env python3
"""Makes the wheel for this system, with the engine and the command dpwa. Needs the .NET SDK and a C compiler.

`pip install ./python` and `pip wheel ./python` use this file as their build backend (PEP 517).
For x64 Linux, the engine is compiled twice: for all processors, and for those since about 2015.
To compile for arm64 on x64 Linux, install Debian's packages clang, lld, llvm and gcc-aarch64-linux-gnu.
"""
from __future__ import annotations

import argparse
import base64
import configparser
import hashlib
import json
import os
import platform
import re
import shutil
import subprocess
import sys
import tempfile
import time
import zipfile
from pathlib import Path

PYTHON = Path(__file__).resolve().parent
REPOSITORY = PYTHON.parent
BUILD = REPOSITORY / "artifacts" / "native"

SYSTEM = {"linux": "linux", "darwin": "osx", "win32": "win"}.get(sys.platform)
CPU = {"amd64": "x64", "x86_64": "x64", "aarch64": "arm64", "arm64": "arm64"}.get(platform.machine().lower())
COMMAND = "dpwa/bin/dpwa.exe" if SYSTEM == "win" else "dpwa/bin/dpwa"


# The hooks that pip calls.

def get_requires_for_build_wheel(config_settings=None) -> list[str]:
    check_tools(CPU)
    return []


def prepare_metadata_for_build_wheel(metadata_directory, config_settings=None) -> str:
    """Lets pip find the dependencies before the long build."""
    version = new_version()
    for name, data in metadata(version).items():
        path = Path(metadata_directory, name)
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_bytes(data)
    return f"dpwa-{version}.dist-info"


def build_wheel(wheel_directory, config_settings=None, metadata_directory=None) -> str:
    # The wheel must have the version that pip has already seen.
    version = Path(metadata_directory).stem.partition("-")[2] if metadata_directory else new_version()
    return make_wheel(Path(wheel_directory), CPU, version).name


def build_sdist(sdist_directory, config_settings=None) -> str:
    sys.exit("Dpwa has no source distribution, because it is built from the whole repository. Build a wheel: pip wheel ./python")


# What the build needs.

def check_tools(cpu: str | None) -> None:
    """Exits with a list of everything that is missing."""
    if not (REPOSITORY / "src" / "Dpwa.Native").is_dir():
        sys.exit("Cannot build Dpwa: the folder src is not beside the folder python. "
                 "Install from a whole clone, with pip 21.3 or newer (python3 -m pip install --upgrade pip).")
    if not (SYSTEM and CPU) or (SYSTEM == "linux" and platform.libc_ver()[0] != "glibc"):
        sys.exit(f"Cannot build Dpwa on {platform.platform()}. It needs Linux with glibc, macOS or Windows, on x64 or arm64.")
    if problems := [problem for problem in (sdk_problem(), compiler_problem(cpu)) if problem]:
        sys.exit("\n".join(["Cannot build Dpwa:", *(f"- {problem}" for problem in problems),
                            "Only the machine that builds needs this. Others can install its wheel, from 'pip wheel ./python'."]))


def sdk_problem() -> str | None:
    major = json.loads((REPOSITORY / "global.json").read_text("utf-8"))["sdk"]["version"].partition(".")[0]
    advice = (f"Install it from https://dotnet.microsoft.com/download, or with 'sudo apt install dotnet-sdk-{major}.0' on Ubuntu, "
              "and put dotnet on the PATH.")
    if not shutil.which("dotnet"):
        return f"The .NET {major} SDK is missing. {advice}"
    # In the repository, this fails unless an SDK matches global.json.
    if run_quietly("dotnet", "--version").returncode == 0:
        return None
    found = re.findall(r"^\d\S+", run_quietly("dotnet", "--list-sdks").stdout, re.MULTILINE)
    return f"The .NET {major} SDK is missing: {shutil.which('dotnet')} has {'only ' + ', '.join(found) if found else 'no SDK'}. {advice}"


def compiler_problem(cpu: str | None) -> str | None:
    if SYSTEM == "win":
        vswhere = Path(os.environ.get("ProgramFiles(x86)", ""), "Microsoft Visual Studio", "Installer", "vswhere.exe")
        tools = "Microsoft.VisualStudio.Component.VC.Tools." + ("ARM64" if cpu == "arm64" else "x86.x64")
        query = ["-prerelease", "-products", "*", "-requires", tools, "-property", "installationPath"]
        if vswhere.exists() and run_quietly(vswhere, *query).stdout:
            return None
        return "The C compiler is missing. Install Visual Studio's Build Tools with the workload 'Desktop development with C++'."
    if SYSTEM == "osx":
        return None if can_link("clang") else "The C compiler is missing. Install it with 'xcode-select --install'."
    if cpu != CPU:
        target = {"x64": "x86_64", "arm64": "aarch64"}[cpu] + "-linux-gnu"
        if can_link("clang", f"--target={target}") and shutil.which("llvm-objcopy"):
            return None
        return (f"The C compiler for {cpu} is missing. On Debian and Ubuntu: "
                f"sudo apt install clang lld llvm gcc-{target.replace('_', '-')}")
    # .NET makes the same choice.
    if can_link("clang" if shutil.which("clang") else "gcc"):
        return None
    return ("The C compiler (gcc or clang) is missing, or cannot link a program. "
            "On Debian and Ubuntu: sudo apt install gcc libc6-dev. On Fedora: sudo dnf install gcc.")


def can_link(compiler: str, *options: str) -> bool:
    """Links an empty program, because a compiler can be installed without a linker or the C library's files."""
    with tempfile.TemporaryDirectory() as folder:
        source = Path(folder, "empty.c")
        source.write_text("int main(void) { return 0; }\n")
        return bool(shutil.which(compiler)) and run_quietly(compiler, *options, source, "-o", Path(folder, "empty")).returncode == 0


def run_quietly(*command: str | Path) -> subprocess.CompletedProcess[str]:
    return subprocess.run(command, cwd=REPOSITORY, capture_output=True, text=True, errors="replace")


# The compiled files.

def publish(project: str, title: str, cpu: str, instructions: str = "") -> Path:
    """Compiles a project ahead of time, unless it is up to date. Returns the folder with the result."""
    print(f"Compiling {title} for {cpu}{instructions and f' ({instructions})'}: this can take a minute or two.", flush=True)
    # Each variant has its own folders, so that it does not overwrite another one's files.
    folder = BUILD / "compiled" / f"{project}-{SYSTEM}-{cpu}{instructions and f'-{instructions}'}"
    properties = {
        "DpwaAheadOfTime": "true", "DpwaRuntime": f"{SYSTEM}-{cpu}", "IlcInstructionSet": instructions,
        "NativeIntermediateOutputPath": f"{folder}/obj/", "NativeOutputPath": f"{folder}/bin/", "PublishDir": f"{folder}/publish/",
        # These take time and change nothing in the wheel. The ordinary build has them.
        "RunAnalyzers": "false", "NuGetAudit": "false", "DebugType": "none",
    }
    if SYSTEM == "linux" and cpu != CPU:
        properties["CppCompilerAndLinker"] = "clang"        # gcc links for one processor only
    # Build servers would outlive the installation.
    command = ["dotnet", "publish", REPOSITORY / "src" / project, "-c", "Release", "-v", "quiet", "--nologo", "--disable-build-servers",
               "--artifacts-path", BUILD, *(f"-p:{name}={value}" for name, value in properties.items())]
    if subprocess.run(command, cwd=REPOSITORY).returncode != 0:
        sys.exit(f"Cannot compile {title}; the errors are above. The first build needs a network, to download NuGet packages.")
    return folder / "publish"


def compile_all(cpu: str) -> dict[str, bytes]:
    """Returns the compiled files by their names in the wheel."""
    prefix, suffix = {"linux": ("lib", ".so"), "osx": ("lib", ".dylib"), "win": ("", ".dll")}[SYSTEM]
    paths = {f"dpwa/{prefix}dpwa{suffix}": publish("Dpwa.Native", "the engine", cpu) / f"Dpwa.Native{suffix}"}
    if (SYSTEM, cpu) == ("linux", "x64"):
        paths["dpwa/libdpwa-v3.so"] = publish("Dpwa.Native", "the engine", cpu, "x86-64-v3") / "Dpwa.Native.so"
    command, sqlite = publish("Dpwa.Cli", "the command", cpu), f"{prefix}e_sqlite3{suffix}"
    paths[COMMAND] = command / f"Dpwa.Cli{Path(COMMAND).suffix}"
    paths[f"dpwa/bin/{sqlite}"] = command / sqlite
    return {name: path.read_bytes() for name, path in paths.items()}


def platform_tag(cpu: str, compiled: dict[str, bytes]) -> str:
    if SYSTEM == "osx":
        return "macosx_12_0_" + {"x64": "x86_64", "arm64": "arm64"}[cpu]
    if SYSTEM == "win":
        return "win_" + {"x64": "amd64", "arm64": "arm64"}[cpu]
    # The oldest glibc that has all the functions that the files use.
    glibc = max(int(minor) for data in compiled.values() for minor in re.findall(rb"GLIBC_2\.(\d+)", data))
    return f"manylinux_2_{glibc}_" + {"x64": "x86_64", "arm64": "aarch64"}[cpu]


# The wheel.

def new_version() -> str:
    """Returns a version with the time in it, because pip does not replace an installed package by one of the same version."""
    written = re.search('__version__ = "(.+)"', (PYTHON / "dpwa" / "__init__.py").read_text("utf-8")).group(1)
    return re.sub(r"\d+$", str(int(time.time())), written)


def metadata(version: str) -> dict[str, bytes]:
    """Returns the files that describe the package, from pyproject.toml."""
    toml = configparser.ConfigParser(interpolation=None)
    toml.read(PYTHON / "pyproject.toml", "utf-8")
    project, extras, scripts = ({key: json.loads(value) for key, value in toml[table].items()}
                                for table in ("project", "project.optional-dependencies", "project.scripts"))
    fields = {"name": "Name", "description": "Summary", "license": "License-Expression", "requires-python": "Requires-Python"}
    if unknown := project.keys() - {*fields, "readme", "dependencies", "dynamic"}:
        sys.exit(f"make_wheel.py does not support these keys of pyproject.toml: {', '.join(sorted(unknown))}. Add them to metadata().")

    lines = ["Metadata-Version: 2.4", *(f"{field}: {project[key]}" for key, field in fields.items()), f"Version: {version}",
             "License-File: LICENSE.txt", "Description-Content-Type: text/markdown"]
    lines += [f"Requires-Dist: {package}" for package in project["dependencies"]]
    for extra, packages in extras.items():
        lines += [f"Provides-Extra: {extra}", *(f'Requires-Dist: {package}; extra == "{extra}"' for package in packages)]
    texts = {
        "METADATA": "\n".join([*lines, "", (PYTHON / project["readme"]).read_text("utf-8")]),
        "entry_points.txt": "[console_scripts]\n" + "".join(f"{name} = {function}\n" for name, function in scripts.items()),
        "licenses/LICENSE.txt": (REPOSITORY / "LICENSE.txt").read_text("utf-8"),
    }
    return {f"dpwa-{version}.dist-info/{name}": text.encode() for name, text in texts.items()}


def sources(version: str) -> dict[str, bytes]:
    files = {path.relative_to(PYTHON).as_posix(): path.read_bytes() for path in sorted((PYTHON / "dpwa").rglob("*"))
             if path.suffix in (".py", ".typed")}
    files["dpwa/__init__.py"] = re.sub("(__version__ = ).+", rf'\1"{version}"', files["dpwa/__init__.py"].decode()).encode()
    files["dpwa/dpwa.h"] = (REPOSITORY / "src" / "Dpwa.Native" / "dpwa.h").read_bytes()
    return files


def record_line(name: str, data: bytes) -> str:
    digest = base64.urlsafe_b64encode(hashlib.sha256(data).digest()).rstrip(b"=").decode()
    return f"{name},sha256={digest},{len(data)}\n"


def make_wheel(folder: Path, cpu: str, version: str) -> Path:
    """Writes the wheel into a folder, in place of older ones for the same platform. Returns its path."""
    check_tools(cpu)
    compiled = compile_all(cpu)
    tag, info = platform_tag(cpu, compiled), f"dpwa-{version}.dist-info"
    files = {**sources(version), **compiled, **metadata(version)}
    files[f"{info}/WHEEL"] = f"Wheel-Version: 1.0\nGenerator: dpwa\nRoot-Is-Purelib: false\nTag: py3-none-{tag}\n".encode()
    files[f"{info}/RECORD"] = ("".join(record_line(*file) for file in files.items()) + f"{info}/RECORD,,\n").encode()

    folder.mkdir(parents=True, exist_ok=True)
    for old in folder.glob(f"dpwa-*-{tag}.whl"):
        old.unlink()
    wheel = folder / f"dpwa-{version}-py3-none-{tag}.whl"
    with zipfile.ZipFile(wheel, "w") as archive:
        for name, data in files.items():
            entry = zipfile.ZipInfo(name)
            entry.external_attr = (0o100755 if name == COMMAND else 0o100644) << 16
            archive.writestr(entry, data, zipfile.ZIP_DEFLATED)
    return wheel


if __name__ == "__main__":
    arguments = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    arguments.add_argument("folder", type=Path, nargs="?", default=REPOSITORY / "artifacts" / "wheels")
    arguments.add_argument("--cpu", choices=["x64", "arm64"], default=CPU, help="by default, this machine's")
    chosen = arguments.parse_args()
    print(make_wheel(chosen.folder, chosen.cpu, new_version()))
