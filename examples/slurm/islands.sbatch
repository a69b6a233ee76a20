#!/usr/bin/env bash
# Each of four nodes is one worker: DDP or FSDP among its four GPUs, and gossip between the nodes.
#
#   sbatch islands.sbatch train.py
#
#SBATCH --nodes=4 --ntasks-per-node=1 --gpus-per-node=4 --exclusive --no-kill
#SBATCH --output=train.log
exec srun --no-kill dpwa run --gpus-per-worker 4 --restart on-failure -- torchrun --standalone --nproc-per-node 4 "$@"
