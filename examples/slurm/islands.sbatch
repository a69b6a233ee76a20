#!/usr/bin/env bash
# Makes each of four nodes one worker (an island): DDP or FSDP across its four GPUs, and gossip averaging between the nodes.
#
#   sbatch islands.sbatch train.py
#
#SBATCH --nodes=4 --ntasks-per-node=1 --gpus-per-node=4 --exclusive --no-kill
# Each GPU needs at least four CPUs. Some versions of srun do not inherit that option, so it is repeated below.
#SBATCH --cpus-per-task=16
#SBATCH --output=train.log
#SBATCH --signal=TERM@60
exec srun --cpus-per-task="$SLURM_CPUS_PER_TASK" --no-kill \
  dpwa run --gpus-per-worker 4 --restart on-failure -- torchrun --standalone --nproc-per-node 4 "$@"
