#!/usr/bin/env bash
# Follows docs/tutorials/quickstart-pytorch.md in a new virtual environment outside the checkout: installs from a git URL with the
# page's line, and trains the page's script with two workers. Compiling takes about three minutes.
#
#   bash tests/pip-install.sh [FOLDER]      FOLDER: receives the wheel that pip has built
set -euo pipefail
repository=$(cd "$(dirname "$0")/.." && pwd) work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
# Not CI's settings, but a user's.
unset CI PYTHONPATH

# pip keeps the wheel in its cache only if the URL names a commit.
url=$(bash "$repository/tests/repository.sh" "$work/origin")@$(git -C "$work/origin" rev-parse HEAD)
# The tests' environment provides pip, hatchling and the frameworks, so no package index is needed.
"$(bash "$repository/tests/python-environment.sh")" -m venv --system-site-packages --without-pip "$work/venv"
pip() { "$work/venv/bin/python" -m pip "$@" --no-index --no-build-isolation --cache-dir "$work/cache"; }

install=$("$repository/tests/block.sh" docs/tutorials/quickstart-pytorch.md sh 'pip install')
(cd "$work" && eval "${install//URL/$url}")
# With an extra, the line names the package, and pip then takes the wheel from its cache.
pip install "dpwa[transformers] @ git+$url#subdirectory=python"
[ $# = 0 ] || { mkdir -p "$1" && cp "$(find "$work/cache" -name 'dpwa-*.whl')" "$1"; }

PYTHON=$work/venv/bin/python OMP_NUM_THREADS=1 timeout 300 bash "$repository/release/check.sh" installed
