#!/usr/bin/env bash
# Trains with examples/Digits and real launchers, while workers start late, fail, are preempted and return. Each worker
# has images of only three or four digits, so a good model shows that they have learned together. Takes four minutes.
# Afterwards, only the Debian packages that it installed remain. Kubernetes comes from conda-forge and needs micromamba.
#
#   bash tests/launchers.sh
set -euo pipefail
cd "$(dirname "$0")/.."
if ! command -v apt-get > /dev/null || ! unshare --net --mount --pid --fork mount -t tmpfs none /run 2> /dev/null; then
  echo "Skipped: this test needs Debian, root, and the right to create namespaces."
  exit
fi

packages=(slurmctld slurmd slurm-client munge openmpi-bin iproute2 procps
  podman podman-compose runc netavark aardvark-dns catatonit iptables dnsmasq-base
  containerd containernetworking-plugins busybox-static)
dpkg -s "${packages[@]}" > /dev/null 2>&1 || bash tests/install.sh "${packages[@]}" > /dev/null
for project in examples/Digits src/Dpwa.Cli; do
  log=$(dotnet build -c Release -v quiet --nologo "$project") || { echo "$log"; exit 1; }
done
conda=$(mktemp -d)
trap 'rm -rf "$conda"' EXIT
if micromamba create -y -q -r "$conda" -p "$conda/kubernetes" -c conda-forge kubernetes-{server,node,client}=1.34 etcd coredns; then
  export KUBERNETES=$conda/kubernetes/bin
fi
tests/launchers/isolated.sh tests/launchers/scenarios.sh
