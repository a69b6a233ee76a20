#!/usr/bin/env bash
# Makes docs/images/run.svg anew: three Trainers of different speeds under dpwa run, captured from a terminal (tmux). A minute.
#
#   bash docs/images/run.sh
#
# Needs tmux, and a python with the package dpwa and transformers.
set -euo pipefail
cd "$(dirname "$0")/../.."
terminal=(tmux -u -L "dpwa-picture-$$" -f /dev/null)
work=$(mktemp -d)
finish() { (cd "$work" && dpwa stop > /dev/null) || true; "${terminal[@]}" kill-server 2> /dev/null || true; rm -rf "$work"; }
trap finish EXIT

# The example, with a pause that stands for the machine of each worker.
mkdir -p "$work/examples/pytorch"
pause='import dpwa, time; model.register_forward_hook(lambda *_: time.sleep((0.01, 0.05, 0.2)[dpwa.worker_info().rank]))'
sed "s/^trainer.train()/$pause\n&/" examples/pytorch/trainer.py > "$work/examples/pytorch/trainer.py"
dpwa init --workers 3 --config "$work/dpwa.yaml" > /dev/null

LANG=C.UTF-8 "${terminal[@]}" new-session -d -x 124 -y 30 -c "$work" "dpwa run --no-pin -- python examples/pytorch/trainer.py; sleep 60"
until "${terminal[@]}" capture-pane -e -p > "$work/screen" && grep -qE '[5-9][0-9]%.* of the run' "$work/screen"; do sleep 0.5; done
python docs/images/terminal.py "$work/screen" docs/images/run.svg "Three Trainers under dpwa run, with the loss and the progress of the whole run"
echo "Wrote docs/images/run.svg."
