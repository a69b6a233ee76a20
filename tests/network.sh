#!/usr/bin/env bash
# Tests real network faults. Workers run in separate network namespaces, whose links are cut (in one or both directions), throttled
# and restored. Firewalls drop or reject connections, machines disappear, and workers are killed or suspended during a transfer.
#
#   bash tests/network.sh [ROUNDS]        default: one round, which takes a few minutes
#
# Requires Linux and root (CAP_SYS_ADMIN and CAP_NET_ADMIN; in a container, use docker run --privileged). The host's own network is
# not affected. Installs iproute2, nftables and OpenSSH with apt-get if they are missing.
# `dotnet test` skips these tests if a requirement is missing; this script treats a skipped test as a failure.
set -euo pipefail
cd "$(dirname "$0")/.."
rounds=${1:-1}
command -v ip > /dev/null && command -v tc > /dev/null && command -v nft > /dev/null && [ -x /usr/sbin/sshd ] ||
  bash tests/install.sh iproute2 nftables openssh-server
for round in $(seq "$rounds"); do
  dotnet test --project tests/Long -c Release -- --filter-namespace Dpwa.Long.Tests.Network --fail-skips on
done
