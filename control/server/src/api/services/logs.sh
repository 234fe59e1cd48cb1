# Prints the last output of a service's members on this host: LINES true|false (follow) SERVICE
# shellcheck shell=bash
cd "$HEARSAY_TASK/../../services/$3" 2>/dev/null || { echo "$3 is not installed here" && exit 1; }
files=() options=(--quiet --no-pager --output=short-iso "--lines=$1")
! "$2" || options+=(--follow)
for state in */state; do
    [ ! -e "$state/output.log" ] || files+=("$state/output.log")
    options+=("--unit=hearsay-service-$3-${state%/*}")
done
if [ "${#files[@]}" = 0 ]; then
    [ -d /run/systemd/system ] || { echo "$3 has not run here" && exit 1; }
    exec journalctl "${options[@]}"
fi
for file in "${files[@]}"; do cat "$file.1" "$file" 2>/dev/null | tail -n "$1"; done
! "$2" || exec tail -q -n 0 -F "${files[@]}" 2>/dev/null
