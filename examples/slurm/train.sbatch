#!/usr/bin/env bash
# Starts one worker on each of four nodes. With --no-kill, the others keep training if a node fails.
#
#   sbatch train.sbatch python train.py
#   sbatch train.sbatch dotnet out/MyTraining.dll
#
#SBATCH --nodes=4 --ntasks-per-node=1 --no-kill
# A worker needs about four CPUs. Some versions of srun do not inherit that option, so it is repeated below.
#SBATCH --cpus-per-task=4
#SBATCH --output=train.log
# Send SIGTERM one minute before the time limit, so that the program can save a checkpoint.
#SBATCH --signal=TERM@60
exec srun --cpus-per-task="$SLURM_CPUS_PER_TASK" --no-kill dpwa run -- "$@"
