"""The build hook of the package: compiles the engine and the command dpwa ahead of time.

It needs the .NET SDK and a C compiler.

Both are in one library, which runs on every processor of its architecture. x64 Linux also gets a
faster engine for processors with AVX2. That takes a second compilation, because Native AOT cannot
choose AVX at run time (dotnet/runtime#68110).

To compile for arm64 on x64 Linux, set DPWA_CPU=arm64, and install Debian's packages clang, lld,
llvm and gcc-aarch64-linux-gnu.
"""

from __future__ import annotations

import contextlib
import json
import os
import platform
import re
import shutil
import subprocess
import sys
import tempfile
from pathlib import Path
from typing import Any

from hatchling.builders.hooks.plugin.interface import BuildHookInterface

PYTHON = Path(__file__).resolve().parent

# A source distribution has its own copy of what the build needs from the repository.
REPOSITORY = PYTHON / "engine" if (PYTHON / "engine").is_dir() else PYTHON.parent
SOURCES = [
    "src",
    "global.json",
    "Directory.*",
    "BannedSymbols.txt",
    ".editorconfig",
    "LICENSE.txt",
    "README.md",
]
BUILD = REPOSITORY / "artifacts" / "native"

SYSTEM = {"linux": "linux", "darwin": "osx", "win32": "win"}.get(sys.platform, "")
CPU_NAMES = {"amd64": "x64", "x86_64": "x64", "aarch64": "arm64", "arm64": "arm64"}
CPU = CPU_NAMES.get(platform.machine().lower(), "")
COMMAND = "dpwa/bin/dpwa.exe" if SYSTEM == "win" else "dpwa/bin/dpwa"

# The compilers are .NET programs that allocate much and end soon. They need less CPU time with rare
# collections (every 256 MB, in hexadecimal) and without profile-guided recompilation. These
# settings do not reach the compiled files.
COMPILER_SETTINGS = {
    "DOTNET_GCgen0size": "10000000",
    "DOTNET_gcServer": "0",
    "DOTNET_gcConcurrent": "0",
    "DOTNET_TieredPGO": "0",
}


class CompileHook(BuildHookInterface):
    def initialize(self, version: str, build_data: dict[str, Any]) -> None:
        if self.target_name == "sdist":
            for path in sources():
                name = path.relative_to(REPOSITORY).as_posix()
                build_data["force_include"][str(path)] = f"engine/{name}"
            return

        cpu = os.environ.get("DPWA_CPU", CPU)
        check_tools(cpu)
        show("Building Dpwa takes a few minutes.")
        files = compile_all(cpu)
        build_data.update(pure_python=False, tag=f"py3-none-{platform_tag(cpu, files)}")
        build_data["extra_metadata"][str(REPOSITORY / "LICENSE.txt")] = "LICENSE.txt"
        files["dpwa/dpwa.h"] = REPOSITORY / "src" / "Dpwa.Native" / "dpwa.h"
        if version != "editable":
            build_data["force_include"].update({str(path): name for name, path in files.items()})
            return
        (PYTHON / "src" / "dpwa" / "bin").mkdir(exist_ok=True)
        for name, path in files.items():
            shutil.copy2(path, PYTHON / "src" / name)


def find_version() -> str:
    """Returns the version of the package.

    At the tag of a release, it is that of the .NET packages. Any other commit gets a development
    version that sorts below it, by the time of the commit.
    """
    if (PYTHON / "PKG-INFO").exists():  # in a source distribution
        metadata = (PYTHON / "PKG-INFO").read_text("utf-8")
        return re.findall(r"^Version: (.+)", metadata, re.MULTILINE)[0]
    properties = (REPOSITORY / "Directory.Build.props").read_text("utf-8")
    release = re.findall("<Version>(.+)</Version>", properties)[0]
    if not shutil.which("git"):
        return f"{release}.dev0"
    tags = run_quietly("git", "tag", "--points-at", "HEAD").stdout.split()
    if f"v{release}" in tags:
        return release
    commit_time = run_quietly("git", "log", "-1", "--format=%ct").stdout.strip()
    return f"{release}.dev{commit_time or 0}"


def sources() -> list[Path]:
    found = set()
    for pattern in SOURCES:
        for entry in REPOSITORY.glob(pattern):
            found.update([entry, *entry.rglob("*")])
    return sorted(filter(is_source, found))


