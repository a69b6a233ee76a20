#!/usr/bin/env bash
# Installs Debian packages for the tests (as root or with sudo), without starting their services.
#
#   bash tests/install.sh PACKAGE...
set -euo pipefail
# Serialize concurrent calls: apt's own lock would make the second one fail, and both use the same policy file.
exec 9> "${TMPDIR:-/tmp}/dpwa-install.lock"
flock 9
as_root() { if [ "$(id -u)" -eq 0 ]; then "$@"; else sudo "$@"; fi; }
# This file stops Debian from starting the services of new packages. If one already exists, it is not ours to change.
policy=/usr/sbin/policy-rc.d
if [ ! -e "$policy" ]; then
  trap 'as_root rm -f "$policy"' EXIT
  as_root install -m 755 /dev/stdin "$policy" <<< $'#!/bin/sh\nexit 101'
fi
install=(apt-get install -y -qq --no-install-recommends "$@")
as_root "${install[@]}" || { as_root apt-get update -qq && as_root "${install[@]}"; }
