#!/usr/bin/env bash
# Starts four workers as a job array. Slurm can preempt and requeue each one separately while the others keep training.
#
#   sbatch array.sbatch python train.py
#   sbatch array.sbatch dotnet out/MyTraining.dll
#
#SBATCH --array=0-3 --requeue
# A worker needs about four CPUs.
#SBATCH --cpus-per-task=4
#SBATCH --output=worker-%a.log --open-mode=append
# Send SIGTERM one minute before the time limit, so that the program can save a checkpoint.
#SBATCH --signal=B:TERM@60
# Make the tasks train one model together. Without this, Dpwa treats an array as a sweep of independent runs.
export DPWA_WORLD_SIZE=$SLURM_ARRAY_TASK_COUNT
exec dpwa run -- "$@"
