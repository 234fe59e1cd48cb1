#!/usr/bin/env bash
# docs/control/ftp.md with curl and vsftpd.
# As root it adds the users of that page, to copies of /etc and /srv that only this script sees.
# programs: hearsay
# needs: apt:jq apt:openssl apt:curl
# minutes: 2
if [ -z "${HEARSAY_CI_PRIVATE:-}" ] && [ "$(id -u)" = 0 ] && unshare --mount true 2>/dev/null; then
    HEARSAY_CI_PRIVATE=1 exec unshare --mount "$0" "$@"
fi
# shellcheck source=checks/integrations/inbox.sh
. "$(dirname "${BASH_SOURCE[0]}")/inbox.sh"

step 'the folder alone'
contains "$(cd "$work" && guide ftp 1)" $'"SUCCESSFUL"\nLinux'
quietly hearsay demo down

[ -n "${HEARSAY_CI_PRIVATE:-}" ] || lacks 'root and a mount namespace for vsftpd'
unpack "$work/vsftpd" vsftpd libwrap0

step 'users and folders'
make_certificates
cp -a /etc "$work/etc"
mkdir "$work/srv" "$work/empty" "$work/client"
mount --bind "$work/etc" /etc
mount --bind "$work/srv" /srv
chmod 755 "$work"
cp "$work/vsftpd/etc/pam.d/vsftpd" /etc/pam.d/
cp "$work/vsftpd/etc/ftpusers" /etc/
install -D "$work/server.pem" /etc/ssl/certs/hearsay-ftp.pem
install -D "$work/server.key" /etc/ssl/private/hearsay-ftp.key
install -D /dev/null /etc/hearsay/server.env
id hearsay >/dev/null 2>&1 || useradd --system --no-log-init hearsay
guide ftp 2 -e 's/^useradd/& --no-log-init/'
password=$(openssl rand -hex 12)
chpasswd <<<"uploader:$password"
echo "machine 127.0.0.1 login uploader password $password" >"$work/client/.netrc"
chown hearsay "$work/login"
cd "$work/client"
export HOME=$PWD CURL_CA_BUNDLE=$work/ca.pem

hearsay() { setpriv --reuid hearsay --regid hearsay --init-groups "$work/bin/hearsay" "$@"; }
# shellcheck source=/dev/null
. /etc/hearsay/server.env
quietly hearsay demo up 2 -- --drop "$HEARSAY_DROP" --drop-account "$HEARSAY_DROP_ACCOUNT"
guide inbox 4

# Starts the example on loopback: start_vsftpd [SETTING...]
start_vsftpd() {
    port=$(free_port)
    printf '%s\n' "$(cat /etc/vsftpd.conf)" listen_address=127.0.0.1 "listen_port=$port" pasv_min_port=0 \
        pasv_max_port=0 "secure_chroot_dir=$work/empty" "vsftpd_log_file=$work/transfers" "$@" >"$work/vsftpd.conf"
    start vsftpd env LD_LIBRARY_PATH="$(dirname "$(find "$work/vsftpd" -name libwrap.so.0)")" \
        "$work/vsftpd/usr/sbin/vsftpd" "$work/vsftpd.conf"
    eventually is_listening 127.0.0.1 "$port"
}

ftp() { curl -sS --netrc --ssl-reqd --tls-max 1.2 "${@:2}" "ftp://127.0.0.1:$port/$1"; }

# Uploads standard input as a job: upload FILE
upload() { ftp "in/$1" -T - && ftp "in/${1%.*}.ready" -T /dev/null; }

# Waits for a text in a result: result NAME TEXT
result() {
    eventually test -e "/srv/hearsay-drop/out/$1.json"
    contains "$(ftp "out/$1.json")" "$2"
}

step 'curl with TLS'
start_vsftpd
echo 'stage = [{ on = "all", exec.command = ["uname", "-s"] }]' >kernel.toml
guide ftp 3 -e "s/control.example.org/127.0.0.1:$port/"
jq -e '.state == "SUCCESSFUL" and .author == "ci"' kernel.json >/dev/null
contains "$(ftp out/kernel.h2.log)" Linux
ftp out/ -Q 'DELE out/kernel.json' >/dev/null
! ftp work/ 2>/dev/null || fail 'uploaders can list work/'
! ftp '' -Q 'RNFR out' -Q 'RNTO other' >/dev/null 2>&1 || fail 'uploaders can replace out/'
! curl -s --netrc "ftp://127.0.0.1:$port/in/" || fail 'vsftpd accepts a password in the clear'

step 'wrong uploads'
{ counting_job broken; sleep 3; } |
    timeout 2 curl -s --netrc --ssl-reqd -T - "ftp://127.0.0.1:$port/in/broken.json" || true
upload cut.toml <<<'stage = [{ on = '
head -c 1100000 /dev/zero | upload long.json
upload from.toml <<<'stage = [{ on = "h1", file = { from = "/etc/hostname", to = "/tmp/never" } }]'
ln -s "$PWD/kernel.toml" /srv/hearsay-drop/in/link.toml
ftp in/link.ready -T /dev/null
sed 's/$/\r/' kernel.toml | upload NEXT.TOML
result cut 'not TOML'
result long 'more than 1048576 bytes'
result from 'send the text as'
result link 'is a link'
result NEXT SUCCESSFUL
[ -e /srv/hearsay-drop/in/broken.json ] || fail 'an upload without a marker was taken'

step 'the server is killed'
for i in $(seq 40); do
    counting_job "n$i" | upload "n$i.json"
    if [ $((i % 10)) = 0 ]; then
        eventually test ! -e "/srv/hearsay-drop/in/n$((i - 9)).ready"
        kill_server
        quietly hearsay demo up 2
    fi
done
ran_once n 40
for i in $(seq 40); do
    result "n$i" SUCCESSFUL
    [ "$(cat "/srv/hearsay-drop/out/n$i.h1.log")" = "n$i" ] || fail "the log of n$i is wrong"
done
[ -z "$(ls -A /srv/hearsay-drop/work)" ] || fail 'work/ is not empty'

step "vsftpd's default umask"
stop "$pid"
start_vsftpd local_umask=077
upload private.toml <kernel.toml
result private 'umask 007'
