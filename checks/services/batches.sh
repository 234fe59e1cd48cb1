#!/usr/bin/env bash
# Batches on real processes: each command, killed processes, and the memory of a million waiting items.
# programs: hearsay
# needs: apt:jq
# minutes: 3
program=$(realpath "$1")
# shellcheck source=checks/lib/common.sh
. "$(dirname "${BASH_SOURCE[0]}")/../lib/common.sh"
# shellcheck source=checks/lib/demo.sh
. "$repository/checks/lib/demo.sh"
use_program "$program"

has() { hearsay batch show "$1" --json | jq -e "$2" >/dev/null; }
newest() { hearsay batch ls --limit 1 --json 2>/dev/null | jq .id; }
kilobytes() { awk -v name="$1:" '$1 == name { print $2 }' "/proc/$(demo_pid server)/status"; }

step 'each command'
hearsay demo up 3
hearsay batch run --on all --count 20 -- factor {}
printf '%s\n' /etc/passwd /etc/group >"$work/inputs"
hearsay batch run --on all --each "$work/inputs" --retries 2 --detach -- sha256sum {}
hearsay batch output 2 --follow
# shellcheck disable=SC2016
hearsay batch run --on all --each - -- sh -c 'gzip <"$HEARSAY_ITEM" | wc -c' <"$work/inputs"
hearsay batch run --on all --each "$work/inputs" --expand --dry-run -- cp {} '/backup/{/}.old'
hearsay batch run --on all --each "$work/inputs" -I @ --dry-run -- find @ -exec wc -l {} +
hearsay batch run --on all --count 1000 --detach -- sleep 1
hearsay batch show 4
hearsay batch cancel 4
hearsay batch retry 4 --detach
hearsay batch cancel 4
hearsay batch ls
hearsay batch rm 4

step '10,000 items, with a host and the server killed midway'
hearsay demo up 4
id=$(($(hearsay batch run --on all --count 1 --detach --json -- true | jq .id) + 1))
# shellcheck disable=SC2016
hearsay batch run --on all --count 10000 --retries 2 -- sh -c 'echo {} >>"$0"; echo $(({} * {}))' "$work/starts" \
    >"$work/squares" &
run=$!
within 30 test -s "$work/starts"
within 600 has "$id" '.successful >= 3000'
kill -KILL "$(demo_pid h4)"
within 600 has "$id" '.successful >= 5000'
kill -KILL "$(demo_pid server)"
sleep 1
# This waits for h4, which stays dead. The server starts at once.
timeout 5 hearsay demo up 3 >/dev/null || true
wait "$run" || fail 'the batch did not succeed'
sum=$(awk '{ sum += $1 } END { printf "%.0f", sum }' "$work/squares")
[ "$sum" = 333283335000 ] || fail "the sum is $sum"
awk '$1 != (NR - 1) ^ 2 { exit 1 }' "$work/squares" || fail 'the output is not in order'
hearsay batch output "$id" | cmp - "$work/squares"
# Only what ran on the dead host may have started twice.
repeated=$(($(wc -l <"$work/starts") - 10000))
[ "$repeated" -le "$(nproc)" ] || fail "$repeated items started twice"
echo "the sum is $sum, and $repeated items started twice"
[ "$(hearsay job ls --json | wc -l)" = 0 ] || fail 'the jobs of items are listed'
[ "$(hearsay history --limit 0 | wc -l)" -lt 200 ] || fail 'the items fill the history'

step 'a removed batch leaves no output'
hearsay batch rm "$id"
has_few_logs() { [ "$(find "$work/demo/server/logs" -mindepth 1 -maxdepth 1 2>/dev/null | wc -l)" -lt 100 ]; }
within 120 has_few_logs

step 'a million waiting items add under 20 MB'
seq -f '/shared/recordings/2026/interview-%.0f.wav' 1000000 >"$work/list"
before=$(kilobytes VmRSS)
# Resets the peak, which the check of a password has set.
echo 5 >"/proc/$(demo_pid server)/clear_refs"
hearsay batch run --on h1 --each "$work/list" --detach -- sh -c 'sleep 600' sh {}
id=$(newest)
within 30 has "$id" '.count == 1000000 and .running > 0'
added=$((($(kilobytes VmHWM) - before) * 1024))
echo "at their peak they added $added bytes"
[ "$added" -lt 20000000 ] || fail 'that is too much'
hearsay batch cancel "$id" | grep 'CANCELED: 0 successful, 1000000 canceled'
