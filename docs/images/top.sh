#!/usr/bin/env bash
# Makes docs/images/top.svg anew: four workers learn digits, one is killed and started again, and 'dpwa top' is captured from a terminal (tmux) of 136 columns. A minute.
#
#   bash docs/images/top.sh
#
# Needs tmux and python3.
set -euo pipefail
cd "$(dirname "$0")/../.."
dotnet build -c Release -v quiet --nologo src/Dpwa.Cli
dotnet build -c Release -v quiet --nologo tests/Digits
dpwa=(dotnet "$PWD/src/Dpwa.Cli/bin/Release/net10.0/Dpwa.Cli.dll") digits=$PWD/tests/Digits/bin/Release/net10.0/Digits.dll images=$PWD/docs/images picture=$PWD/docs/images/top.svg
work=$(mktemp -d)
terminal=(tmux -L "dpwa-picture-$$" -f /dev/null)
finish() { "${terminal[@]}" kill-server 2> /dev/null || true; (cd "$work" && "${dpwa[@]}" stop > /dev/null 2>&1) || true; rm -rf "$work"; }
trap finish EXIT
cd "$work"

"${dpwa[@]}" init --workers 4 --port $((20000 + RANDOM % 10000)) > /dev/null
"${dpwa[@]}" run --restart on-failure --json -- dotnet "$digits" --non-iid --steps 3000 --pause 20 > run.jsonl &
"${terminal[@]}" new-session -d -x 136 -y 20 "${dpwa[*]} top"
sleep 30
kill -9 "$(sed -nE 's/.*"event":"started","worker":"w3","processId":([0-9]+).*/\1/p' run.jsonl | tail -1)"
sleep 8
"${terminal[@]}" capture-pane -e -p > screen

python3 "$images/terminal.py" screen "$picture" "dpwa top: four workers, their losses and rates as curves, and what has happened"
echo "Wrote $picture."
