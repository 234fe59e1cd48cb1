# Part of setup.sh: the role `server`.
# shellcheck shell=bash disable=SC2154 # setup.sh shares its variables.

set_up_server() {
    require_systemd
    install_files
    begin hearsay-server
    set_setting hearsay-server HEARSAY_ADVERTISE "$advertise"
    set_setting hearsay-server HEARSAY_HTTP "$http"
    set_setting hearsay-server HEARSAY_LISTEN "$listen"
    is_current hearsay-server || restart hearsay-server || fail_with_log hearsay-server 'the server does not start'
    keep hearsay-server
    restart_others hearsay-host hearsay-agent
    journalctl --sync 2>/dev/null || true
    log_of hearsay-server >"$work/log"
    grep ' WARN join tokens' "$work/log" >&2 || true
    log_in_as_root
}

# Logs in with the first password, unless root has a login, which may be for another server.
log_in_as_root() {
    local password=/var/lib/hearsay/server/first-password url fingerprint
    local login=${HEARSAY_LOGIN:-${XDG_CONFIG_HOME:-${HOME:-/root}/.config}/hearsay/login.toml}
    url=$(sed -n 's/.* serving api=\([^ ]*\).*/\1/p' "$work/log" |
        sed 's|//0\.0\.0\.0:|//127.0.0.1:|; s|//\[::]|//[::1]|')
    fingerprint=$(sed -n 's/.* fingerprint="\([^"]*\)".*/\1/p' "$work/log" | tail -n 1)
    if [ ! -e "$login" ] && [ -e "$password" ] && [ -n "$url" ]; then
        HEARSAY_LOGIN=$login "$installed" login "$url" ${fingerprint:+--fingerprint "$fingerprint"} <"$password" ||
            fail "the server runs, but the login at $url has failed"
    fi
    echo "The server runs${url:+, with its API and web UI at $url}."
    [ ! -e "$password" ] || echo "The account is admin, and its password is in $password."
    HEARSAY_LOGIN=$login "$installed" host ls >/dev/null 2>&1 ||
        echo "Log in: hearsay login ${url:-URL}${fingerprint:+ --fingerprint $fingerprint}"
    echo 'Add a host, as root: hearsay host add NAME | ssh root@NAME packaging/setup.sh host'
}
