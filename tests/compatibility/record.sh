#!/bin/bash
# Lets a build of Dpwa write a token, a relay's folder, a machine's memory and a dashboard's history, and copies them into a folder.
# Usage: bash tests/compatibility/record.sh CHECKOUT FOLDER
# src/Dpwa.Cli and tests/Dpwa.TestWorker of CHECKOUT must be built in Release. It needs Linux and sqlite3.
set -euo pipefail

# With a network, a host name and a /srv of its own, the files say nothing about this machine.
if [[ -z ${IS_ISOLATED:-} ]]; then
  mkdir -p "$2"
  IS_ISOLATED=1 exec unshare --map-root-user --net --uts --mount --pid --fork --mount-proc bash "$0" "$(realpath "$1")" "$(realpath "$2")"
fi
ip link set lo up
hostname trainer
mount -t tmpfs none /srv
mkdir /srv/project
cd /srv/project
cp -r "$1/src/Dpwa.Cli/bin/Release/net10.0" /srv/dpwa
cp -r "$1/tests/Dpwa.TestWorker/bin/Release/net10.0" out

export XDG_DATA_HOME=/srv/other USER=me
dpwa=(dotnet /srv/dpwa/Dpwa.Cli.dll)
program=(dotnet out/Dpwa.TestWorker.dll read 800 2 1)
pause_at() { echo "$1" > next && mv next limit; }
await_points() { until [[ -s runs.db && $(sqlite3 runs.db 'SELECT COUNT(DISTINCT time) FROM point') -ge $1 ]]; do sleep 1; done; }

"${dpwa[@]}" token --workers 2 127.0.0.1:23700 > token.txt
"${dpwa[@]}" relay token.txt --keep relay --save-every 1 &
relay=$!

# The run without a name is complete, and a dashboard has watched it.
pause_at 0.25
"${dpwa[@]}" run --join token.txt --local 2 -- "${program[@]}" > complete.log &
machine=$!
until grep -q '| at 0.2' complete.log; do sleep 1; done
"${dpwa[@]}" dashboard token.txt --data runs.db &
dashboard=$!
await_points 3
pause_at 0.75
await_points 8
kill "$dashboard"
wait "$dashboard"
pause_at 2
wait "$machine"

# The run 'half' loses its only machine halfway. That has the second rank, which a machine without a memory would not get.
pause_at 0.5
XDG_DATA_HOME=/srv/data "${dpwa[@]}" run --join token.txt --run half --names w2 -- "${program[@]}" > /dev/null &
machine=$!
until "${dpwa[@]}" runs token.txt | grep 'half.* 50 %'; do sleep 1; done
kill "$machine"
wait "$machine" || true
kill "$relay"
wait "$relay" || true

cp -r token.txt relay runs.db "$2"
cp -r /srv/data/dpwa/machines/trainer "$2/machine"
