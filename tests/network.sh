#!/usr/bin/env bash
# Tests real faults. Workers run in their own network namespaces, whose links are cut (fully or in one direction),
# slowed down and restored. Firewalls drop or refuse connections, machines are lost, and workers are killed or suspended
# in the middle of a transfer. Takes some minutes for each of the ROUNDS.
#
#   bash tests/network.sh [ROUNDS]
#
# Needs Linux and root (CAP_SYS_ADMIN and CAP_NET_ADMIN); in a container: docker run --privileged. Does not touch the
# machine's own network. Installs iproute2, nftables and OpenSSH if apt-get is available. Without this script, these tests are
# skipped if something is missing; here, that is a failure.
set -euo pipefail
cd "$(dirname "$0")/.."
rounds=${1:-1}
command -v ip > /dev/null && command -v tc > /dev/null && command -v nft > /dev/null && [ -x /usr/sbin/sshd ] ||
  bash tests/install.sh iproute2 nftables openssh-server
for round in $(seq "$rounds"); do
  dotnet test --project tests/Long -c Release -- --filter-namespace Dpwa.Long.Tests.Network --fail-skips on
done
