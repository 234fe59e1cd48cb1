# shellcheck shell=bash
# Passwords and users. Redis neither saves nor replicates them by itself.
USERS=$HEARSAY_STORAGE/hearsay-users.acl
# The primary's users, as a replica last copied them.
COPIED=$HEARSAY_STORAGE/hearsay-users.copied
# The rules for the other passwords that are valid during a rotation.
ACCEPTED=$HEARSAY_ROOT/accepted

# Prints the rules that accept the passwords of some secrets: rules_for HEARSAY_OLD_
rules_for() {
    local name first=${1}REDIS_PASSWORD
    [ -n "${!first:-}" ] || { echo nopass && return; }
    for name in "$first" "${1}REDIS_OLD_PASSWORD"; do
        [ -z "${!name:-}" ] || printf %s "${!name}" | sha256sum | sed 's/^/#/; s/ .*//'
    done
}

# Prints those for all passwords that are valid now, in one line.
password_rules() {
    local rules
    rules=$({ rules_for '' && { cat "$ACCEPTED" 2>/dev/null || true; }; } | sort -u)
    if grep -qx nopass <<<"$rules"; then echo nopass; else paste -sd ' ' <<<"$rules"; fi
}

# Gives the file of users the passwords with which the server starts.
write_users() {
    local saved channels=
    if is_at_least 6 2; then channels='&* '; fi
    # Redis also starts on a full disk, if its passwords are the same.
    saved=$(grep -s '^user default on .* +@all$' "$USERS" | grep -oE 'nopass|#[0-9a-f]+' | sort | paste -sd ' ') || true
    [ "$saved" != "$(password_rules)" ] || return 0
    {
        [ ! -e "$USERS" ] || sed '/^user default /d' "$USERS"
        echo "user default on $(password_rules) ~* $channels+@all"
    } >"$USERS.new"
    sync "$USERS.new"
    mv "$USERS.new" "$USERS"
}

# Version 1 of the stack has no such file.
rescue_users() {
    local users
    users=$(send_to_running <<<'ACL LIST' | grep '^user ') || return 0
    (umask 077 && echo "$users" >"$USERS")
    [ -z "$HEARSAY_USER" ] || chown -h "$HEARSAY_USER" "$USERS"
}

# Saves the users if the last `read_info 'ACL LIST'` has shown a change.
save_users() {
    # shellcheck disable=SC2154 # redis.sh sets it.
    [ "$(grep '^user ' <<<"$info")" = "$(cat "$USERS" 2>/dev/null)" ] ||
        send "$ADDRESS" "$PORT" <<<'ACL SAVE' >/dev/null
}

# Repeats what has changed in the users of a primary. Those that only this replica has stay: copy_users ADDRESS PORT
copy_users() {
    local users known name word words responses commands=()
    users=$(send "$@" <<<'ACL LIST' | grep '^user ') || return 0
    users=$(sed '/^user default /d' <<<"$users")
    known=$(cat "$COPIED" 2>/dev/null) || true
    [ "$users" != "$known" ] || return 0
    for name in $(comm -23 <(cut -d ' ' -f 2 <<<"$known" | hex_lines) <(cut -d ' ' -f 2 <<<"$users" | hex_lines)); do
        commands+=("ACL DELUSER $name")
    done
    while read -ra words; do
        [ "${#words[@]}" != 0 ] || continue
        commands+=("ACL SETUSER $(string "${words[1]}") reset")
        for word in "${words[@]:2}"; do commands[-1]+=" $(string "$word")"; done
    done < <(comm -13 <(sort <<<"$known") <(sort <<<"$users"))
    responses=$(printf '%s\n' "${commands[@]}" 'ACL SAVE' | send "$ADDRESS" "$PORT") || return 0
    grep -qvxE 'OK|[01]' <<<"$responses" || (umask 077 && echo "$users" >"$COPIED")
}

hex_lines() { while read -r line; do [ -z "$line" ] || { string "$line" && echo; }; done | sort; }

rotate() {
    local response status=0
    umask 077
    if [ "$HEARSAY_ROTATION" = end ]; then
        rm -f "$ACCEPTED"
    else
        { rules_for HEARSAY_OLD_ && rules_for HEARSAY_NEW_; } >>"$ACCEPTED"
    fi
    [ -e "$HEARSAY_ROOT/redis.conf" ] && is_at_least 6 0 || return 0
    response=$(send_to_running <<<"ACL SETUSER default resetpass $(password_rules)") || status=$?
    # A server that is down reads the file when it starts, and one that hangs is about to be restarted.
    [[ $response = *'Could not connect'* || $status = 124 && $HEARSAY_ROTATION = begin ]] ||
        grep -qx OK <<<"$response" || fail "cannot change its passwords: $(grep -m 1 . <<<"$response")"
}
