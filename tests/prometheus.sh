#!/usr/bin/env bash
# Tests the metrics with a real Prometheus server, which scrapes running workers and must return data for every query of the
# Grafana dashboard. Takes about 30 seconds.
#
#   bash tests/prometheus.sh
#
# Requires prometheus and promtool. If they are missing, installs Debian's package with apt-get (as root or with sudo).
# `dotnet test` skips these tests if the programs are missing; this script treats a skipped test as a failure.
set -euo pipefail
cd "$(dirname "$0")/.."
command -v prometheus > /dev/null && command -v promtool > /dev/null || bash tests/install.sh prometheus
dotnet test --project tests/Dpwa.Monitoring.Tests -c Release -- --filter-class '*.PrometheusTests' --fail-skips on
