#!/usr/bin/env bash
# Times a batch on 20 hosts beside GNU parallel over open SSH connections.
# Both get two slots per host, print the output in order, and are verified.
# Usage: batches.sh PROGRAM [ITEMS [RUNS]]. The defaults are 2000 and 3.
# programs: hearsay
# needs: namespaces apt:ssh=openssh-client
# minutes: 5
program=$(realpath "$1") items=${2:-2000} runs=${3:-3}
# shellcheck source=checks/lib/common.sh
. "$(dirname "${BASH_SOURCE[0]}")/../../checks/lib/common.sh"
# shellcheck source=checks/lib/demo.sh
. "$repository/checks/lib/demo.sh"
# shellcheck source=checks/lib/openssh.sh
. "$repository/checks/lib/openssh.sh"
use_program "$program"

# Prints the clock ticks in which the processors were busy. That includes any other work of this machine.
busy() { awk '$1 == "cpu" { print $2 + $3 + $4 + $7 + $8 }' /proc/stat; }

# Runs a command that must print the items, and notes its rate and CPU time: measure NAME COMMAND...
measure() {
    local begin=$EPOCHREALTIME ticks
    ticks=$(busy)
    "${@:2}" <"$work/items" >"$work/printed" 2>"$work/errors" || fail "$1: $(tail "$work/errors")"
    awk -v items="$items" -v begin="$begin" -v end="$EPOCHREALTIME" -v ticks=$(($(busy) - ticks)) \
        -v hertz="$(getconf CLK_TCK)" \
        'BEGIN { printf "%.1f %.1f\n", items / (end - begin), 1000 * ticks / hertz / items }' \
        >>"$work/$1.times"
    cmp "$work/items" "$work/printed"
}

# Prints a row of the table: row NAME TITLE
row() {
    sort -n "$work/$1.times" | awk -v title="$2" '{ rate[NR] = $1; cpu[NR] = $2 } END {
        middle = int((NR + 1) / 2)
        printf "| %s | %.0f | %.0f to %.0f | %.1f ms |\n", title, rate[middle], rate[1], rate[NR], cpu[middle] }'
}

prepare_sshd
start_sshd
unpack "$work/packages" parallel
parallel=(env PARALLEL_HOME="$work/parallel" "$work/packages/usr/bin/parallel" --will-cite)
mkdir "$work/parallel"
hearsay demo up 20 >/dev/null
logins=()
for host in h{1..20}; do
    hearsay host label "$host" slots=2 >/dev/null
    # It ends with the server.
    ssh -F "$work/ssh/config" -MNf "$host" 2>/dev/null
    logins+=(--sshlogin "2/$host")
done
seq "$items" >"$work/items"
echo "load before: $(cut -d ' ' -f 1 /proc/loadavg) on $(nproc) processors"
for ((run = 0; run < runs; run++)); do
    measure hearsay hearsay batch run --on all --each - -- echo {}
    measure parallel "${parallel[@]}" --keep-order --ssh "ssh -F $work/ssh/config" "${logins[@]}" echo {}
done
echo "| \`echo\` for $items items on 20 hosts | items per second | range | CPU time of the machine per item |"
echo '|---|---:|---:|---:|'
row hearsay "\`hearsay batch run\`"
row parallel "$("${parallel[@]}" --version | sed -n 1p) over SSH"
