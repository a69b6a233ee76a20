#!/usr/bin/env bash
# Measures which lines of the C# product the main test suite runs, also in the programs that its tests start. There is no threshold.
# Prints the totals, and writes the report to artifacts/coverage/dotnet/index.html. For Python, run: bash tests/python.sh --coverage
#
# Dpwa.Native is left out, because only its ahead-of-time build runs, in Python's tests.
set -euo pipefail
cd "$(dirname "$0")/.."
report=$PWD/artifacts/coverage/dotnet
rm -rf "$report"
[ -n "${CI-}" ] || dotnet build -c Release -v quiet --nologo
dotnet tool restore > /dev/null
dotnet dotnet-coverage collect --nologo --settings tests/coverage.config --output "$report/cobertura.xml" --output-format cobertura \
  dotnet test -c Release --no-build
dotnet reportgenerator -reports:"$report/cobertura.xml" -targetdir:"$report" '-reporttypes:Html;TextSummary' -verbosity:Warning
grep -E '^Dpwa|(Line|Branch) coverage' "$report/Summary.txt"
