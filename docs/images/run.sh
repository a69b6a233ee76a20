#!/usr/bin/env bash
# Makes docs/images/run.svg anew: the README's Trainer on two workers, captured from a terminal (tmux). Half a minute.
#
#   bash docs/images/run.sh
#
# Needs tmux, and a python with the package dpwa and transformers.
set -euo pipefail
cd "$(dirname "$0")/../.."
terminal=(tmux -u -L "dpwa-picture-$$" -f /dev/null)
work=$(mktemp -d)
finish() { (cd "$work" && dpwa stop > /dev/null 2>&1) || true; "${terminal[@]}" kill-server 2> /dev/null || true; rm -rf "$work"; }
trap finish EXIT

cp examples/pytorch/trainer.py "$work"
command="dpwa run --workers 2 trainer.py"

# The variable hides the bars that transformers shows for each file that it writes.
export LANG=C.UTF-8 HF_HUB_DISABLE_PROGRESS_BARS=1
"${terminal[@]}" new-session -d -x 100 -y 30 -c "$work" "echo '\$ $command'; $command; touch ended; sleep 60"
until [ -e "$work/ended" ]; do sleep 0.5; done
"${terminal[@]}" capture-pane -e -p > "$work/screen"
python docs/images/terminal.py "$work/screen" docs/images/run.svg "An unchanged Trainer on two workers, from the command to the saved model"
echo "Wrote docs/images/run.svg."
