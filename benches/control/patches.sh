#!/usr/bin/env bash
# Times `hearsay patch apply` beside `apt-get upgrade`, on twin hosts with Debian's pending updates.
# Both start at once, so that a busy disk or hypervisor slows them alike. All files come from a mirror on this machine.
# A first run fills the mirror, and does not count. The patch has no soak time, and also downloads the old packages.
# RUNS is 5 unless the variable is set.
# programs: hearsay
# needs: docker apt:jq apt:strip=binutils apt:busybox=busybox-static
# minutes: 8
# shellcheck source=checks/patching/stock.sh
. "$(dirname "${BASH_SOURCE[0]}")/../../checks/patching/stock.sh"
hosts=(h1 h2)

# Appends the seconds of a command to a file: measure FILE COMMAND...
measure() {
    local begin=$EPOCHREALTIME
    quietly "${@:2}"
    awk -v begin="$begin" -v end="$EPOCHREALTIME" 'BEGIN { printf "%.1f\n", end - begin }' >>"$1"
}

# Prints the median and the range, without the first run, which fills the mirror.
summary() { tail -n +2 "$1" | sort -n | awk '{ all[NR] = $1 } END { print all[int((NR + 1) / 2)], all[1], all[NR] }'; }

start_stock
each run "rm /etc/dpkg/dpkg.cfg.d/quick && $apt_get install --no-install-recommends nginx redis-server openssh-server"
each add_security
old=$(on h2 'apt-get --simulate upgrade' | awk '$1 == "Inst" { gsub(/[][]/, "", $3); print $2 "=" $3 }' | xargs)
for ((turn = 0; turn <= ${RUNS:-5}; turn++)); do
    measure ours hearsay patch apply --on h1 --soak 0s --no-refresh &
    patch=$!
    measure theirs on h2 "$apt_get upgrade"
    wait "$patch"
    is "$(on h2 'dpkg-query --show')" on h1 'dpkg-query --show'
    # Neither keeps a file for its next run.
    each run "$apt_get --allow-downgrades install $old && apt-get clean && rm -rf /var/lib/hearsay/agent/components"
done
paste ours theirs | awk '{ printf "%.2f\n", $1 / $2 }' >ratios
read -r ratio ratio_min ratio_max < <(summary ratios)
read -r ours ours_min ours_max < <(summary ours)
read -r theirs theirs_min theirs_max < <(summary theirs)
printf '%s\n' "| $(wc -w <<<"$old") packages | median of ${RUNS:-5} (range), s |" '|---|---|' \
    "| hearsay patch apply | $ours ($ours_min to $ours_max) |" \
    "| apt-get upgrade | $theirs ($theirs_min to $theirs_max) |"
echo "ratio within a run: $ratio ($ratio_min to $ratio_max)"
