#!/usr/bin/env bash
# Runs programs for Windows under Wine: the command dpwa, three workers that learn from each other, with and without
# TorchSharp, a checkpoint, and the tests of sockets and threads. Wine comes from Debian.
#
#   bash tests/windows.sh
set -euo pipefail
cd "$(dirname "$0")/.."
wine=/usr/lib/wine/wine64
if [ ! -x "$wine" ] && ! { command -v apt-get && bash tests/install.sh wine64; } > /dev/null 2>&1; then
  echo "Skipped: Wine cannot be installed here. This needs Debian or Ubuntu, and root or sudo."
  exit
fi

# In the repository, because some tests read its files.
mkdir -p artifacts
work=$(mktemp -d "$PWD/artifacts/windows.XXXXXX")
export WINEPREFIX=$work/prefix WINEARCH=win64 WINEDEBUG=-all WINEDLLOVERRIDES='winemenubuilder.exe,winedbg.exe='
# .NET crashes without the first one, and libtorch without the last one.
export DOTNET_EnableWriteXorExecute=0 DOTNET_SYSTEM_GLOBALIZATION_INVARIANT=1 KMP_AFFINITY=disabled
leave() {
  /usr/lib/wine/wineserver64 -k || true
  /usr/lib/wine/wineserver64 -w || true
  rm -rf "$work"
}
trap leave EXIT
fail() { echo "FAILED: $1"; shift; for file in "$@"; do tail -n 40 "$file"; done; exit 1; }

# run LOG PROGRAM ARGUMENTS...: a program in the background would keep a pipe open, so its output goes to a file.
run() {
  local log=$1; shift
  timeout 300 "$wine" "$@" > "$log" 2>&1 < /dev/null || fail "$* (exit code $?)" "$log"
}
# wait_for COMMAND...: at most five minutes
wait_for() { for ((i = 0; i < 300; i++)); do if "$@"; then return; fi; sleep 1; done; return 1; }
# accuracies LOG...: the last one of each worker
accuracies() { for log in "$@"; do grep -soE '"test_accuracy":[0-9.]+' "$log" | tail -n 1 | cut -d : -f 2; done; }

# publish FOLDER PROJECT...: .NET for Windows is in each folder once.
publish() {
  local folder=$work/$1; shift
  for project in "$@"; do
    dotnet publish -c Release -r win-x64 --self-contained -v quiet --nologo --artifacts-path "$work/build" -o "$folder" "$project" \
      > "$work/publish.log" 2>&1 || fail "publish $project" "$work/publish.log"
  done
}
publish dpwa src/Dpwa.Cli tests/Digits
publish torch examples/GettingStarted examples/Cifar10
publish tests tests/Dpwa.Tests

# Wine 8 lacks the barrier between CPUs that .NET's garbage collector needs (FlushProcessWriteBuffers): programs would
# sometimes crash or hang. On one CPU, none is needed.
taskset -cp "$(taskset -cp $$ | sed -E 's/.*: ([0-9]+).*/\1/')" $$ > /dev/null

mkdir "$work/training"
cd "$work/training"
"$wine" winecfg -v win10 > /dev/null 2>&1
# Wine shuts down when its last program ends, and would stop those that have just started.
coproc "$wine" cmd > /dev/null 2>&1
dpwa=$work/dpwa/Dpwa.Cli.exe

echo "== dpwa run, status and stop: three workers, each with images of three or four digits"
run init.log "$dpwa" init --workers 3
run check.log "$dpwa" check
grep -q 'dpwa.yaml is valid: 3 workers' check.log || fail "dpwa check" check.log
digits=(--no-pin --grace 60 -- "$work/dpwa/Digits.exe" --steps 1000000 --pause 10 --test-every 100 --json --save '{name}.txt')
run run.log "$dpwa" run --detach "${digits[@]}" --non-iid
learned() { accuracies dpwa-logs/w?.log | awk '$1 > 0.9 { n++ } END { exit n < 3 }'; }
wait_for learned || fail "the workers have not learned all digits" dpwa-logs/*.log
run status.log "$dpwa" status --timeout 30
grep -q '3 of 3 workers running' status.log || fail "dpwa status" status.log
run stop.log "$dpwa" stop
grep -q 'Stopped the run' stop.log || fail "dpwa stop" stop.log
saved() { [ -s w1.txt ] && [ -s w2.txt ] && [ -s w3.txt ]; }
saved || fail "the workers have not saved their models after dpwa stop" dpwa-logs/*.log
accuracies dpwa-logs/w?.log

echo "== Ctrl-C in a console"
rm w?.txt dpwa-logs/*
{ wait_for grep -qs test_accuracy dpwa-logs/w3.log || true; printf '\003'; } |
  timeout 400 script -qec "$wine $dpwa run ${digits[*]}" /dev/null > console.log || true
saved || fail "the workers have not saved after Ctrl-C" console.log

echo "== TorchSharp: three workers"
run torch.log "$dpwa" run --no-pin --method ad-psgd -- "$work/torch/GettingStarted.exe" 2
grep 'accuracy: ' torch.log
# All three end with the same model.
grep -oE 'accuracy: [0-9.]+ %' torch.log | sort | uniq -c | awk '$1 == 3 && $3 > 85 { good = 1 } END { exit !good }' ||
  fail "the workers have not learned together" torch.log

echo "== TorchSharp: a checkpoint"
mkdir alone
cd alone
cifar=("$work/torch/Cifar10.exe" --train-size 256 --checkpoint-dir checkpoints --json)
run first.log "${cifar[@]}" --epochs 1
run second.log "${cifar[@]}" --epochs 2 --resume
grep '"epoch":1' first.log || fail "the first epoch" first.log
grep '"epoch":2' second.log && ! grep '"epoch":1' second.log || fail "the second epoch does not continue" second.log
cd ..

echo "== Encryption: a clear error, because Wine has no elliptic curves"
openssl rand -hex 32 > cluster.key
echo 'cluster_key: { file: cluster.key }' >> dpwa.yaml
if timeout 300 "$wine" "$dpwa" status > tls.log 2>&1 < /dev/null; then fail "dpwa status with cluster_key" tls.log; fi
grep 'needs an ECDSA P-256 key' tls.log && ! grep -q '^ *at ' tls.log || fail "the message about encryption" tls.log

# In Wine 8, .NET still hangs or crashes now and then when xunit calls a test. Only that is repeated, no test that fails.
test_class() {
  local log=$1.log status
  for try in 1 2 3; do
    status=0
    timeout 90 "$wine" "$work/tests/Dpwa.Tests.exe" -noLogo -noColor -parallelMode none -class "*.$1" > "$log" 2>&1 < /dev/null || status=$?
    if [ "$status" -eq 0 ] || grep -qF '[FAIL]' "$log"; then break; fi
  done
  [ "$status" -eq 0 ] && ! grep -q ' Total: 0' "$log" || fail "$1 (exit code $status, attempt $try)" "$log"
  tail -n 1 "$log"
}
echo "== Tests of sockets and threads"
test_class ListenerTests
test_class TransportTests

echo
echo "Ran: dpwa init, check, run, status, stop; Ctrl-C; three workers with and without TorchSharp; a checkpoint; two test classes."
echo "Skipped: encryption, because Wine has no elliptic curves; GPUs; Python; other test classes, most of which need no system."
