# Part of setup.sh: the role `host`.
# shellcheck shell=bash disable=SC2154 # setup.sh shares its variables.

set_up_host() {
    require_systemd
    local token='' enrolled='' kept=''
    [ ! -e /var/lib/hearsay/agent/server ] || enrolled=$(setting hearsay-host HEARSAY_SERVER)
    read_token
    token=${token:-$enrolled}
    # Enrolling again would fail the host's open tasks, so a new token of the same server is the last resort.
    if [ -n "$enrolled" ] && [ "$(certificate_of "$token")" = "$(certificate_of "$enrolled")" ]; then
        require_same_name
        # The server may have a new address.
        kept=${token%:*}:${enrolled##*:}
    fi
    install_files
    restart_others hearsay-server
    begin hearsay-host hearsay-agent
    if [ -n "$kept" ] && connect "$kept"; then
        [ "$token" = "$kept" ] || echo 'This host is enrolled already: the new token was not used.'
    elif [ -n "$kept" ] && { [ "$token" = "$kept" ] || ! is_refused; }; then
        fail_with_log hearsay-host 'this host is enrolled, but gets no session with its server'
    else
        set_setting hearsay-host HEARSAY_NAME "$name"
        enrol_this_host
    fi
    systemctl --quiet disable hearsay-agent
    keep hearsay-host
    echo "This host is connected to the server at $(address_of "$(setting hearsay-host HEARSAY_SERVER)")."
}

enrolment() { sha256sum /var/lib/hearsay/agent/server 2>/dev/null || true; }

enrol_this_host() {
    local before
    before=$(enrolment)
    connect "$token" && return
    # A stopped agent cannot enrol after the comparison.
    systemctl stop hearsay-host
    [ "$(enrolment)" != "$before" ] ||
        fail_with_log hearsay-host "this host cannot join the server at $(address_of "$token")"
    # The former key is gone, so the former settings would work with no server.
    systemctl --quiet disable hearsay-agent
    keep hearsay-host
    systemctl --no-block start hearsay-host
    fail_with_log hearsay-host "this host is now enrolled at $(address_of "$token"), but its log shows no session"
}

# Sets `token`, and `name` if the input has one. The input is searched, never run.
read_token() {
    local input=''
    if [ ! -t 0 ]; then
        input=$(timeout "$wait" head -c 65536 | tr -d '\r\0') || fail "standard input did not end within $wait s"
    elif [ -z "$enrolled" ]; then
        read -rsp 'Join token: ' input || true
        echo
    fi
    if [[ $input =~ hearsay1:[][A-Za-z0-9.:_-]+:[A-Za-z0-9_-]+\.[A-Za-z0-9_.-]+ ]]; then
        token=${BASH_REMATCH[0]}
    elif [ -z "$enrolled" ] || [[ $input == *[^[:space:]]* ]]; then
        fail 'standard input has no join token. "hearsay host add NAME" prints one, which begins with hearsay1:'
    fi
    if [[ -z $name && $input =~ HEARSAY_NAME=(${patterns[name]}) ]]; then name=${BASH_REMATCH[1]}; fi
}

# A token is hearsay1:ADDRESS:SECRET.CERTIFICATE[.PORT].
address_of() { cut -d : -f 2- <<<"${1%:*}"; }
certificate_of() { cut -d . -f 2 <<<"${1##*:}"; }

require_same_name() {
    local old
    old=$(setting hearsay-host HEARSAY_NAME)
    [ -n "$old" ] || old=$("$installed" info 2>/dev/null | sed -n 's/^name  *//p') || true
    [ -z "$name" ] || [ -z "$old" ] || [ "$name" = "$old" ] ||
        fail "this host is enrolled as $old. To rename it, run \"hearsay host rm $old\", and delete" \
            '/var/lib/hearsay/agent/server here'
}

# Prints the agent's latest message about its session.
session() { log_of hearsay-host | grep -E ' (INFO connected|WARN no session:) ' | tail -n 1; }
is_connected() { [[ $(session) == *' INFO connected '* ]]; }
is_refused() { [[ $(session) == *'hearsay host add'* ]]; }

# Runs the agent with a token, and waits for its session.
connect() {
    set_setting hearsay-host HEARSAY_SERVER "$1"
    is_current hearsay-host && is_connected && return
    local end=$((SECONDS + wait))
    restart hearsay-host || return
    until is_connected; do
        ! is_refused && [ "$SECONDS" -lt "$end" ] || return
        sleep 0.2
    done
}