def is_source(path: Path) -> bool:
    generated = {"bin", "obj", "node_modules"}
    return path.is_file() and generated.isdisjoint(path.relative_to(REPOSITORY).parts)


def show(text: str) -> None:
    """Prints a line where the user sees it. pip hides the output of a build unless it fails."""
    print(text, flush=True)
    if not sys.stdout.isatty():
        with (
            contextlib.suppress(OSError),
            open("CONOUT$" if SYSTEM == "win" else "/dev/tty", "w") as terminal,
        ):
            print(f"\n  {text}", end=" ", file=terminal)


# What the build needs.


def check_tools(cpu: str) -> None:
    """Exits with a list of everything that is missing."""
    if not (REPOSITORY / "src" / "Dpwa.Native").is_dir():
        sys.exit(
            "Cannot build Dpwa: the folder src is not beside the folder python. "
            "Install from a whole clone, or from the source distribution."
        )
    if not is_supported_platform():
        sys.exit(
            f"Cannot build Dpwa on {platform.platform()}. It needs Linux with glibc, macOS or "
            "Windows, on x64 or arm64."
        )
    problems = "".join(f"- {one}\n" for one in (sdk_problem(), compiler_problem(cpu)) if one)
    if problems:
        sys.exit(
            f"Cannot build Dpwa:\n{problems}"
            "Only the machine that builds needs this. "
            "Others can install the wheel that 'pip wheel' creates there."
        )


def is_supported_platform() -> bool:
    if SYSTEM == "linux" and platform.libc_ver()[0] != "glibc":
        return False
    return bool(SYSTEM and CPU)


def sdk_problem() -> str | None:
    version = json.loads((REPOSITORY / "global.json").read_text("utf-8"))["sdk"]["version"]
    major = version.partition(".")[0]
    advice = (
        "Install it from https://dotnet.microsoft.com/download, or with 'sudo apt install "
        f"dotnet-sdk-{major}.0' on Ubuntu, and put dotnet on the PATH."
    )
    dotnet = shutil.which("dotnet")
    if not dotnet:
        return f"The .NET {major} SDK is missing. {advice}"
    # In the repository, this fails unless an SDK matches global.json.
    if run_quietly("dotnet", "--version").returncode == 0:
        return None
    found = re.findall(r"^\d\S+", run_quietly("dotnet", "--list-sdks").stdout, re.MULTILINE)
    installed = f"only {', '.join(found)}" if found else "no SDK"
    return f"The .NET {major} SDK is missing: {dotnet} has {installed}. {advice}"


def compiler_problem(cpu: str) -> str | None:
    if SYSTEM == "win":
        if has_visual_cpp(cpu):
            return None
        return (
            "The C compiler is missing. Install Visual Studio's Build Tools with the workload "
            "'Desktop development with C++'."
        )
    if SYSTEM == "osx":
        if can_link("clang"):
            return None
        return "The C compiler is missing. Install it with 'xcode-select --install'."
    if cpu != CPU:
        target = {"x64": "x86_64", "arm64": "aarch64"}[cpu] + "-linux-gnu"
        if can_link("clang", f"--target={target}") and shutil.which("llvm-objcopy"):
            return None
        return (
            f"The C compiler for {cpu} is missing. On Debian and Ubuntu: "
            f"sudo apt install clang lld llvm gcc-{target.replace('_', '-')}"
        )
    # .NET prefers clang too, so this tests the compiler that it will use.
    if can_link("clang" if shutil.which("clang") else "gcc"):
        return None
    return (
        "The C compiler (gcc or clang) is missing, or cannot link a program. "
        "On Debian and Ubuntu: sudo apt install gcc libc6-dev. On Fedora: sudo dnf install gcc."
    )


def has_visual_cpp(cpu: str) -> bool:
    programs = os.environ.get("ProgramFiles(x86)", "")
    vswhere = Path(programs, "Microsoft Visual Studio", "Installer", "vswhere.exe")
    if not vswhere.exists():
        return False
    target = "ARM64" if cpu == "arm64" else "x86.x64"
    tools = f"Microsoft.VisualStudio.Component.VC.Tools.{target}"
    query = ["-prerelease", "-products", "*", "-requires", tools, "-property", "installationPath"]
    return bool(run_quietly(vswhere, *query).stdout)


