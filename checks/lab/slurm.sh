#!/usr/bin/env bash
# A sweep under Slurm.
# programs: lab
# needs: namespaces apt:slurmctld=slurm-wlm
# minutes: 1
# shellcheck source=checks/lab/engine.sh
. "$(dirname "${BASH_SOURCE[0]}")/engine.sh"

is_idle() { [ "$(sinfo --noheader --format %t)" = idle ]; }

mkdir "$work/state" "$work/spool"
(umask 077 && head -c 1024 /dev/urandom >"$work/munge.key")
munged --foreground --force --key-file "$work/munge.key" --socket "$work/munge.sock" --pid-file "$work/munge.pid" \
    --seed-file "$work/munge.seed" 2>"$work/munge.log" &
export SLURM_CONF=$work/slurm.conf
cat >"$SLURM_CONF" <<END
ClusterName=hearsay
SlurmctldHost=localhost(127.0.0.1)
CommunicationParameters=NoCtldInAddrAny,NoInAddrAny
AuthInfo=socket=$work/munge.sock
StateSaveLocation=$work/state
SlurmdSpoolDir=$work/spool
ProctrackType=proctrack/linuxproc
SelectType=select/cons_tres
SelectTypeParameters=CR_CPU
SlurmdParameters=config_overrides
NodeName=localhost NodeAddr=127.0.0.1 CPUs=2
PartitionName=all Nodes=ALL Default=YES State=UP
END
eventually test -S "$work/munge.sock"
slurmctld -D >"$work/slurmctld.log" 2>&1 &
slurmd -D >"$work/slurmd.log" 2>&1 &
eventually is_idle

{ echo 'repeat = 3' && cat checks/lab/smoke.toml; } >"$work/plan.toml"
submit=(sbatch --wait --output "$work/job-%a.log")
job=(experiments/sweep.sbatch 4 "$bin/gossip-sim" "$work/plan.toml" --out "$work/parts")
"${submit[@]}" --array=1,2,4 "${job[@]}" || { tail "$work"/*.log; fail 'the job array failed'; }
if "$bin/gossip-analysis" merge "$work/parts" --out "$work/merged" 2>"$work/refusal"; then
    fail 'three of four parts were merged'
fi
cat "$work/refusal"
grep -q 'missing.*3' "$work/refusal"
"${submit[@]}" --array=3 "${job[@]}"
quietly "$bin/gossip-analysis" merge "$work/parts" --out "$work/merged"
quietly "$bin/gossip-sim" run "$work/plan.toml" --out "$work/whole"
cmp <(tail -n +2 "$work/merged/latest/records.jsonl") <(tail -n +2 "$work/whole/latest/records.jsonl")
echo 'the four parts of the job array have the records of one run'
