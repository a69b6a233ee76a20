#!/usr/bin/env bash
# Tests the dashboard in a real browser while workers train, are killed and restart. Takes about a minute.
#
#   bash tests/browser.sh
#
# Requires Chromium or Chrome. If neither is installed, installs Debian's Chromium with apt-get (as root or with sudo).
# `dotnet test` skips these tests if there is no browser; this script treats a skipped test as a failure.
set -euo pipefail
cd "$(dirname "$0")/.."
command -v /usr/bin/{chromium,chromium-browser,google-chrome} > /dev/null || bash tests/install.sh chromium fonts-dejavu-core
dotnet test --project tests/Long -c Release --output detailed -- --filter-namespace Dpwa.Long.Tests.Browser --fail-skips on
