#!/usr/bin/env bash
# Builds the documentation site, with the Python and .NET API references, into artifacts/site. A broken link fails the build.
#
#   bash docs/site/build.sh            builds the site
#   bash docs/site/build.sh --serve    also serves it; all arguments are passed to docfx
#
# The first run installs Griffe, which reads the Python docstrings, into artifacts/ with micromamba, or else with pip.
set -euo pipefail
cd "$(dirname "$0")/../.."
tools=$PWD/artifacts/site-tools
python=$tools/env/bin/python
griffe='griffe>=2,<3'

if ! "$python" -c 'import griffe' 2> /dev/null; then
  rm -rf "$tools"
  if command -v micromamba > /dev/null; then
    micromamba create -y -q -r "$tools/conda" -p "$tools/env" -c conda-forge "$griffe"
  else
    "${PYTHON:-python3}" -m venv "$tools/env" || { bash tests/install.sh python3-venv && python3 -m venv "$tools/env"; }
    "$python" -m pip install --quiet "$griffe"
  fi
fi

rm -rf artifacts/python-api
"$python" docs/site/python_api.py artifacts/python-api
dotnet tool restore
dotnet docfx --warningsAsErrors "$@"
