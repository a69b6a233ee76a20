#!/usr/bin/env bash
# Trains tests/Digits under real launchers (Slurm, MPI, containers and Kubernetes) while workers start late, fail, are preempted
# and restart. Each worker sees only three or four of the ten digits, so high accuracy proves that the workers have averaged.
#
#   bash tests/launchers.sh
#
# Takes about four minutes. Leaves nothing behind except the Debian packages that it installs. The Kubernetes tests require
# micromamba, which installs Kubernetes from conda-forge.
set -euo pipefail
cd "$(dirname "$0")/.."
if ! command -v apt-get > /dev/null || ! unshare --net --mount --pid --fork mount -t tmpfs none /run 2> /dev/null; then
  echo "Skipped: this test requires Debian, root, and permission to create namespaces."
  exit
fi

packages=(slurmctld slurmd slurm-client munge openmpi-bin iproute2 procps
  podman podman-compose runc netavark aardvark-dns catatonit iptables dnsmasq-base
  containerd containernetworking-plugins busybox-static)
dpkg -s "${packages[@]}" > /dev/null 2>&1 || bash tests/install.sh "${packages[@]}" > /dev/null
for project in tests/Digits src/Dpwa.Cli; do
  [ -z "${CI-}" ] || break        # CI has already built everything
  log=$(dotnet build -c Release -v quiet --nologo "$project") || { echo "$log"; exit 1; }
done
conda=$(mktemp -d)
trap 'rm -rf "$conda"' EXIT
if micromamba create -y -q -r "$conda" -p "$conda/kubernetes" -c conda-forge kubernetes-{server,node,client}=1.34 etcd coredns; then
  export KUBERNETES=$conda/kubernetes/bin
fi
tests/launchers/isolated.sh tests/launchers/scenarios.sh
