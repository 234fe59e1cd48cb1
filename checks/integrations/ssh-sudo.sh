#!/usr/bin/env bash
# A host by SSH with an ordinary login, against OpenSSH and sudo: other users, root's files, large files, and refusals.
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

on() { hearsay exec --on db1 "$@" </dev/null; }
put() { hearsay put --on db1 "$@"; }
has() { [ "$(stat -c '%a %u' "$1")" = "$2" ] || fail "$1 has $(stat -c '%a %u' "$1"), not $2"; }
staged() { find "/proc/$(machine)/root/"{dev/shm,var/tmp} -path '*hearsay-ssh*' "$@" | grep .; }
is_clean() { ! staged -print; }

step 'a login with sudo'
prepare_sshd
prepare_sudo
start_sshd
hearsay demo up 1
hearsay host add db1 --json | jq -r .token |
    hearsay agent --ssh deploy@db1 --ssh-config "$work/ssh/config" --name db1 --data "$work/db1" --server - \
        >"$work/db1.log" 2>&1 &
at_exit kill "$!"
within 30 sh -c 'hearsay host ls | grep "db1.*by ssh.*connected"'

step 'a command runs as the login, or as the user that it names'
on -- id -un | grep -x 'db1 *deploy'
on --user deploy -- id -un | grep -x 'db1 *deploy'
on --user root -- id -un | grep -x 'db1 *root'
mkdir -m 755 "$work/etc"
(umask 077 && echo 'SECRET=hidden' >"$work/etc/secrets")
# shellcheck disable=SC2016
printf '#!/bin/sh\necho "$(id -u) $HOME $SECRET $(cat)"\n' >"$work/script"
echo input | hearsay exec --on db1 --stdin --script "$work/script" --user nobody --env-file "$work/etc/secrets" |
    grep -F '65534 /nonexistent *** input'

step "root's files, and the login's own"
echo text >"$work/text"
put "$work/text" "$work/etc/motd" --check "id -u >$work/etc/checker"
has "$work/etc/motd" '644 0'
grep -x 0 "$work/etc/checker"
put "$work/text" "$work/etc/secrets" --dry-run | grep -e '-SECRET=hidden'
fails 'is as before' put "$work/script" "$work/etc/motd" --check false
cmp "$work/text" "$work/etc/motd"
home=$work/ssh/deploy
put "$work/text" "$home/own"
has "$home/own" '644 1500'
put "$work/text" "$home/own" --owner nobody
put "$work/script" "$home/own"
has "$home/own" '644 65534'

step 'binary files'
for size in 300 200M; do
    head -c "$size" /dev/urandom >"$work/bytes"
    put "$work/bytes" "$work/etc/bytes" --mode 600
    cmp "$work/bytes" "$work/etc/bytes"
    has "$work/etc/bytes" '600 0'
done
head -c 300M /dev/zero >"$work/large"
fails 'cannot write 314572800 bytes to /var/tmp of deploy@db1' put "$work/large" "$work/etc/bytes"
is_clean || fail 'files are left on the host'

step 'a transfer that is cancelled or cut off changes nothing'
# It takes a part, and the rest when it may go on.
# shellcheck disable=SC2016
printf '#!/bin/sh\ndd bs=1k count=1 iflag=fullblock; until [ -e %s ]; do sleep 0.1; done; exec %s -c $(($2 - 1024))\n' \
    "$work/go" "$(command -v head)" >"$work/ssh/bin/head"
chmod 755 "$work/ssh/bin/head"
for end in CANCELED 'outcome unknown'; do
    job=$(put "$work/bytes" "$work/etc/motd" --detach --json | jq .id)
    within 60 staged -name content -size +0
    # shellcheck disable=SC2046
    if [ "$end" = CANCELED ]; then hearsay job cancel "$job"; else kill -KILL $(on_machine -f '^sshd.*@notty'); fi
    sleep 2
    touch "$work/go"
    fails "$end" hearsay job follow "$job"
    within 20 is_clean
    cmp "$work/text" "$work/etc/motd"
    rm "$work/go"
done
rm "$work/ssh/bin/head"

step "cancelling, the time limit and a lost connection leave none of root's processes"
tree='setsid sleep 600 & env -i sleep 600 & (trap "" TERM; sleep 600 &); sleep 600'
job=$(on --detach --json --user root --shell "$tree" | jq .id)
within 30 sleeps 4
hearsay job cancel "$job"
fails CANCELED hearsay job follow "$job"
sleeps 0 || fail 'a process outlives the cancellation'
fails 'took longer than 5 s' on --user nobody --timeout 5s --shell 'setsid sleep 600 & sleep 600'
sleeps 0 || fail 'a process outlives its time'
job=$(on --detach --json --user root --exclusive -- sleep 600 | jq .id)
within 30 sleeps 1
# shellcheck disable=SC2046
kill -KILL $(on_machine -f '^sshd.*@notty')
fails 'outcome unknown' hearsay job follow "$job"
within 20 sleeps 0
within 20 is_clean
! on_machine -x sudo || fail 'sudo still runs'

step reboot
on --user root --shell 'command -v reboot' | grep -F "$work/ssh/bin/reboot"
before=$(machine)
hearsay reboot --on db1 --timeout 60s
[ "$(machine)" != "$before" ] || fail 'the machine has not restarted'

step 'a sudo that wants a password'
echo 'deploy ALL=(ALL:ALL) ALL' >"/proc/$(machine)/root/etc/sudoers"
refusal='cannot become root on deploy@db1 (sudo: a password is required)'
fails "$refusal" on --wait 60s --user root -- true
fails "$refusal" put "$work/script" "$work/etc/motd"
put "$work/text" "$work/etc/motd" | grep unchanged
on -- true
