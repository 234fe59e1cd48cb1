# shellcheck shell=sh disable=SC2154
# The action `exec`. `actions.rs` sets the arguments to the command, and defines $dir, $user, $cwd, $script and
# `set_variables`. The file `stdin` is in $dir, and perhaps `script`.
set -e
exec <"$dir/stdin"
if [ "$user" ]; then
    entry=$(getent passwd "$user") ||
        { echo "hearsay: this host has no user $user: create it, or name another one"; exit 1; }
    IFS=: read -r USER _ uid gid _ HOME _ <<END
$entry
END
    export USER HOME LOGNAME="$USER"
fi
if [ "$script" ]; then
    mkdir -m 711 "$dir/run"
    mv "$dir/script" "$dir/run/$script"
    [ -z "$user" ] || { chown "$uid" "$dir/run/$script" && chmod 711 "$dir"; }
fi
# shellcheck disable=SC2016
enter='cd -- "$0" && exec "$@"'
set -- "$(command -v sh)" -c "$enter" "$cwd" "$@"
if [ "$user" ] && [ "$uid" != "$(id -u)" ]; then
    setpriv=$(command -v setpriv) || { echo 'hearsay: this host has no setpriv: install util-linux'; exit 1; }
    set -- "$setpriv" --reuid "$uid" --regid "$gid" --init-groups "$@"
fi
set_variables
exec "$@"
