#!/usr/bin/env bash
# A host by SSH against OpenSSH on loopback: the guide's commands, hostile arguments, and what fails.
# programs: hearsay
# needs: namespaces apt:jq apt:ssh=openssh-client
# minutes: 3
program=$(realpath "$1")
# shellcheck source=checks/lib/common.sh
. "$(dirname "${BASH_SOURCE[0]}")/../lib/common.sh"
# shellcheck source=checks/lib/demo.sh
. "$repository/checks/lib/demo.sh"
# shellcheck source=checks/lib/openssh.sh
. "$repository/checks/lib/openssh.sh"
use_program "$program"

agent() { cat "$work/guide/db1/lock"; }
stop_agent() { [ ! -s "$work/guide/db1/lock" ] || kill "$(agent)"; }
at_exit stop_agent

is() { hearsay host ls --on db1 --json | jq -e "$1" >/dev/null; }
on() { hearsay exec --on db1 "$@" </dev/null; }
output() { hearsay job log "$(hearsay job ls --limit 1 --json 2>/dev/null | jq .id)" --host db1; }

step 'the guide'
prepare_sshd
start_sshd
hearsay demo up 1
mkdir "$work/guide"
cp "$work/ssh/config" "$work/guide/ssh_config"
run_guide <(sed -n '/page run by/,$p' docs/control/ssh.md)
is '.facts.ssh == "root@db1" and .facts.processors > 0 and .facts.memory_bytes > 0 and .facts.disk_bytes > 0'
[ ! -e /etc/machine-id ] || is ".machine == \"$(cat "$work/ssh/machine-id")\""

step 'arguments, secrets and options arrive as they are'
# shellcheck disable=SC2016,SC1003
words=('a  b' '$(touch hacked) `touch hacked`; "' "it's" '' '*' '\' $'-n\nü\t' '~' '!!' '%s')
on -- printf '<%s>\n' "${words[@]}" >/dev/null
cmp <(output) <(printf '<%s>\n' "${words[@]}")
head -c 100000 /dev/urandom >"$work/bytes"
hearsay exec --on db1 --stdin -- sha256sum <"$work/bytes" | grep "$(sha256sum <"$work/bytes" | cut -c 1-64)"
# shellcheck disable=SC2016
printf '#!/bin/bash\necho "$(id -u) $USER $PWD $SECRET"; ! grep -ls "to[p] secret" /proc/*/cmdline\n' >"$work/script"
SECRET='top secret' on --script "$work/script" --user nobody --cwd /tmp --env SECRET |
    grep '65534 nobody /tmp top secret'
hearsay put "$work/script" "$work/copy" --on db1 --owner nobody --mode 640
[ "$(stat -c '%a %u' "$work/copy")" = '640 65534' ] || fail 'the copy has another mode or owner'
hearsay put "$work/bytes" "$work/bytes.copy" --on db1
cmp "$work/bytes" "$work/bytes.copy"
fails 'there is only SSH to db1' hearsay put "$work/ssh/bin" "$work/ssh/bin.copy" --on db1
fails 'there is only SSH to db1' hearsay update web=1 --apt --on all

step 'a failed check keeps what was written meanwhile'
echo other >"$work/other"
fails 'is as before' hearsay put "$work/other" "$work/copy" --on db1 --check "echo more >>'$work/copy'; false"
cmp "$work/script" "$work/copy"
kept=$(sed -n 's/.*what was written during the check is in //p' "$work/said")
[ "$(cat "$kept")" = $'other\nmore' ] || fail "$kept lacks what was written"

step 'more items at once than sshd lets log in'
hearsay host label db1 slots=30
hearsay batch run --on db1 --count 30 -- echo {} | cmp - <(seq 0 29)

step 'cancelling and the time limit leave no process'
tree='setsid sleep 600 & env -i sleep 600 & (trap "" TERM; sleep 600 &); sleep 600'
job=$(on --detach --json --shell "$tree" | jq .id)
within 30 sleeps 4
hearsay job cancel "$job"
fails CANCELED hearsay job follow "$job"
sleeps 0 || fail 'a process outlives the cancellation'
fails 'took longer than 3 s' on --timeout 3s --shell 'setsid sleep 600 & sleep 600'
sleeps 0 || fail 'a process outlives its time'
[ -z "$(ls "/proc/$(machine)/root/dev/shm")" ] || fail 'files are left on the host'

step 'a command outlives its agent'
job=$(on --detach --json --shell 'sleep 4; echo survived' | jq .id)
within 30 on_machine -fx 'sleep 4'
kill -KILL "$(agent)"
sleep 0.5
hearsay agent --ssh root@db1 --ssh-config "$work/ssh/config" --name db1 --data "$work/guide/db1" --server - \
    <"$work/guide/token" 2>>"$work/guide/db1.log" &
hearsay job follow "$job" | grep survived

step 'a lost connection is an unknown outcome, and nothing runs twice'
fails 'outcome unknown' on --shell 'exit 255'
job=$(on --detach --json --shell "echo started >>$work/starts; sleep 600" | jq .id)
within 30 sleeps 1
# shellcheck disable=SC2046
kill -KILL $(on_machine -f '^sshd.*@notty')
fails 'outcome unknown' hearsay job follow "$job"
within 20 sleeps 0
[ "$(wc -l <"$work/starts")" = 1 ] || fail 'the command ran again'

step 'when cut off, the host ends a command by itself, and the next exclusive one waits for that'
within 30 is .connected
job=$(on --detach --json --exclusive --timeout 30s -- sleep 600 | jq .id)
within 30 sleeps 1
# shellcheck disable=SC2046
kill -STOP $(on_machine -f '^sshd.*@notty')
fails 'outcome unknown' hearsay job follow "$job"
sleeps 1 || fail 'the command has ended too early for this check'
on --exclusive --wait 60s --shell '! pgrep -fx "sleep 600"'

step reboot
on --shell 'command -v reboot' | grep -F "$work/ssh/bin/reboot"
before=$(machine)
hearsay reboot --on db1 --timeout 60s
[ "$(machine)" != "$before" ] || fail 'the machine has not restarted'

step 'a changed host key disconnects the host'
within 30 is .connected
stop_sshd
mv "$work/ssh/host" "$work/ssh/host.old"
ssh-keygen -q -t ed25519 -N '' -f "$work/ssh/host" </dev/null
start_sshd
within 40 is '.connected | not'
within 20 grep -m 1 'has changed' "$work/guide/db1.log"
fails 'db1 is not connected' on --wait 1s -- touch "$work/ran"
[ ! -e "$work/ran" ] || fail 'a command ran'
echo "$(cut -d ' ' -f 1 "$work/ssh/known_hosts") $(cat "$work/ssh/host.pub")" >"$work/known_hosts"
mv "$work/known_hosts" "$work/ssh/known_hosts"
on -- true
