#!/bin/sh
# One job of a Slurm array, which runs one part of a plan. Program, plan and results must be on a shared file system.
#
#   sbatch --array=1-20 experiments/sweep.sbatch 20 target/release/gossip-sim PLAN --out DIR
#
# The first argument is the number of parts. It stays the same when only failed parts are submitted again.
#SBATCH --job-name=hearsay-sweep
set -eu
if [ $# -lt 3 ] || [ -z "${SLURM_ARRAY_TASK_ID:-}" ]; then
    echo 'usage: sbatch --array=1-PARTS sweep.sbatch PARTS PROGRAM PLAN [options of PROGRAM run]' >&2
    exit 2
fi
parts=$1
program=$2
shift 2
case "$program $* " in
    *'gossip-sim '* | *' --backend'[\ =]'sim '*) set -- "$@" --threads "${SLURM_CPUS_PER_TASK:-1}" ;;
    # Jobs that share a machine need instances of their own.
    *) set -- "$@" --instance "part$SLURM_ARRAY_TASK_ID" ;;
esac
exec "$program" run "$@" --part "$SLURM_ARRAY_TASK_ID/$parts"
