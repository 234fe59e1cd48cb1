# shellcheck shell=sh disable=SC2154,SC2016
# Replaces the login's shell by one of root, if an order needs that. `sudo.rs` defines $token and the variables of the
# conditions, and calls `become_root CONDITION`. The whole wrapper then runs as root, so it can end all processes.

# The conditions succeed if the login's own rights do not suffice.
other_user() {
    uid=$(getent passwd "$user" | cut -d: -f3) && [ "$uid" ] && [ "$uid" != "$(id -u)" ]
}

unreadable() { [ ! -r "$path" ]; }

unwritable() {
    path=$(readlink -f "$to") && [ -w "${path%/*}/." ] || return 0
    if [ -e "$path" ]; then
        [ -r "$path" ] && is_own "$(stat -c %u "$path")" "$(stat -c %g "$path")" || return 0
    fi
    user=${owner%%:*}
    group=${owner#"$user"}
    ! is_own "$user" "${group#:}"
}

# Succeeds if the login may give a file this user and group. Each is a name, a number, or empty.
is_own() {
    case $1 in '' | "$(id -u)" | "$(id -un)") ;; *) return 1 ;; esac
    case " $(id -G) $(id -Gn) " in *" $2 "*) ;; *) [ -z "$2" ] ;; esac
}

become_root() {
    if [ "$(id -u)" = 0 ] || ! "$1" </dev/null >/dev/null 2>&1; then
        report login
    elif ! sudo -n sh -c : </dev/null 2>&1; then
        report refused
    else
        # The PATH stays that of the login. On NFS, root may be unable to read the login's folder.
        exec sudo -n sh -c 'PATH=$1; [ -r . ] || cd /; printf "\001%s root\n" "$2"; exec sh' sh "$PATH" "$token"
    fi
}