def can_link(compiler: str, *options: str) -> bool:
    """Links an empty program. A compiler can be installed without a linker or the C library."""
    if not shutil.which(compiler):
        return False
    with tempfile.TemporaryDirectory() as folder:
        source = Path(folder, "empty.c")
        source.write_text("int main(void) { return 0; }\n")
        return run_quietly(compiler, *options, source, "-o", Path(folder, "empty")).returncode == 0


def run_quietly(*command: str | Path) -> subprocess.CompletedProcess[str]:
    return subprocess.run(command, cwd=REPOSITORY, capture_output=True, text=True, errors="replace")


# The compiled files.


def publish(project: str, title: str, cpu: str, instructions: str = "") -> Path:
    """Compiles a project ahead of time, unless it is up to date.

    Returns the folder with the result.
    """
    target = cpu
    variant = f"{project}-{SYSTEM}-{cpu}"
    if instructions:
        target += f" ({instructions})"
        variant += f"-{instructions}"
    show(f"Compiling {title} for {target} ...")
    # Each variant has its own folders, so that it does not overwrite another one's files.
    folder = BUILD / "compiled" / variant
    properties = {
        "DpwaAheadOfTime": "true",
        "DpwaPythonPackage": str(PYTHON / "src" / "dpwa"),
        "DpwaRuntime": f"{SYSTEM}-{cpu}",
        "IlcInstructionSet": instructions,
        "NativeIntermediateOutputPath": f"{folder}/obj/",
        "NativeOutputPath": f"{folder}/bin/",
        "PublishDir": f"{folder}/publish/",
        # These take time and change nothing in the wheel. The ordinary build has them.
        "RunAnalyzers": "false",
        "NuGetAudit": "false",
        "DebugType": "none",
    }
    if SYSTEM == "linux" and cpu != CPU:
        properties["CppCompilerAndLinker"] = "clang"  # gcc links for one processor only
    # Build servers would outlive the installation. Each project needs the one before, so one
    # MSBuild process is enough.
    command = [
        "dotnet",
        "publish",
        f"src/{project}",
        "-c",
        "Release",
        "-v",
        "quiet",
        "--nologo",
        "--disable-build-servers",
        "-m:1",
        "--artifacts-path",
        str(BUILD),
        *(f"-p:{name}={value}" for name, value in properties.items()),
    ]
    result = subprocess.run(command, cwd=REPOSITORY, env={**COMPILER_SETTINGS, **os.environ})
    if result.returncode != 0:
        sys.exit(
            f"Cannot compile {title}; the errors are above. The first build needs a network, to "
            "download NuGet packages."
        )
    return folder / "publish"


def compile_all(cpu: str) -> dict[str, Path]:
    """Returns the compiled files by their names in the wheel."""
    affixes = {"linux": ("lib", ".so"), "osx": ("lib", ".dylib"), "win": ("", ".dll")}
    prefix, suffix = affixes[SYSTEM]
    sqlite = f"{prefix}e_sqlite3{suffix}"
    library = publish("Dpwa.Cli", "the engine and the command", cpu)
    paths = {
        f"dpwa/{prefix}dpwa{suffix}": library / f"Dpwa.Cli{suffix}",
        f"dpwa/bin/{sqlite}": library / sqlite,
    }
    if (SYSTEM, cpu) == ("linux", "x64"):
        faster = publish("Dpwa.Native", "a faster engine", cpu, "x86-64-v3")
        paths["dpwa/libdpwa-v3.so"] = faster / "Dpwa.Native.so"
    shim = publish("Dpwa.Shim", "the small executable that starts the command", cpu)
    paths[COMMAND] = shim / f"Dpwa.Shim{Path(COMMAND).suffix}"
    return paths


def platform_tag(cpu: str, compiled: dict[str, Path]) -> str:
    if SYSTEM == "osx":
        return "macosx_12_0_" + {"x64": "x86_64", "arm64": "arm64"}[cpu]
    if SYSTEM == "win":
        return "win_" + {"x64": "amd64", "arm64": "arm64"}[cpu]
    # The oldest glibc that has all the functions that the files use.
    glibc = max(
        int(minor)
        for path in compiled.values()
        for minor in re.findall(rb"GLIBC_2\.(\d+)", path.read_bytes())
    )
    return f"manylinux_2_{glibc}_" + {"x64": "x86_64", "arm64": "aarch64"}[cpu]
